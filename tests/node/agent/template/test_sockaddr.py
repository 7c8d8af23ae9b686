"""The expressions of `sockaddr`. The expected values are those of Vault's agent on a host with these addresses."""

from ipaddress import ip_interface

import pytest

from strongroom_node.agent.template import HostAddress, TemplateError
from strongroom_node.agent.template.local import load_local
from strongroom_node.agent.template.sockaddr.addresses import InterfaceAddress
from strongroom_node.agent.template.sockaddr.functions import evaluate_expression

LOOPBACK, ETHERNET = 0x49, 0x1043
HOST = [
    InterfaceAddress(ip_interface(address), name, flags, has_default_route=name == "eth1")
    for name, flags, addresses in [
        ("lo", LOOPBACK, "127.0.0.1/8 ::1/128"),
        ("eth0", ETHERNET, "192.168.1.5/24 172.16.0.9/12 192.0.2.2/24 fd00::2/64 fe80::2/64"),
        ("eth1", ETHERNET, "10.1.2.3/30 8.8.4.4/32 2a00::7/48"),
    ]
    for address in addresses.split()
]
CASES = {
    "GetPrivateIP": "10.1.2.3",
    "GetPrivateIPs": "172.16.0.9 192.168.1.5 10.1.2.3 fd00::2",
    "GetPublicIP": "8.8.4.4",
    "GetPublicIPs": "8.8.4.4 2a00::7",
    'GetInterfaceIP "eth0"': "172.16.0.9",
    'GetInterfaceIPs "1$"': "10.1.2.3 8.8.4.4 2a00::7",
    'GetInterfaceIP "none"': "",
    'GetDefaultInterfaces | join "address" " "': "10.1.2.3 8.8.4.4 2a00::7",
    'GetPrivateInterfaces | join "address" " "': "10.1.2.3 172.16.0.9 192.168.1.5 fd00::2",
    'GetPublicInterfaces | join "address" " "': "8.8.4.4 2a00::7",
    'GetAllInterfaces | include "network" "127.0.0.0/8|10.0.0.0/8" | join "address" " "': "127.0.0.1 10.1.2.3",
    'GetAllInterfaces | include "rfc" "1918" | join "address" " "': "192.168.1.5 172.16.0.9 10.1.2.3",
    'GetAllInterfaces | include "flag" "link-local unicast" | join "address" " "': "fe80::2",
    'GetAllInterfaces | exclude "type" "ipv4" | join "address" " "': "::1 fd00::2 fe80::2 2a00::7",
    'GetAllInterfaces | include "address" "^1.*/24" | join "address" " "': "192.168.1.5 192.0.2.2",
    'GetAllInterfaces | include "size" "24" | join "address" " "': "192.168.1.5 192.0.2.2",
    'GetAllInterfaces | sort "-type,-address" | limit 3 | join "address" " "': "fe80::2 fd00::2 2a00::7",
    'GetAllInterfaces | sort "default,size" | offset -2 | join "address" " "': "fd00::2 fe80::2",
    'GetAllInterfaces | unique "name" | join "address" " "': "127.0.0.1 192.168.1.5 10.1.2.3",
    'GetAllInterfaces | include "name" "eth1" | math "network" "-2" | join "address" " "': "10.1.2.2 8.8.4.4 2a00::ffff:ffff:ffff:ffff:fffe",
    'GetAllInterfaces | include "name" "eth1" | math "address" "+256" | join "address" " "': "10.1.3.3 8.8.5.4 2a00::107",
    'GetAllInterfaces | include "name" "eth1" | math "mask" "16" | join "address" " "': "10.1.0.0 8.8.0.0 2a00::",
    'GetAllInterfaces | offset 7 | join "string" ","': "10.1.2.3/30,8.8.4.4,2a00::7/48",
    'GetAllInterfaces | offset 7 | join "netmask" ","': "255.255.255.252,255.255.255.255,ffff:ffff:ffff::",
    'GetAllInterfaces | offset 7 | join "last_usable" ","': "10.1.2.2,8.8.4.4,2a00::ffff:ffff:ffff:ffff:ffff",
    'GetAllInterfaces | offset 7 | join "size" ","': "4,1,1208925819614629174706176",
    'GetAllInterfaces | offset 7 | join "octets" ","': "10 1 2 3,8 8 4 4,42 0 0 0 0 0 0 0 0 0 0 0 0 0 0 7",
    'GetAllInterfaces | offset 7 | join "flags" ","': "up|broadcast|multicast|running,up|broadcast|multicast|running,up|broadcast|multicast|running",
}


@pytest.mark.parametrize(("expression", "output"), CASES.items())
def test_expression_selects_the_same_addresses_as_vault(expression, output):
    assert evaluate_expression(expression, HOST) == output


@pytest.mark.parametrize(
    ("stage", "message"),
    [
        ('include "colour" "a"', "invalid selector"),
        ('include "name" "("', "missing closing"),
        ('include "rfc" "1"', "unsupported RFC"),
        ('include "flag" "upp"', "unknown interface flag"),
        ('exclude "network" "10.0.0.0/33"', "invalid network"),
        ('sort "++size"', "unknown sort type"),
        ('math "address" "1"', "needs a sign"),
        ('math "mask" "33"', "between 0 and 32"),
        ("offset 11", "past the end"),
        ('attr "uint128"', "unsupported attribute"),
        ('len | attr "name"', "expected sockaddr.IfAddrs"),
    ],
)
def test_invalid_sockaddr_pipeline_stage_is_rejected(stage, message):
    with pytest.raises(TemplateError, match=message):
        evaluate_expression(f"GetAllInterfaces | {stage}", HOST)


def test_loopback_address_of_this_host_is_found():
    assert load_local(HostAddress('GetInterfaceIP "lo"')) == "127.0.0.1"
    assert load_local(HostAddress('GetAllInterfaces | include "flag" "loopback" | attr "string"')) == "127.0.0.1/8"


@pytest.mark.parametrize("function", ["GetPrivateIP", "GetPublicIP"])
def test_arguments_that_earlier_releases_ignored_are_still_accepted(function):
    assert evaluate_expression(f'{function} "eth0"', HOST) == CASES[function]
