"""Make the driver connect to addresses that are already resolved.

The driver has no `hostaddr`, and needs the host's name for TLS and for the password file. It opens its sockets through
the event loop that it is given, so that is where the addresses replace the name.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from strongroom_cluster.tls.dial import dial_first


class ResolvedLoop:
    """The running event loop, except that TCP connections go to `ips` without a lookup."""

    def __init__(self, ips: list[str]) -> None:
        self._loop = asyncio.get_running_loop()
        self._ips = ips

    def __getattr__(self, name: str) -> object:
        """Return an attribute of the real loop."""
        return getattr(self._loop, name)

    async def create_connection(
        self, create_protocol: Callable[[], asyncio.Protocol], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect to the first address that accepts. With TLS, the server's certificate must name `host`."""
        if options.get("ssl"):
            options["server_hostname"] = host
        return await dial_first(self._ips, port, partial(self._loop.create_connection, create_protocol, **options))
