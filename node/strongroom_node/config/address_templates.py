"""Address templates: three functions of HashiCorp's go-sockaddr that select an IP address of this host."""

import fcntl
import ipaddress
import socket
import struct
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from strongroom_node.gotemplate import (
    BUILTINS,
    EvaluationBudget,
    Evaluator,
    Function,
    FunctionError,
    MissingKey,
    Syntax,
    parse,
)

InterfaceLister = Callable[[], Mapping[str, str]]
"""A function that returns the IP address of each network interface, by interface name."""

_SIOCGIFADDR: Final = 0x8915


def list_local_addresses() -> dict[str, str]:
    """Return the IPv4 address of every network interface that has one, by interface name."""
    addresses: dict[str, str] = {}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        for _, name in socket.if_nameindex():
            try:
                response = fcntl.ioctl(probe.fileno(), _SIOCGIFADDR, struct.pack("256s", name.encode()[:15]))
            except OSError:
                continue
            addresses[name] = socket.inet_ntoa(response[20:24])
    return addresses


def render_address(template: str, list_interfaces: InterfaceLister = list_local_addresses) -> str:
    """Render a template. Raises TemplateError if it is malformed, or if this host has no matching address."""

    def require_first_address(addresses: Iterable[str]) -> str:
        address = next(iter(addresses), "")
        if not address:
            raise FunctionError("no network interface has a matching address")
        return address

    def find_private(*_ignored: str) -> str:
        return require_first_address(address for address in list_interfaces().values() if _is_private(address))

    def find_public(*_ignored: str) -> str:
        return require_first_address(address for address in list_interfaces().values() if _is_private(address) is False)

    def find_by_interface(name: str) -> str:
        return require_first_address(address for interface, address in list_interfaces().items() if interface == name)

    functions: dict[str, Function] = dict(BUILTINS)
    functions.update(GetPrivateIP=find_private, GetPublicIP=find_public, GetInterfaceIP=find_by_interface)
    tree = parse(template, functions, syntax=Syntax(is_lenient=True))
    return Evaluator(tree, functions, EvaluationBudget(), MissingKey.ERROR).render()


def _is_private(address: str) -> bool | None:
    """Return whether an address is private, or None for loopback and link-local ones, which are not public either."""
    parsed = ipaddress.ip_address(address)
    return None if parsed.is_loopback or parsed.is_link_local else parsed.is_private
