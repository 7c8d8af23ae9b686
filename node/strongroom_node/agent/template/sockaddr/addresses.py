"""An address of a network interface, with its attributes and the address ranges that RFCs reserve. No I/O."""

from collections.abc import Callable, Mapping
from ipaddress import IPv4Interface, IPv6Interface, ip_network
from typing import Any, Final

from strongroom_node.gotemplate import FunctionError
from strongroom_node.gotemplate.values import Struct

IPInterface = IPv4Interface | IPv6Interface

FLAGS: Final = {
    "up": 0x1,
    "broadcast": 0x2,
    "loopback": 0x8,
    "pointtopoint": 0x10,
    "multicast": 0x1000,
    "running": 0x40,
}
"""Go's names for the flags of netdevice(7), in Go's order."""

_DOCUMENTATION: Final = "192.0.2.0/24 198.51.100.0/24 203.0.113.0/24"
_PRIVATE: Final = "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16"
_HOST_AND_LINK: Final = "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16"
_NOT_FORWARDABLE: Final = (
    f"{_HOST_AND_LINK} {_DOCUMENTATION} 192.0.0.0/24 240.0.0.0/4 "
    "::/127 ::ffff:0:0/96 2001:db8::/32 2001:10::/28 fe80::/10"
)
SPECIAL_PURPOSE_RFC: Final = "6890"
NOT_FORWARDABLE_RFC: Final = "4294967295"
"""The pseudo RFC number under which go-sockaddr lists the ranges that routers do not forward."""

_RFC_RANGES: Final = {
    "919": "255.255.255.255/32",
    "1112": "224.0.0.0/4",
    "1122": "0.0.0.0/8 127.0.0.0/8",
    "1918": _PRIVATE,
    "2544": "198.18.0.0/15",
    "2765": "::ffff:0:0/96",
    "2928": "2001::/16",
    "3056": "2002::/16",
    "3068": "192.88.99.0/24 2002:c058:6301::/120",
    "3171": "224.0.0.0/4",
    "3330": f"{_HOST_AND_LINK} {_PRIVATE} 192.0.2.0/24 192.88.99.0/24 198.18.0.0/15 224.0.0.0/3",
    "3849": "2001:db8::/32",
    "3927": "169.254.0.0/16",
    "4038": "::ffff:0:0/96",
    "4193": "fc00::/7",
    "4291": "::/96 ::ffff:0:0/96 fe80::/9 ff00::/8",
    "4380": "2001::/32",
    "4773": "2001::/23",
    "4843": "2001:10::/28",
    "5180": "2001:200::/48",
    "5735": f"{_DOCUMENTATION} 198.18.0.0/15",
    "5737": _DOCUMENTATION,
    "6052": "64:ff9b::/96",
    "6333": "192.0.0.0/29",
    "6598": "100.64.0.0/10",
    "6666": "100::/64",
    SPECIAL_PURPOSE_RFC: f"{_NOT_FORWARDABLE} {_PRIVATE} 100.64.0.0/10 192.88.99.0/24 198.18.0.0/15 64:ff9b::/96 "
    "100::/64 2001::/16 2002::/16 fc00::/7",
    "7335": "192.0.0.0/29",
    NOT_FORWARDABLE_RFC: _NOT_FORWARDABLE,
}
_RFC_NETWORKS: Final = {number: tuple(map(ip_network, ranges.split())) for number, ranges in _RFC_RANGES.items()}


class InterfaceAddress(Struct):
    """An address with its prefix length, and its interface's name and flags."""

    def __init__(self, address: IPInterface, name: str, flags: int, *, has_default_route: bool = False) -> None:
        super().__init__("sockaddr.IfAddr", {"Name": name})
        self.address = address
        self.name = name
        self.flags = flags
        self.has_default_route = has_default_route

    @property
    def methods(self) -> Mapping[str, Callable[..., Any]]:
        """The methods that templates may call, by their Go names."""
        return {"Attr": self.read_attribute, "String": lambda: f"{self.read_attribute('string')} {{{self.name}}}"}

    def with_address(self, ip_as_int: int, prefix_length: int) -> InterfaceAddress:
        """Return another address on the same interface."""
        address = type(self.address)((ip_as_int, prefix_length))
        return InterfaceAddress(address, self.name, self.flags, has_default_route=self.has_default_route)

    def is_in(self, network: Any) -> bool:
        """Return whether a network contains this address's whole subnet."""
        return network.version == self.address.version and self.address.network.subnet_of(network)

    def is_in_rfc(self, number: str) -> bool:
        """Return whether an RFC reserves this address's subnet. Raises FunctionError for an unknown RFC."""
        if number not in _RFC_NETWORKS:
            raise FunctionError('unsupported RFC "{}"', number)
        return any(map(self.is_in, _RFC_NETWORKS[number]))

    def read_attribute(self, name: str) -> str:
        """Return an attribute as text. Raises FunctionError if this type of address lacks it."""
        ip, network = self.address.ip, self.address.network
        is_ipv4, bits = ip.version == 4, ip.max_prefixlen
        has_reserved_addresses = is_ipv4 and network.prefixlen < 31
        attributes: dict[str, object] = {
            "name": self.name,
            "flags": "|".join(flag for flag, bit in FLAGS.items() if self.flags & bit) or "0",
            "type": f"IPv{ip.version}",
            "string": ip if network.prefixlen == bits else self.address,
            "address": ip,
            "host": ip,
            "port": 0,
            "netmask": network.netmask,
            "network": network.network_address,
            "mask_bits": network.prefixlen,
            "binary": f"{int(ip):0{bits}b}",
            "hex": ip.packed.hex(),
            "first_usable": network.network_address + has_reserved_addresses,
            "last_usable": network.broadcast_address - has_reserved_addresses,
            "octets": " ".join(map(str, ip.packed)),
            "size": network.num_addresses,
            f"uint{bits}": int(ip),
            **({"broadcast": network.broadcast_address} if is_ipv4 else {}),
        }
        if name.lower() not in attributes:
            raise FunctionError('unsupported attribute name "{}"', name)
        return str(attributes[name.lower()])
