"""Measure the load of this process, and make its clients reconnect so that another process can serve them."""

import asyncio
import time
from collections.abc import Sequence
from typing import Final

from strongroom_node.http.server.connection import HTTPConnection
from strongroom_node.http.server.listener import Listener
from strongroom_node.workers.scaling import ProcessLoad

ACTIVE_SECONDS: Final = 1.0
"""A connection is in use if it has sent a request or received a response this recently."""


class ProcessLoadMeter:
    """The load and the connections of the process. Use it only on the event loop's thread, whose CPU time it reads."""

    def __init__(self, listeners: Sequence[Listener]) -> None:
        self._listeners = listeners
        self._measured_at = time.monotonic()
        self._cpu_seconds = time.thread_time()

    @property
    def connection_count(self) -> int:
        """Return the number of open connections."""
        return sum(len(listener.connections) for listener in self._listeners)

    def measure(self) -> ProcessLoad:
        """Return the load since the previous call."""
        now = time.monotonic()
        cpu_seconds = time.thread_time()
        utilization = (cpu_seconds - self._cpu_seconds) / (now - self._measured_at)
        self._measured_at = now
        self._cpu_seconds = cpu_seconds
        return ProcessLoad(utilization, len(self._list_active_connections()))

    def release_connections(self, count: int) -> None:
        """Close `count` connections in use after their next response, or all connections if `count` is negative.

        That response announces the close, so no request is lost, and the client sends its next on a new connection.
        """
        if count < 0:
            connections = [connection for listener in self._listeners for connection in listener.connections]
        else:
            connections = self._list_active_connections()[:count]
        for connection in connections:
            connection.should_close = True

    def _list_active_connections(self) -> list[HTTPConnection]:
        cutoff = asyncio.get_running_loop().time() - ACTIVE_SECONDS
        return [
            connection
            for listener in self._listeners
            for connection in listener.connections
            if connection.last_active_at >= cutoff
        ]
