"""Resolve a client's address from the `X-Forwarded-For` header of trusted proxies."""

from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

from multidict import CIMultiDictProxy

from strongroom_client.common import inline_auth
from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.settings import ForwardedFor, Network

HOPS_MAX: Final = 64
_ZONE_CHARACTERS_MAX: Final = 15
"""The longest interface name on Linux. An IPv6 zone can be any text, and would reach audit records and cache keys."""

_STATUS_AND_JOIN_PATHS: Final = frozenset(
    {
        "/v1/sys/health",
        "/v1/sys/leader",
        "/v1/sys/problems/public",
        "/v1/sys/seal-status",
        "/v1/sys/storage/raft/bootstrap/address",
        "/v1/sys/storage/raft/bootstrap/answer",
        "/v1/sys/storage/raft/bootstrap/challenge",
    }
)
"""What health checks and joining nodes request from a node directly. None of these paths uses a token."""


def _parse_address(text: str) -> IPv4Address | IPv6Address | None:
    host = text.strip()
    if host.startswith("["):
        host = host[1:].partition("]")[0]
    elif host.count(":") == 1:
        host = host.partition(":")[0]
    try:
        address = ip_address(host)
    except ValueError:
        return None
    ipv4 = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return ipv4 or address


def is_in_networks(address: str, networks: tuple[Network, ...]) -> bool:
    """Return whether an address is in one of the networks."""
    parsed_address = _parse_address(address)
    return parsed_address is not None and any(parsed_address in network for network in networks)


def _is_status_or_join_request(target: str, headers: CIMultiDictProxy[str]) -> bool:
    # Inline authentication would let a client that bypasses the proxies try passwords on any path.
    return target.partition("?")[0] in _STATUS_AND_JOIN_PATHS and inline_auth.PATH_HEADER not in headers


def resolve_client_address(
    peer: tuple[str, int], headers: CIMultiDictProxy[str], rule: ForwardedFor, target: str
) -> tuple[str, int]:
    """Return the address and port of the client behind trusted proxies, or `peer` if no trusted proxy names one.

    The header is read from its end, where the nearest proxy appends, skipping `hop_skips` entries.
    Raises HTTPLayerError 400.
    """
    if not rule.authorized:
        return peer
    is_trusted = is_in_networks(peer[0], rule.authorized)
    values = headers.getall("X-Forwarded-For", [])
    if not values:
        if rule.rejects_absent and not (rule.exempts_absent and _is_status_or_join_request(target, headers)):
            raise HTTPLayerError(
                400,
                "missing x-forwarded-for header and configured to reject when not present"
                " (x_forwarded_for_reject_not_present)",
            )
        return peer
    if not is_trusted:
        if rule.rejects_unauthorized and not (
            rule.exempts_unauthorized and _is_status_or_join_request(target, headers)
        ):
            raise HTTPLayerError(
                400, "client address not authorized for x-forwarded-for (x_forwarded_for_reject_not_authorized)"
            )
        return peer
    hops = [hop for value in values for hop in value.split(",")]
    if len(hops) > HOPS_MAX:
        raise HTTPLayerError(400, "too many hops in x-forwarded-for")
    hop_index = len(hops) - 1 - rule.hop_skips
    if hop_index < 0:
        raise HTTPLayerError(400, "x-forwarded-for has too few hops for x_forwarded_for_hop_skips")
    client_address = _parse_address(hops[hop_index])
    if client_address is None:
        raise HTTPLayerError(400, "malformed x-forwarded-for header")
    address, separator, zone = str(client_address).partition("%")
    return address + separator + zone[:_ZONE_CHARACTERS_MAX], 0
