"""Every node's part in a check: hash the state at the check record, and act on the outcome."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from typing import Final

import structlog

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.replicas.decision import UNREADABLE, ReplicaState
from strongroom_cluster.replicas.messages import (
    CheckFailed,
    CheckOutcome,
    DigestQuery,
    FileQuery,
    ReplicaReport,
    SendMessage,
)
from strongroom_cluster.replicas.repair import ChangeBuffer, ReplicaRepairer, load_from_peer
from strongroom_cluster.replicas.replica import CopySource, Replica
from strongroom_cluster.replicas.results import read_result_index
from strongroom_cluster.replicas.scan import ReplicaScan, prefetch_file
from strongroom_cluster.snapshots.stream import stream_snapshot
from strongroom_storage.errors import StorageError
from strongroom_storage.files import free_bytes

_log = structlog.get_logger("strongroom.replicas")

APPLY_TIMEOUT_SECONDS: Final = 3.0
"""How long a query waits for this node to apply the check record."""

POLL_SECONDS: Final = 0.5
"""How long a query waits for a scan or repair before it reports the progress."""

PIN_TTL_SECONDS: Final = 20.0
"""How long a state stays pinned without a message. The store's file grows meanwhile, because no page is reused."""

UNQUERIED_ENTRIES_MAX: Final = 128
UNQUERIED_GROWTH_BYTES_MAX: Final = 16 << 20
"""How long a state stays pinned without a query: about 6 MiB of single writes, or a thousand writes in batches.

No query follows a check record that is replayed, and that of a running check needs only a few round trips.
"""

FREE_SPACE_SHARE_MAX: Final = 0.1
"""How much of the free disk space that growth may take. The node then leaves the check, rather than fill its disk."""


class _PinnedState:
    """This node's state at one check record."""

    def __init__(self, replica: Replica, on_expired: Callable[[], None], *, is_queried: bool) -> None:
        self._replica = replica
        self._on_expired = on_expired
        self.is_queried = is_queried
        self.abandon_reason = ""
        self.index = replica.machine.applied_index
        self.term = replica.machine.applied_term
        self.view = replica.backend.open_read_view()
        self.store_bytes = replica.backend.size_bytes()
        self.record_total = replica.backend.count_records()
        self.unreadable_keys = replica.barrier.unreadable.list_keys()
        self.changes = ChangeBuffer(replica.machine) if replica.quarantine.is_active else None
        self.scan = ReplicaScan(self.view)
        self.digest: bytes | None = None
        self.task: asyncio.Task[None] | None = None
        self.repair_error = ""
        self._expiry: asyncio.TimerHandle | None = None
        self.renew()
        replica.machine.on_advanced = self.limit_growth

    def limit_growth(self) -> None:
        """Release the state if no check uses it, or the store grows too much. Its expiry then requests a check."""
        replica = self._replica
        if self.view.is_closed:
            return
        growth_bytes = replica.backend.size_bytes() - self.store_bytes
        if not self.is_queried and not self._may_be_queried(growth_bytes):
            self.abandon_reason = f"this node no longer has the state at index {self.index}"
        elif growth_bytes > 0 and growth_bytes > FREE_SPACE_SHARE_MAX * free_bytes(replica.directory):
            _log.warning("leaving the replica check: too little disk space for concurrent writes", bytes=growth_bytes)
            self.abandon_reason = "the disk is nearly full"
        if self.abandon_reason:
            self._release()

    def _may_be_queried(self, growth_bytes: int) -> bool:
        """Return whether the first query may still arrive. None does after the check's result."""
        replica = self._replica
        is_recent = replica.machine.applied_index - self.index <= UNQUERIED_ENTRIES_MAX
        return (
            is_recent and growth_bytes <= UNQUERIED_GROWTH_BYTES_MAX and read_result_index(replica.backend) < self.index
        )

    def renew(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        self._expiry = asyncio.get_running_loop().call_later(PIN_TTL_SECONDS, self._expire)

    def _expire(self) -> None:
        is_missed = self.abandon_reason or not self.view.is_closed
        self.close()
        if is_missed:
            self._on_expired()

    def close(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        self._release()

    def _release(self) -> None:
        if self._replica.machine.on_advanced == self.limit_growth:
            self._replica.machine.on_advanced = None
        self.view.close()
        if self.changes is not None:
            self.changes.close()


class ReplicaAgent:
    """Responds to the active node's messages between `start` and `stop`.

    `on_check_missed` is called if a check has passed this node by, or was interrupted.
    """

    def __init__(self, replica: Replica, send: SendMessage, *, on_check_missed: Callable[[], None]) -> None:
        self._on_check_missed = on_check_missed
        self.repairer = ReplicaRepairer(replica)
        self.checked_index = 0
        """The index of the last check that compared this node with enough others."""
        self._replica = replica
        self._send = send
        self._pin: _PinnedState | None = None
        self._queried_index = 0  # of a query that waits for this node to apply the check record
        self._reload_changes: ChangeBuffer | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._file_check: tuple[FileQuery, asyncio.Task[None]] | None = None
        self.file_repairs = replica.checker.repairs if replica.checker else []
        """The problems that this node has repaired by itself, until a check has reported them."""
        self._shared_keys: set[bytes] = set()  # unreadable on the other nodes too
        replica.live_store.on_replaced.append(self._abort_all)
        replica.quarantine.is_suspect = lambda: not self._shared_keys.issuperset(replica.barrier.unreadable.list_keys())

    def start(self) -> None:
        """Start pinning the state at each check record."""
        self._replica.machine.on_check = self._pin_state

    async def stop(self) -> None:
        """Abort any scan or repair."""
        self._replica.machine.on_check = None
        self._abort_all()
        self._pin = self._file_check = None
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def release_state(self) -> None:
        """Release the pinned state. A repair that depends on it fails."""
        if self._pin is not None:
            self._pin.close()

    def _abort_all(self) -> None:
        self.release_state()
        if self._reload_changes is not None:
            self._reload_changes.close()

    def _pin_state(self) -> None:
        self._abort_all()
        is_queried = self._queried_index == self._replica.machine.applied_index
        self._pin = _PinnedState(self._replica, self._on_check_missed, is_queried=is_queried)

    def _require_pin(self, index: int) -> _PinnedState:
        if self._pin is None or self._pin.index != index:
            raise CheckFailed(f"this node does not have the state at index {index}")
        self._pin.is_queried = True
        self._pin.limit_growth()
        if self._pin.abandon_reason:
            raise CheckFailed(self._pin.abandon_reason)
        self._pin.renew()
        return self._pin

    def open_stream(self, index: int) -> Iterator[bytes]:
        """Return the snapshot stream of the state at a check record. Raises CheckFailed."""
        pin = self._require_pin(index)
        return stream_snapshot(pin.view.items(), pin.index, pin.term)

    async def handle_file_query(self, query: FileQuery) -> ReplicaReport:
        """Start `check_files` if necessary, and report whether the active node should keep waiting for it."""
        if self._file_check is None or self._file_check[0] != query:
            self._file_check = query, self._track(asyncio.create_task(self.check_files(), name="file check"))
        _, running_tasks = await asyncio.wait([self._file_check[1]], timeout=POLL_SECONDS)
        # A hung disk would hold up this check and all later ones, including the repairs of other nodes.
        return ReplicaReport(is_repairing=bool(running_tasks) and not self._replica.is_disk_hung())

    async def check_files(self) -> None:
        """Verify and repair what a comparison of replicas does not read: all files but the store's content."""
        replica = self._replica
        if replica.checker is not None:
            await replica.checker.check(verifies_store=False)
        elif (problem := replica.backend.find_lost_file()) and not await self.reload_from_database():
            self.file_repairs[:] = [problem]

    def describe_file_problems(self) -> str:
        """Return the problems of this node's files that the last attempt did not repair, or ""."""
        checker = self._replica.checker
        if checker is None:
            return self._replica.backend.find_lost_file()
        return "" if checker.last_result.is_intact else "; ".join(checker.last_result.problems)

    async def handle_query(self, query: DigestQuery) -> ReplicaReport:
        """Start the scan if necessary, and report its progress or that of the repair. Raises CheckFailed."""
        self._queried_index = query.index
        try:
            await self._replica.log.wait_until_applied(query.index, APPLY_TIMEOUT_SECONDS)
        finally:
            self._queried_index = 0  # the check leaves out a node that is further behind
        pin = self._require_pin(query.index)
        if pin.task is None:
            pin.task = self._track(asyncio.create_task(self._scan(pin), name="replica scan"))
        await asyncio.wait([pin.task], timeout=POLL_SECONDS)
        if pin.task.done() and pin.digest is None:
            raise CheckFailed("the scan was interrupted")
        return ReplicaReport(
            digest=pin.digest,
            record_count=pin.scan.record_count,
            record_total=pin.record_total,
            unreadable_count=len(pin.unreadable_keys),
            is_repairable=pin.changes is not None,
            is_repairing=pin.digest is not None and not pin.task.done(),
            repair_error=pin.repair_error,
            file_problems=self.describe_file_problems(),
            file_repairs="; ".join(self.file_repairs),
        )

    async def _scan(self, pin: _PinnedState) -> None:
        if self._replica.quarantine.has_mismatch:  # it may be in the free list, which a scan does not read
            pin.digest = UNREADABLE
            return
        await prefetch_file(self._replica.backend.file, pin.store_bytes)
        with suppress(CheckFailed):
            pin.digest = await pin.scan.compute_digest()

    def handle_outcome(self, leader: str, outcome: CheckOutcome) -> None:
        """Enter or leave the quarantine, and start a repair if it is this node's turn. Raises CheckFailed."""
        replica = self._replica
        pin = self._require_pin(outcome.index)
        if pin.digest is None or pin.view.is_closed:
            raise CheckFailed("the store was replaced during the check")
        self.file_repairs.clear()
        if outcome.state is not ReplicaState.UNVERIFIED:
            self.checked_index = pin.index
        if outcome.state is ReplicaState.MATCH:
            self._shared_keys = set(pin.unreadable_keys)
            if pin.changes is not None:  # a quarantine that started after the check record is not refuted
                replica.quarantine.release()
        elif outcome.state is ReplicaState.CORRUPT and outcome.has_matching_node:
            replica.quarantine.enter(f"the store differs from the majority's at index {pin.index}")
        if outcome.may_repair:
            pin.view.close()
            pin.task = self._track(asyncio.create_task(self._repair(pin, leader, outcome), name="replica repair"))
        elif leader != replica.node_id:  # the active node's state is the source of a repair
            pin.close()

    async def _repair(self, pin: _PinnedState, leader: str, outcome: CheckOutcome) -> None:
        pin.repair_error = "the repair was interrupted"
        if not outcome.has_matching_node:
            pin.repair_error = await self.reload_from_database()
        elif pin.changes is not None:
            # The database's snapshot was written by a node, and may be corrupt too.
            for source in (self._replica.load_from_database, partial(load_from_peer, self._send, leader)):
                if source is not None and pin.repair_error:
                    pin.repair_error = await self._try_source(source, pin.changes, outcome.agreed_digest)
        pin.close()

    async def reload_from_database(self) -> str:
        """Repair the store without another node. Return why that failed, or ""."""
        source = self._replica.load_from_database
        if source is None:
            return "no other node has a verified copy"
        self._abort_all()
        with closing(ChangeBuffer(self._replica.machine)) as changes:
            self._reload_changes = changes
            return await self._try_source(source, changes, None)

    async def _try_source(self, source: CopySource, changes: ChangeBuffer, agreed_digest: bytes | None) -> str:
        try:
            await self.repairer.repair(source, changes, agreed_digest)
        except (ClusterError, StorageError, OSError) as error:
            _log.error("store repair failed", reason=str(error))
            return str(error) or type(error).__name__
        return ""

    def _track(self, task: asyncio.Task[None]) -> asyncio.Task[None]:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task
