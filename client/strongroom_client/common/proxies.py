"""Proxy selection from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, following Go's rules. Does no I/O.

aiohttp's `trust_env` is not used, because it also reads passwords from `~/.netrc` and does not support CIDR blocks.
"""

from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit

_PORTS: Final = {"http": 80, "https": 443}

Address = IPv4Address | IPv6Address


def select_proxy(url: str, settings: Mapping[str, str]) -> str | None:
    """Return the proxy for a URL, or None. `settings` comes from `urllib.request.getproxies_environment`."""
    parts = urlsplit(url)
    proxy, host = settings.get(parts.scheme, ""), (parts.hostname or "").rstrip(".")
    address = _parse_address(host)
    if not proxy or host == "localhost" or (address is not None and address.is_loopback):
        return None
    port = parts.port or _PORTS.get(parts.scheme)
    if any(_matches_no_proxy(entry, host, address, port) for entry in settings.get("no", "").lower().split(",")):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _matches_no_proxy(entry: str, host: str, address: Address | None, port: int | None) -> bool:
    """Return whether a `NO_PROXY` entry matches a host: `*`, its address or network, its name, or a parent domain."""
    entry = entry.strip()
    if entry.count(":") == 1 or "]:" in entry:
        entry, _, entry_port = entry.rpartition(":")
        if entry_port != str(port):
            return False
    if entry == "*":
        return True
    if address is not None:
        try:
            return address in ip_network(entry.strip("[]"), strict=False)
        except ValueError:
            return False
    domain = entry.removeprefix("*").removeprefix(".")
    return bool(domain) and (host.endswith(f".{domain}") or host == entry)


def _parse_address(host: str) -> Address | None:
    try:
        return ip_address(host)
    except ValueError:
        return None
