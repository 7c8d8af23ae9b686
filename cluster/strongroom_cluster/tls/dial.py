"""Connect to a peer or a database whose host name may resolve slowly.

A dial times out after a second, but a lookup takes five while the first name server is down. A lookup therefore
outlives its dial, and later dials use its result. An outdated address is safe, because certificates identify the peers,
and a database must accept writes and have this node's entries.
"""

import asyncio
import os
import socket
import ssl
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from math import inf
from time import monotonic
from typing import Final

import structlog

from strongroom_storage.daemon_pool import DaemonPool

REFRESH_WAIT_SECONDS: Final = 0.2
"""How long a dial waits for a lookup before it uses the previous result. The peer's identity query may wait too."""

DIAL_TIMEOUT: Final = "timeout"
"""The description of a connection or a handshake that did not complete in time."""

FAILURE_LOG_INTERVAL_SECONDS: Final = 10.0
"""Short enough that an outage of the name servers counts as a recurring warning."""

UNKNOWN_NAME_LOG_INTERVAL_SECONDS: Final = 60.0
"""Longer, because the name of a pod or a container does not exist during its ordinary restart."""

_HOSTS_MAX: Final = 256

_log = structlog.get_logger("strongroom.transport")

_threads: Final = DaemonPool("resolver")


class _HostResolver:
    """Resolves one name, with at most one lookup in flight."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._addresses: list[str] = []
        self._lookup: Future[None] | None = None
        self._failure = ""
        self._logged_at = -inf

    @property
    def error(self) -> str:
        """Return why there is no address although a lookup has started, or ""."""
        if self._addresses or self._lookup is None:
            return ""
        return f"cannot resolve {self._host}: {self._failure or 'the name server has not responded'}"

    async def resolve(self) -> list[str]:
        """Return the current addresses, or the previous ones while the name servers are slow or unreachable."""
        lookup = self._lookup
        if lookup is None or lookup.done():
            lookup = self._lookup = self._start_lookup()
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_WAIT_SECONDS if self._addresses else None):
                await asyncio.wrap_future(lookup)
        if addresses := self._addresses:
            return addresses
        raise OSError(self.error)

    def _start_lookup(self) -> Future[None]:
        try:
            return _threads.submit(self._refresh)
        except RuntimeError as error:  # the limit on tasks is reached
            self._record_failure(error)
            lookup: Future[None] = Future()
            lookup.set_result(None)
            return lookup

    def _refresh(self) -> None:
        try:
            entries = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
        except Exception as error:  # noqa: BLE001  -- a lookup that never completes would block all later ones
            self._record_failure(error)
        else:
            self._addresses = [str(entry[4][0]) for entry in entries]

    def _record_failure(self, error: Exception) -> None:
        """Log the failure here, because the dial that started the lookup may have timed out long ago."""
        self._failure = getattr(error, "strerror", None) or str(error) or type(error).__name__
        is_deleted = isinstance(error, socket.gaierror) and error.errno != socket.EAI_AGAIN
        if is_deleted:
            self._addresses = []
        interval_seconds = UNKNOWN_NAME_LOG_INTERVAL_SECONDS if is_deleted else FAILURE_LOG_INTERVAL_SECONDS
        if monotonic() - self._logged_at >= interval_seconds:
            self._logged_at = monotonic()
            reason = f"cannot resolve {self._host}: {self._failure}"
            _log.warning("DNS lookup failed", reason=reason, uses_previous_address=bool(self._addresses))


_get_resolver: Final = lru_cache(_HOSTS_MAX)(_HostResolver)


async def resolve_host(host: str) -> list[str]:
    """Return a host's IP addresses. Only the first lookup of a name waits for a slow name server. Raises OSError."""
    if not host:  # a new member has not reported its API address yet, which is no failure of DNS
        raise OSError("the address has no host")
    with suppress(ValueError):
        ip_address(host)
        return [host]
    return await _get_resolver(host).resolve()


def describe_dial_error(error: BaseException, address: str = "") -> str:
    """Describe a failed connection. A dial of `address` (host:port) that timed out in its lookup blames the lookup."""
    if isinstance(error, OSError) and not isinstance(error, ssl.SSLError) and error.errno:
        return os.strerror(error.errno)  # asyncio's own text lacks the cause
    if isinstance(error, TimeoutError):
        return _get_resolver(address.rpartition(":")[0].strip("[]")).error or DIAL_TIMEOUT
    return str(error) or "the connection was closed"


async def dial_peer[Connection](address: str, connect: Callable[[str, int], Awaitable[Connection]]) -> Connection:
    """Call `connect` with each IP address of `address` (host:port), until one accepts. Raises OSError or ValueError."""
    host, _, port = address.rpartition(":")
    return await dial_first(await resolve_host(host.strip("[]")), int(port), connect)


async def dial_first[Connection](
    ips: list[str], port: int, connect: Callable[[str, int], Awaitable[Connection]]
) -> Connection:
    """Call `connect` with each IP address, until one accepts. Raises OSError."""
    *preferred_ips, last_ip = ips
    for ip in preferred_ips:
        try:
            return await connect(ip, port)
        except ssl.SSLError, ConnectionResetError:  # the peer was reached
            raise
        except OSError:
            continue
    return await connect(last_ip, port)
