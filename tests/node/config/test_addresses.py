import ipaddress

import pytest

from strongroom_node.config.address_templates import list_local_addresses
from strongroom_node.config.addresses import AddressInvalid, expand_template, split_address

INTERFACES = {"lo": "127.0.0.1", "eth0": "10.1.2.3", "eth1": "8.8.4.4"}


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("127.0.0.1:8300", ("127.0.0.1", 8300)),
        ("0.0.0.0", ("0.0.0.0", 8200)),
        (":8200", ("", 8200)),
        ("[::1]:8200", ("::1", 8200)),
        ("::1", ("::1", 8200)),
        ("[::]", ("::", 8200)),
        ("host:0", ("host", 0)),
    ],
)
def test_address_is_split_into_host_and_port(address, expected):
    assert split_address(address) == expected


@pytest.mark.parametrize("address", ["a:b", "a:65536", "a:-1", "a:", "a:123456"])
def test_invalid_address_is_rejected(address):
    with pytest.raises(AddressInvalid):
        split_address(address)


def test_address_templates_expand_to_interface_addresses():
    assert expand_template("{{ GetPrivateIP }}:8200", lambda: INTERFACES) == "10.1.2.3:8200"
    assert expand_template("https://{{GetPublicIP}}:8200", lambda: INTERFACES) == "https://8.8.4.4:8200"
    assert expand_template('{{ GetInterfaceIP "lo" }}', lambda: INTERFACES) == "127.0.0.1"
    assert expand_template("plain") == "plain"
    for text in ('{{ GetInterfaceIP "none" }}', "{{ GetMood }}", "{{ GetPrivateIP | sort }}"):
        with pytest.raises(AddressInvalid):
            expand_template(text, lambda: INTERFACES)
    with pytest.raises(AddressInvalid):
        expand_template("{{ GetPublicIP }}", lambda: {"lo": "127.0.0.1"})


def test_local_addresses_are_valid_ip_addresses():
    addresses = list_local_addresses().values()
    assert [str(ipaddress.ip_address(address)) for address in addresses] == list(addresses)


def test_template_error_names_the_address_family_that_a_sandbox_denies():
    def deny():
        raise OSError(97, "Address family not supported by protocol")

    with pytest.raises(AddressInvalid, match="must include AF_NETLINK"):
        expand_template("{{ GetPrivateIP }}", deny)
