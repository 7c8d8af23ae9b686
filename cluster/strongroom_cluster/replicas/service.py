"""Decide when checks run: each node requests one when it needs it, and the active node runs one at a time."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final

import structlog
from msgspec import DecodeError, msgpack

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.integrity.checker import bind_to_loop
from strongroom_cluster.replicas.agent import ReplicaAgent
from strongroom_cluster.replicas.check import ClusterCheck
from strongroom_cluster.replicas.decision import ReplicaState
from strongroom_cluster.replicas.messages import (
    CheckFailed,
    CheckMessage,
    CheckOutcome,
    CheckRequest,
    ChunkQuery,
    DigestQuery,
    FileQuery,
    ReplicaReport,
)
from strongroom_cluster.replicas.replica import Replica
from strongroom_cluster.replicas.results import read_result
from strongroom_cluster.supervision import supervise_loop
from strongroom_storage.errors import BarrierSealed, StorageError

_log = structlog.get_logger("strongroom.replicas")

CHECK_INTERVAL_SECONDS: Final = 24 * 3600.0

CHECK_TIMEOUT_SECONDS: Final = 2 * 3600.0
"""The limit of a check with its repair: enough for 50 million records."""

RETRY_SECONDS_MIN: Final = 0.25
RETRY_SECONDS_MAX: Final = 300.0
"""The backoff of a node whose checks have no result, or whose repairs fail. Each attempt reads every store."""

LEADERLESS_SECONDS: Final = 5.0
"""How long a quarantined node of a database waits for an active node, before it reloads its copy without one."""

_LEARNER_RETRY_SECONDS: Final = 60.0
_SCHEDULE_POLL_SECONDS: Final = 600.0
_UNSENT_RETRY_SECONDS_MAX: Final = 2.0
_decode_message: Final[Callable[[bytes], CheckMessage]] = msgpack.Decoder(CheckMessage).decode


class ReplicaChecks:
    """Run `run_member` while the node is unsealed, and `run_coordinator` while it is active.

    `forward` delivers a payload to another node's `handle_message`. `list_node_ids` returns all nodes.
    """

    def __init__(
        self,
        replica: Replica,
        forward: Callable[[str, bytes], Awaitable[bytes]],
        list_node_ids: Callable[[], Collection[str]],
        now: Callable[[], float],
    ) -> None:
        self.replica = replica
        self.agent = ReplicaAgent(replica, self._send, on_check_missed=self._on_check_missed)
        self.running_check: ClusterCheck | None = None
        self._forward = forward
        self._list_node_ids = list_node_ids
        self._now = now
        self._requested = asyncio.Event()
        self._need_changed = asyncio.Event()
        self._needed_after_index = 0
        self._verified_learners: set[str] = set()
        self._learner_retry_at: dict[str, float] = {}
        self._is_file_check_requested = False
        replica.live_store.on_replaced.append(self._on_store_replaced)
        replica.quarantine.on_change.append(self._require_check)
        replica.barrier.unreadable.on_found.append(lambda _key: self._require_check())

    @property
    def is_busy(self) -> bool:
        """Return whether this active node is running a check, or is about to."""
        return self.running_check is not None or self._requested.is_set()

    # The active node

    def request_check(self) -> None:
        """Start a check that includes each node's own files, as soon as the running one, if any, is complete."""
        self._is_file_check_requested = True
        self._requested.set()

    def may_promote(self, node_id: str) -> bool:
        """Return whether a learner matched in this node's last check. If not, request one from time to time."""
        if node_id in self._verified_learners:
            return True
        if time.monotonic() >= self._learner_retry_at.get(node_id, 0.0) and not self.is_busy:
            self._learner_retry_at[node_id] = time.monotonic() + _LEARNER_RETRY_SECONDS
            self._requested.set()
        return False

    def forget_node(self, node_id: str) -> None:
        """Require a new check before a node is promoted, because it may have another store by then."""
        self._verified_learners.discard(node_id)
        self._learner_retry_at.pop(node_id, None)

    async def run_coordinator(self) -> None:
        """Run the requested and the daily checks until cancelled."""
        started_at = self._now()
        self._verified_learners.clear()
        self._learner_retry_at.clear()
        for key in read_result(self.replica.barrier).unreadable_keys:
            self.replica.barrier.unreadable.recheck(key)
        while True:
            is_requested = await _wait_and_clear(self._requested, _SCHEDULE_POLL_SECONDS)
            age_seconds = abs(self._now() - (read_result(self.replica.barrier).time or started_at))
            if is_requested or age_seconds >= CHECK_INTERVAL_SECONDS:
                await self._run_check()

    async def _run_check(self) -> None:
        replica = self.replica
        node_ids = {replica.node_id, *self._list_node_ids()}
        self.running_check = ClusterCheck(replica, self.agent, self._send, node_ids, self._now)
        checks_files = self._is_file_check_requested
        self._is_file_check_requested = False
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_SECONDS):
                result = await self.running_check.run(checks_files=checks_files)
        except asyncio.CancelledError:
            self._requested.set()  # a single node is active again after its repair, and its operator still waits
            raise
        except (ClusterError, StorageError, TimeoutError) as error:
            _log.info("replica check interrupted", reason=str(error) or "timeout")
        else:
            matches = {node_id for node_id, node in result.nodes.items() if node.state is ReplicaState.MATCH}
            self._verified_learners = matches - replica.log.members.voters.keys()
        finally:
            self.running_check = None

    # Every node

    async def run_member(self) -> None:
        """Take part in checks until cancelled, and request one after each event that calls for it."""
        listener = bind_to_loop(self.replica.quarantine.record_mismatch)
        self.replica.backend.on_mismatch.append(listener)
        self.agent.start()
        self._require_check()
        daily_task = asyncio.create_task(supervise_loop("daily file check", self._check_files_daily))
        try:
            while True:
                await self._need_changed.wait()
                self._need_changed.clear()
                with suppress(BarrierSealed):  # a restore has brought other keys; the next unseal starts this again
                    await self._request_until_checked()
        finally:
            self.replica.backend.on_mismatch.remove(listener)
            daily_task.cancel()
            await self.agent.stop()
            await asyncio.wait([daily_task])

    async def _check_files_daily(self) -> None:
        """Verify this node's files on its own schedule, which needs no active node."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_SECONDS)
            await self.agent.check_files()
            if self.agent.describe_file_problems():
                self._require_check()  # its result raises the alert

    def _on_store_replaced(self) -> None:
        self.replica.quarantine.clear_mismatch()
        self._require_check()

    def _require_check(self) -> None:
        self._needed_after_index = self.replica.machine.applied_index
        self._need_changed.set()

    def _on_check_missed(self) -> None:
        if not self._needs_check():  # otherwise the backoff continues
            self._require_check()

    def _needs_check(self) -> bool:
        replica = self.replica
        if replica.quarantine.is_active or (replica.quarantine.has_mismatch and replica.checker is None):
            return True  # a checker retries by itself
        is_alone = not set(self._list_node_ids()) - {replica.node_id}
        is_suspect = replica.quarantine.has_mismatch or replica.quarantine.is_suspect()
        if (
            is_alone
            and replica.log.leader == replica.node_id
            and not (is_suspect or self.agent.describe_file_problems())
        ):
            own_result = read_result(replica.barrier).nodes.get(replica.node_id)
            is_repaired = self.agent.repairer.repair_count  # the quarantine may have interrupted the check
            if not is_repaired and (own_result is None or own_result.state is ReplicaState.MATCH):
                return False  # its start has verified the files
        return self.agent.checked_index <= self._needed_after_index

    async def _request_until_checked(self) -> None:
        replica = self.replica
        delay = RETRY_SECONDS_MIN
        leader_seen_at = time.monotonic()
        while self._needs_check():
            leader = replica.log.leader
            delay_max = _UNSENT_RETRY_SECONDS_MAX
            if replica.quarantine.is_active and leader == replica.node_id:
                leader = None  # it serves nothing, and hands over if it can
            if leader is not None:
                leader_seen_at = time.monotonic()
                with suppress(ClusterError):
                    await self._send(leader, CheckRequest(self._needed_after_index))
                    delay_max = RETRY_SECONDS_MAX
            elif replica.quarantine.is_active and time.monotonic() - leader_seen_at >= LEADERLESS_SECONDS:
                await self._reload_without_leader()
                leader_seen_at = time.monotonic()
            delay = min(delay, delay_max)
            delay = RETRY_SECONDS_MIN if await _wait_and_clear(self._need_changed, delay) else 2 * delay

    async def _reload_without_leader(self) -> None:
        """Repair a database's local copy. If that fails and no other node has become active, this one may."""
        replica = self.replica
        if replica.load_from_database is not None and await self.agent.reload_from_database():
            replica.quarantine.set_last_resort(is_last_resort=replica.log.leader in {None, replica.node_id})

    def on_leader_change(self, leader: str | None) -> None:
        """Repeat an open request, which the previous leader may have taken with it."""
        if leader not in {None, self.replica.node_id}:
            self.replica.quarantine.set_last_resort(is_last_resort=False)
        if self.replica.quarantine.is_active or self.agent.checked_index <= self._needed_after_index:
            self._need_changed.set()

    # Messages

    async def handle_message(self, peer: str, payload: bytes) -> bytes:
        """Handle another node's message. Raises CheckFailed."""
        try:
            return msgpack.encode(await self._dispatch(peer, _decode_message(payload)))
        except (DecodeError, StorageError) as error:
            raise CheckFailed(str(error)) from error

    async def _dispatch(self, peer: str, message: CheckMessage) -> ReplicaReport:
        check = self.running_check
        is_from_leader = peer == self.replica.log.leader
        match message:
            case CheckRequest() if self.replica.log.leader == self.replica.node_id:
                if check is None or 0 < check.index <= message.after_index or peer not in check.reports:
                    self._requested.set()
            case ChunkQuery() if check is not None:
                return ReplicaReport(chunk=check.read_chunk(peer, message.index))
            case FileQuery() if is_from_leader:
                return await self.agent.handle_file_query(message)
            case DigestQuery():
                return await self.agent.handle_query(message)
            case CheckOutcome() if is_from_leader:
                self.agent.handle_outcome(peer, message)
            case _:
                raise CheckFailed("the active node has changed")
        return ReplicaReport()

    async def _send(self, node_id: str, message: CheckMessage) -> ReplicaReport:
        if node_id == self.replica.node_id:
            return await self._dispatch(node_id, message)
        try:
            return msgpack.decode(await self._forward(node_id, msgpack.encode(message)), type=ReplicaReport)
        except DecodeError as error:
            raise CheckFailed(f"the response of {node_id} is malformed") from error


async def _wait_and_clear(event: asyncio.Event, timeout_seconds: float) -> bool:
    """Wait for an event, and return whether it was set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_seconds):
            await event.wait()
    is_set = event.is_set()
    event.clear()
    return is_set
