"""Checks of client addresses against the CIDR blocks that logins and tokens are bound to."""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_interface,
    ip_network,
)
from typing import Final

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.memo import memoize

CIDRS_MAX: Final = 256
"""Maximum CIDR blocks in one list. Every block is checked on each login and request."""

_ZONE: Final = re.compile(r"%[^/]*")
_Network = IPv4Network | IPv6Network


def is_address_allowed(address: str, cidrs: Iterable[str]) -> bool:
    """Return whether the address is in one of the networks. An empty list allows every address.

    An IPv4-mapped IPv6 address (`::ffff:10.0.0.1`) counts as IPv4. An address that cannot be parsed, such as that of a
    Unix socket, is in no network.
    """
    networks = [_parse_network(cidr) for cidr in cidrs]
    if not networks:
        return True
    parsed_address = _parse_address(address)
    return parsed_address is not None and any(parsed_address in network for network in networks)


def parse_cidrs(texts: Sequence[str]) -> tuple[str, ...]:
    """Normalize addresses and CIDR blocks; a single-address block becomes the bare address. Raises BadRequest."""
    if len(texts) > CIDRS_MAX:
        raise BadRequest(f"more than {CIDRS_MAX} address blocks")
    parsed_cidrs: list[str] = []
    for text in texts:
        try:
            block = ip_interface(_ZONE.sub("", text.strip()))
        except ValueError as error:
            excerpt = text[:64]
            raise BadRequest(
                f'error parsing address "{excerpt}": Unable to convert "{excerpt}" to an IPv4 or IPv6 address, or a '
                "UNIX Socket"
            ) from error
        mapped_ipv4 = block.ip.ipv4_mapped if isinstance(block, IPv6Interface) else None
        if mapped_ipv4 is not None and block.network.prefixlen >= 96:  # callers' addresses are unmapped too
            block = ip_interface(f"{mapped_ipv4}/{block.network.prefixlen - 96}")
        is_single_address = block.network.prefixlen == block.max_prefixlen
        parsed_cidrs.append(str(block.ip) if is_single_address else f"{block.ip}/{block.network.prefixlen}")
    return tuple(parsed_cidrs)


def parse_cidr_blocks(texts: Sequence[str]) -> tuple[str, ...]:
    """Normalize like `parse_cidrs`, but write a single address as a block: `10.0.0.1/32`. Raises BadRequest."""
    return tuple(text if "/" in text else str(_parse_network(text)) for text in parse_cidrs(texts))


def is_within(cidr: str, outer: Iterable[str]) -> bool:
    """Return whether one of the outer networks contains the whole block. An empty list contains every block."""
    block, networks = _parse_network(cidr), [_parse_network(text) for text in outer]
    return not networks or any(_contains_network(network, block) for network in networks)


def _contains_network(outer: _Network, inner: _Network) -> bool:
    return outer.version == inner.version and outer.prefixlen <= inner.prefixlen and inner.network_address in outer


@memoize
def _parse_network(cidr: str) -> _Network:
    """Parse a CIDR block and drop its host bits: `10.1.2.3/24` means `10.1.2.0/24`. Raises ValueError."""
    return ip_network(cidr.strip(), strict=False)


@lru_cache(maxsize=4096)
def _parse_address(text: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address
