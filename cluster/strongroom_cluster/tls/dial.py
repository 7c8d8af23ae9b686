"""Connect to a peer or a database whose host name may resolve slowly.

A dial times out after a second, but a lookup takes five while the first name server is down. A lookup therefore
outlives its dial, and later dials use its result. An outdated address is safe, because certificates identify the peers,
and a database must accept writes and have this node's entries.
"""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from typing import Final, TypeVar

from strongroom_storage.daemon_pool import DaemonPool

_Connection = TypeVar("_Connection")

REFRESH_WAIT_SECONDS: Final = 0.2
"""How long a dial waits for a lookup before it uses the previous result. The peer's identity query may wait too."""

_HOSTS_MAX: Final = 256

_threads: Final = DaemonPool("resolver")


class _HostResolver:
    """Resolves one name, with at most one lookup in flight."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._addresses: list[str] = []
        self._lookup: Future[Exception | None] | None = None

    async def resolve(self) -> list[str]:
        """Return the current addresses, or the previous ones while the name servers are slow or unreachable."""
        lookup = self._lookup
        if lookup is None or lookup.done():
            lookup = self._lookup = self._start_lookup()
        error = None
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_WAIT_SECONDS if self._addresses else None):
                error = await asyncio.wrap_future(lookup)
        if addresses := self._addresses:
            return addresses
        raise OSError(f"cannot resolve {self._host}: {error or 'it has no address'}")

    def _start_lookup(self) -> Future[Exception | None]:
        try:
            return _threads.submit(self._refresh)
        except RuntimeError as error:  # the limit on tasks is reached
            lookup: Future[Exception | None] = Future()
            lookup.set_result(error)
            return lookup

    def _refresh(self) -> Exception | None:
        try:
            entries = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
        except Exception as error:  # noqa: BLE001  -- a lookup that never completes would block all later ones
            if isinstance(error, socket.gaierror) and error.errno != socket.EAI_AGAIN:  # the name was deleted
                self._addresses = []
            return error
        self._addresses = [str(entry[4][0]) for entry in entries]
        return None


_get_resolver: Final = lru_cache(_HOSTS_MAX)(_HostResolver)


async def resolve_host(host: str) -> list[str]:
    """Return a host's IP addresses. Only the first lookup of a name waits for a slow name server. Raises OSError."""
    with suppress(ValueError):
        ip_address(host)
        return [host]
    return await _get_resolver(host).resolve()


async def dial_peer(address: str, connect: Callable[[str, int], Awaitable[_Connection]]) -> _Connection:
    """Call `connect` with each IP address of `address` (host:port), until one accepts. Raises OSError or ValueError."""
    host, _, port = address.rpartition(":")
    return await dial_first(await resolve_host(host.strip("[]")), int(port), connect)


async def dial_first(ips: list[str], port: int, connect: Callable[[str, int], Awaitable[_Connection]]) -> _Connection:
    """Call `connect` with each IP address, until one accepts. Raises OSError."""
    *preferred_ips, last_ip = ips
    for ip in preferred_ips:
        try:
            return await connect(ip, port)
        except (ssl.SSLError, ConnectionResetError):  # the peer was reached
            raise
        except OSError:
            continue
    return await connect(last_ip, port)
