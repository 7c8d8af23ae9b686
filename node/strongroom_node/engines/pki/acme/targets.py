"""The IP addresses that challenge validation may connect to. No I/O. Check each address before connecting.

Unauthenticated clients choose the hostnames to validate. Without these rules they could make the active node send
requests to servers that only it can reach (SSRF).
"""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address
from typing import Final

from strongroom_node.sdk.parsing.cidr import is_address_allowed, parse_cidr_blocks

_NAT64_NETWORKS: Final = (IPv6Network("64:ff9b::/96"), IPv6Network("64:ff9b:1::/48"))
"""NAT64 prefixes, which embed IPv4 addresses (RFC 6052, RFC 8215)."""
_METADATA_ADDRESSES: Final = frozenset(
    ip_address(text) for text in ("fd00:ec2::254", "100.100.100.200", "168.63.129.16", "192.0.0.192")
)
"""Cloud metadata services outside the link-local ranges, which serve credentials to their machines."""


def is_allowed_validation_target(
    address: str, exempt: Sequence[str], permitted: Sequence[str] = (), excluded: Sequence[str] = ()
) -> bool:
    """Return whether challenge validation may connect to an address.

    Private networks are allowed, because an internal CA's clients run in them. Loopback, link-local and multicast
    addresses, cloud metadata services and their IPv6 translations are denied unless they are in `exempt`. `permitted`
    and `excluded` only restrict further, so `0.0.0.0/0` in `permitted` does not allow a metadata service.
    """
    try:
        ip = ip_address(address.partition("%")[0])
    except ValueError:
        return False
    excluded = parse_cidr_blocks(excluded)
    if excluded and any(is_address_allowed(str(candidate), excluded) for candidate in _expand_embedded_ipv4(ip)):
        return False
    if not is_address_allowed(str(ip), parse_cidr_blocks(permitted)):
        return False
    if exempt and is_address_allowed(str(ip), exempt):
        return True
    return not any(_is_restricted(candidate) for candidate in _expand_embedded_ipv4(ip))


def _expand_embedded_ipv4(address: IPv4Address | IPv6Address) -> list[IPv4Address | IPv6Address]:
    """Return the address together with any IPv4 addresses embedded in it."""
    addresses = [address]
    if isinstance(address, IPv6Address):
        addresses += [
            candidate
            for candidate in (address.ipv4_mapped, address.sixtofour, *(address.teredo or ()))
            if candidate is not None
        ]
        if any(address in network for network in _NAT64_NETWORKS) or int(address) >> 32 == 0:
            addresses.append(IPv4Address(int(address) & 0xFFFF_FFFF))
    return addresses


def _is_restricted(address: IPv4Address | IPv6Address) -> bool:
    return (
        address.is_loopback
        or address.is_link_local
        or address.is_multicast
        or address.is_unspecified
        or (isinstance(address, IPv4Address) and (address.is_reserved or int(address) >> 24 == 0))
        or address in _METADATA_ADDRESSES
    )
