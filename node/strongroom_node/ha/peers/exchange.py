"""Exchange reports with every other member once a second, and time the round trips."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec import msgpack

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown, ForwardRejected
from strongroom_node.ha.clock.monitor import QUERY_TIMEOUT_SECONDS, ClockMonitor
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.ha.peers.report import EXCHANGE_KIND, PeerReport, decode_report
from strongroom_node.ha.wire import ForwardFunction
from strongroom_storage.aligned_timers import get_aligned_delay
from strongroom_storage.errors import StorageError

INTERVAL_SECONDS: Final = 1.0

PROBE_ROUND_TRIPS: Final = 8
PROBE_SECONDS_MAX: Final = 0.6
"""The limits of one sample. A loss of 15 % of the packets delays 28 % of single round trips, but 93 % of eight."""

_LAST_ROUND_SECONDS: Final = 0.3  # a silent peer delays a standby's shutdown by this
_HEADER: Final = {KIND_FIELD: EXCHANGE_KIND}


class Participant:
    """What a node contributes to the exchange besides its time. This class is a node without a cluster."""

    is_stopping = False

    @property
    def has_suspect(self) -> bool:
        """Return whether a peer may be slow."""
        return False

    @property
    def has_healthy_majority(self) -> bool:
        """Return whether most voters stay in service without this node."""
        return False

    def describe_forwarding_error(self, _node_id: str) -> str:
        """Return why a node cannot connect to the active node."""
        return ""

    def describe_slowness(self, _node_id: str) -> str:
        """Return the likely cause of a node's slowness, or "" if it is unknown."""
        return ""

    def start_round(self, timer_delay_seconds: float) -> None:
        """Prepare the reports of the next second."""

    def build_query(self, _node_id: str, times: tuple[float, float | None]) -> PeerReport:
        """Return the report for a query to a peer, with this node's system time and confirmed time."""
        return PeerReport(*times, is_healthy=True)

    def handle_query(self, _node_id: str, _query: PeerReport, times: tuple[float, float | None]) -> PeerReport:
        """Record a peer's query, and return the response."""
        return PeerReport(*times, is_healthy=True)

    def record_response(self, node_id: str, report: PeerReport) -> None:
        """Record a peer's response."""

    def record_round_trips(self, node_id: str, round_trips: Sequence[float]) -> None:
        """Record the seconds that consecutive queries took, or took to fail."""


class PeerExchange:
    """Call `run` while the node is unsealed. `list_peers` returns the function that sends to each other member."""

    def __init__(
        self, clocks: ClockMonitor, list_peers: Callable[[], Mapping[str, ForwardFunction]], participant: Participant
    ) -> None:
        self._clocks = clocks
        self._read_steady = clocks.read_steady
        self._list_peers = list_peers
        self.participant = participant
        self._peers: Mapping[str, ForwardFunction] = {}

    async def run(self) -> None:
        """Start a round every second until cancelled. Rounds overlap, so that a silent peer delays no other."""
        if not self._clocks.is_enabled:
            return
        await self._poll_until_checked()
        async with asyncio.TaskGroup() as rounds:
            while True:
                delay_seconds = get_aligned_delay(INTERVAL_SECONDS)
                due_at = self._read_steady() + delay_seconds
                await asyncio.sleep(delay_seconds)
                self.participant.start_round(max(self._read_steady() - due_at, 0.0))
                rounds.create_task(self.poll())

    async def _poll_until_checked(self) -> None:
        """Poll without a delay whenever a request waits for the first comparison of the clocks."""
        while True:
            self._clocks.check_requested.clear()
            await self.poll()
            if self._clocks.is_checked:
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(get_aligned_delay(INTERVAL_SECONDS)):
                    await self._clocks.check_requested.wait()

    async def poll(self) -> None:
        """Query all peers, and set the time."""
        has_quorum = await self._clocks.probe_quorum()
        with suppress(StorageError):  # the node records may be corrupt, or encrypted with a key that is yet to arrive
            self._peers = self._list_peers()
        async with asyncio.TaskGroup() as group:
            for node_id, send in self._peers.items():
                group.create_task(self._sample_peer(node_id, send))
        await self._clocks.apply_readings(self._peers, has_quorum=has_quorum)

    async def send_last_words(self) -> None:
        """Start a round at once when a shutdown begins, because the node may exit or crash before the next."""
        self.participant.is_stopping = True
        queries = (self._sample_peer(*peer) for peer in self._peers.items())
        with suppress(TimeoutError):
            async with asyncio.timeout(_LAST_ROUND_SECONDS):
                await asyncio.gather(*queries, return_exceptions=True)  # no error may prevent the shutdown

    def handle_query(self, node_id: str, payload: bytes) -> bytes:
        """Return the response to a peer's query. Raises ForwardRejected if it is malformed."""
        if (query := decode_report(payload)) is None:
            raise ForwardRejected("the peer report is malformed")
        return msgpack.encode(self.participant.handle_query(node_id, query, self._clocks.read_times()))

    async def _sample_peer(self, node_id: str, send: ForwardFunction) -> None:
        round_trips: list[float] = []
        count = PROBE_ROUND_TRIPS if self.participant.has_suspect else 1
        while len(round_trips) < count and sum(round_trips) < PROBE_SECONDS_MAX:
            sent_at = self._read_steady()
            try:
                with suppress(ForwardOutcomeUnknown):
                    await self._query_peer(node_id, send, sent_at)
            except ForwardRejected:  # without a connection, there is no response time
                break
            round_trips.append(self._read_steady() - sent_at)
        if round_trips:
            self.participant.record_round_trips(node_id, round_trips)

    async def _query_peer(self, node_id: str, send: ForwardFunction, sent_at: float) -> None:
        query = self.participant.build_query(node_id, self._clocks.read_times())
        response = await send(_HEADER, msgpack.encode(query), QUERY_TIMEOUT_SECONDS)
        if (report := decode_report(response.payload)) is None:
            return
        self.participant.record_response(node_id, report)
        self._clocks.record_reading(
            node_id, report.system_time, report.confirmed_time, sent_at, is_healthy=report.is_healthy
        )
        if not self._clocks.is_checked:  # do not let requests wait for an unreachable peer
            await self._clocks.apply_readings(self._peers, has_quorum=False)
