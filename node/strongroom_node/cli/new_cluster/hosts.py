"""Validate and normalize host names, so that each is safe as a directory name and inside every generated file."""

import hashlib
import ipaddress
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from strongroom_node.cli.errors import UsageFailed

API_PORT: Final = 8200
CLUSTER_PORT: Final = 8201

_NAME_LENGTH_MAX: Final = 253  # RFC 1035
_NODE_ID_LENGTH_MAX: Final = 128  # the join protocol's limit
_LABEL: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_NUMBER: Final = re.compile(r"[0-9]+|0x[0-9a-f]*")
"""Resolvers and browsers read a name that ends in such a label as an IPv4 address: `10.1` is 10.0.0.1."""


class Host(NamedTuple):
    """A DNS name in lower case, or an IP address in its canonical form."""

    name: str
    address: ipaddress.IPv4Address | ipaddress.IPv6Address | None = None

    @property
    def node_id(self) -> str:
        """Return the Raft node ID, which is the name wherever that is a valid ID."""
        if isinstance(self.address, ipaddress.IPv6Address):
            return "ip6_" + re.sub(":$", ":0", self.name).replace(":", "-")  # no host name has an underscore
        if len(self.name) > _NODE_ID_LENGTH_MAX:
            return f"{self.name.partition('.')[0]}_{hashlib.sha256(self.name.encode()).hexdigest()[:16]}"
        return self.name

    def format_endpoint(self, port: int = API_PORT) -> str:
        """Join the host and a port, with brackets around an IPv6 address."""
        return f"[{self.name}]:{port}" if ":" in self.name else f"{self.name}:{port}"


def parse_host(text: str) -> Host:
    """Parse a DNS name or an IP address, without resolving it. Raises UsageFailed."""
    with suppress(ValueError):
        is_bracketed = text.startswith("[") and text.endswith("]")
        address = ipaddress.IPv6Address(text[1:-1]) if is_bracketed else ipaddress.ip_address(text)
        if isinstance(address, ipaddress.IPv6Address):
            if address.scope_id or address.is_link_local:
                raise UsageFailed(f"invalid host {text!a}: a link-local address or a zone is valid on only one machine")
            address = address.ipv4_mapped or address
        if address.is_unspecified or address.is_multicast or str(address) == "255.255.255.255":
            raise UsageFailed(f"invalid host {text!a}: this is not the address of one machine")
        return Host(str(address), address)
    name = text.lower().removesuffix(".")
    labels = name.split(".")
    is_valid = text.isascii() and len(name) <= _NAME_LENGTH_MAX and all(map(_LABEL.fullmatch, labels))
    if not is_valid or _NUMBER.fullmatch(labels[-1]):
        raise UsageFailed(
            f"invalid host {text!a}: use an IP address, or a DNS name of ASCII letters, digits, hyphens and dots, "
            "without a scheme or a port"
        )
    return Host(name)


def normalize_hosts(texts: Iterable[str]) -> list[str]:
    """Return the canonical names. Raises UsageFailed for an invalid host, and for two spellings of one."""
    names: list[str] = []
    for text in texts:
        name = parse_host(text).name
        if name in names:
            raise UsageFailed(f"the host {name} is listed twice")
        names.append(name)
    return names


def normalize_network(text: str) -> str:
    """Return an address or a CIDR block as a CIDR block. Raises UsageFailed."""
    with suppress(ValueError):
        network = ipaddress.ip_network(text)
        if network.prefixlen and "%" not in text:  # with /0, every client could forge its address
            return str(network)
    raise UsageFailed(f"invalid -balancer-source {text!a}: use the load balancer's IP address or CIDR block")
