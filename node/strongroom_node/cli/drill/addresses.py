"""Chooses the addresses through which a failover drill sends its load."""

import ipaddress
import socket
from collections.abc import Mapping
from urllib.parse import urlsplit

from strongroom_client.common.urls import is_https
from strongroom_client.errors import ClientError
from strongroom_client.sync_client import SyncClient
from strongroom_client.transports.endpoint import PORTS

PROBE_TIMEOUT_SECONDS = 3.0
PROBE_RETRIES_MAX = 1  # a busy node can miss one probe


def is_active_node(client: SyncClient, active_node: str, api_addresses: Mapping[str, str]) -> bool:
    """Check whether the client's address leads straight to the active node, and not to a load balancer.

    Responses cannot show this, because a load balancer may also send every request to the active node. The address
    must therefore resolve to the node's own `api_addr`, or be the node's local listener. An `api_addr` that several
    nodes share belongs to a load balancer.
    """
    active_address = api_addresses.get(active_node, "")
    if not active_address or list(api_addresses.values()).count(active_address) > 1:
        return False
    if client.settings.address.startswith("unix:"):
        return _reports_active(client)
    hosts, port = _resolve_address(client.settings.address)
    node_hosts, node_port = _resolve_address(active_address)
    if port != node_port:
        return False
    is_local = any(ipaddress.ip_address(host).is_loopback for host in hosts)
    return bool(hosts and hosts <= node_hosts) or (is_local and _reports_active(client))


def find_reachable_standbys(client: SyncClient, active_node: str, api_addresses: Mapping[str, str]) -> list[str]:
    """List the `api_addr` of each standby that is unsealed, reachable from here, and in the client's cluster.

    The token will be sent to these addresses, so plain HTTP addresses are skipped if the client uses TLS.
    """
    schemes = ("https://",) if is_https(client.settings.address) else ("https://", "http://")
    cluster_id = _read_cluster_id(client, client.settings.address)
    return [
        address
        for node_id, address in sorted(api_addresses.items())
        if node_id != active_node and address.startswith(schemes)
        if cluster_id and _read_cluster_id(client, address) == cluster_id
    ]


def _read_cluster_id(client: SyncClient, address: str) -> str:
    """Read the cluster ID without a token; empty if the node is sealed or unreachable."""
    try:
        probe = client.with_token("").with_settings(
            address=address, timeout_seconds=PROBE_TIMEOUT_SECONDS, retries_max=PROBE_RETRIES_MAX
        )
        status = probe.call("GET", "sys/seal-status").data()
    except ClientError:
        return ""
    return "" if status.get("sealed") else str(status.get("cluster_id") or "")


def _reports_active(client: SyncClient) -> bool:
    return bool(client.call("GET", "sys/leader").data().get("is_self"))


def _resolve_address(address: str) -> tuple[set[str], int]:
    """Resolve an address to its IP addresses and port; no addresses if the name is unknown."""
    try:
        url = urlsplit(address)
        port = url.port or PORTS.get(url.scheme, 0)
    except ValueError:
        return set(), 0
    try:
        return {str(entry[4][0]) for entry in socket.getaddrinfo(url.hostname, port, type=socket.SOCK_STREAM)}, port
    except OSError, UnicodeError:
        return set(), port
