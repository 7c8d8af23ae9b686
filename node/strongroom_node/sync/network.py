"""Strict networking: a sync destination must have a public IP address, unless its settings allow a private one.

DNS rebinding after this check cannot redirect a request to another server, because each destination's client accepts
only its cloud provider's host names and verifies the TLS certificate.
"""

import asyncio
import socket
from collections.abc import Iterable, Mapping
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, Final
from urllib.parse import urlsplit
from urllib.request import getproxies_environment

from strongroom_client.common.proxies import select_proxy
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.web.response import is_public

HTTPS_PORT: Final = 443
RESOLVE_TIMEOUT_SECONDS: Final = 10.0


def parse_networks(settings: Mapping[str, Any]) -> list[IPv4Network | IPv6Network]:
    """Return the private networks that the settings allow. Raises BadRequest for invalid networks or ports."""
    ports = settings.get("allowed_ports", ())
    if not all(port.isascii() and port.isdigit() and len(port) <= 5 for port in ports):
        raise BadRequest("allowed_ports must be a list of port numbers")
    if ports and str(HTTPS_PORT) not in ports:
        raise BadRequest(f"allowed_ports must include {HTTPS_PORT}, the only port that is used")
    networks = []
    for version in (4, 6):
        field = f"allowed_ipv{version}_addresses"
        for text in settings.get(field, ()):
            try:
                network = ip_network(text, strict=False)
            except ValueError:
                network = None
            if network is None or network.version != version:
                raise BadRequest(f'{field}: "{text[:64]}" is not an IPv{version} address or CIDR block')
            networks.append(network)
    return networks


def check_addresses(host: str, addresses: Iterable[str], settings: Mapping[str, Any]) -> None:
    """Raise SystemRejected if one of a host's addresses is neither public nor allowed."""
    networks = parse_networks(settings)
    for address in addresses:
        if not is_public(address) and not any(ip_address(address) in network for network in networks):
            raise SystemRejected(
                f"{host} has a private address; for a private endpoint, set allowed_ipv4_addresses, "
                "allowed_ipv6_addresses or disable_strict_networking"
            )


async def require_allowed_address(url: str, settings: Mapping[str, Any]) -> None:
    """Resolve and check a service's host, unless a proxy connects to it. Raises SystemRejected or SystemUnreachable."""
    if not url or settings.get("disable_strict_networking") or select_proxy(url, getproxies_environment()):
        return
    host = urlsplit(url).hostname or ""
    try:
        async with asyncio.timeout(RESOLVE_TIMEOUT_SECONDS):
            entries = await asyncio.get_running_loop().getaddrinfo(host, HTTPS_PORT, type=socket.SOCK_STREAM)
    except OSError as error:
        reason = "the name server did not respond" if isinstance(error, TimeoutError) else error.strerror
        raise SystemUnreachable(f"{host} is unreachable: its name cannot be resolved: {reason}") from None
    check_addresses(host, (str(entry[4][0]) for entry in entries), settings)
