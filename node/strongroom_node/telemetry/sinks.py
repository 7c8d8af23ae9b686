"""Push metrics to a statsd, statsite or DogStatsD collector (docs/design/structure.md#metrics).

A sink reads the series that a scrape reads, so no request calls it. What it cannot send is dropped.
"""

import asyncio
import math
import socket
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, Protocol

import structlog

from strongroom_client.common.clock import Clock
from strongroom_node.telemetry.exposition import MetricFamily
from strongroom_node.telemetry.settings import SinkSettings
from strongroom_node.telemetry.statsd import StatsdEncoder, pack_datagrams

PUSH_INTERVAL_SECONDS: Final = 1.0
GAUGE_INTERVAL_SECONDS: Final = 5.0
"""Half of the collectors' usual flush interval, so that each flush has every gauge."""
RETRY_DELAY_SECONDS: Final = 5.0
TIMEOUT_SECONDS: Final = 5.0
"""The time limit for connecting, and for sending one push."""
FINAL_PUSH_TIMEOUT_SECONDS: Final = 0.5
RESOLVE_INTERVAL_SECONDS: Final = 60.0
"""How often a datagram socket is replaced. No error need show that the collector's name has a new address."""
WARNING_INTERVAL_SECONDS: Final = 600.0

_BURST_DATAGRAMS: Final = 16
_BURST_DELAY_SECONDS: Final = 0.002
"""Lets requests run, and the collector read: Linux's default receive buffer holds about 90 full datagrams."""

_log: Final = structlog.get_logger("telemetry")


class MetricSource(Protocol):
    """The metrics of a process, unfiltered and without a prefix."""

    def iter_series(self) -> Iterable[MetricFamily]:
        """Yield the counters and summaries that started at zero with the process."""

    def iter_readings(self) -> Iterable[MetricFamily]:
        """Yield the gauges, and any other counters."""


class MetricSink:
    """Sends the metrics of a source to one collector."""

    def __init__(
        self,
        settings: SinkSettings,
        source: MetricSource,
        clock: Clock,
        *,
        read_node_labels: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        """Set up the sink. `read_node_labels` returns a server's `cluster` and `peer_id`."""
        self._read_node_labels = read_node_labels
        self._settings = settings
        self._source = source
        self._clock = clock
        self._series_encoder = StatsdEncoder(settings, counters_start_at_zero=True)
        self._readings_encoder = StatsdEncoder(settings, counters_start_at_zero=False)
        self._socket: socket.socket | None = None
        self._next_gauges_at = -math.inf
        self._next_resolve_at = -math.inf
        self._next_warning_at = -math.inf

    async def run(self) -> None:
        """Push until cancelled, and then once more, so that a short-lived agent reports too."""
        try:
            while True:
                is_sent = await self.push()
                await self._clock.sleep(PUSH_INTERVAL_SECONDS if is_sent else RETRY_DELAY_SECONDS)
        except asyncio.CancelledError:
            self._next_gauges_at = -math.inf
            with suppress(TimeoutError):
                await asyncio.wait_for(self.push(), FINAL_PUSH_TIMEOUT_SECONDS)
            raise
        finally:
            self.close()

    async def push(self) -> bool:
        """Send what has changed since the last push, and return whether that succeeded."""
        now = self._clock.monotonic()
        node_labels = self._read_node_labels()
        self._series_encoder.update_default_labels(node_labels)
        self._readings_encoder.update_default_labels(node_labels)
        are_gauges_due = now >= self._next_gauges_at
        lines = list(self._series_encoder.encode(self._source.iter_series(), includes_idle_counters=are_gauges_due))
        if are_gauges_due:
            self._next_gauges_at = now + GAUGE_INTERVAL_SECONDS
            lines += self._readings_encoder.encode(self._source.iter_readings())
        if not self._settings.is_stream and now >= self._next_resolve_at:
            self._next_resolve_at = now + RESOLVE_INTERVAL_SECONDS
            self.close()
        try:
            await self._send(lines)
        except (OSError, UnicodeError) as error:  # the latter for a host name that IDNA cannot encode
            if now >= self._next_warning_at:
                self._next_warning_at = now + WARNING_INTERVAL_SECONDS
                _log.warning("cannot send metrics", setting=self._settings.name, error=str(error) or "timed out")
            return False
        return True

    def close(self) -> None:
        """Close the socket. The next push opens another."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    async def _send(self, lines: Iterable[str]) -> None:
        if self._socket is None:
            self._socket = await _connect(self._settings)
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                for number, datagram in enumerate(pack_datagrams(lines), 1):
                    await asyncio.get_running_loop().sock_sendall(self._socket, datagram)
                    if number % _BURST_DATAGRAMS == 0:
                        await asyncio.sleep(_BURST_DELAY_SECONDS)
        except BaseException:
            self.close()  # a stream may have ended in the middle of a line
            raise


async def _connect(settings: SinkSettings) -> socket.socket:
    kind = socket.SOCK_STREAM if settings.is_stream else socket.SOCK_DGRAM
    if isinstance(settings.address, str):
        return await _open_socket(socket.AF_UNIX, kind, settings.address)
    # Only the resolver's own timeout applies: each abandoned lookup would occupy a thread that requests need.
    entries = await asyncio.get_running_loop().getaddrinfo(*settings.address, type=kind)
    # IPv4 comes first, because connecting a datagram socket does not show that no collector listens on ::1.
    *preferred_entries, last_entry = sorted(entries, key=lambda entry: entry[0] != socket.AF_INET)
    for entry in preferred_entries:
        with suppress(OSError):
            return await _open_socket(entry[0], kind, entry[4])
    return await _open_socket(last_entry[0], kind, last_entry[4])


async def _open_socket(family: int, kind: int, address: Any) -> socket.socket:
    connection = socket.socket(family, kind)
    try:
        connection.settimeout(0)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await asyncio.get_running_loop().sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection
