"""Verify a running node's live store, checkpoint and journal on a thread, and repair any one from the other two."""

import asyncio
import errno
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from itertools import takewhile
from typing import Final, NamedTuple

import structlog

from strongroom_cluster.checkpoint import Checkpointer
from strongroom_cluster.errors import ClusterError, JournalCorrupt
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.integrity.evidence import keep_corrupt, name_differences
from strongroom_cluster.integrity.journal_cursor import JournalCursor
from strongroom_cluster.integrity.live_store import REMEDY
from strongroom_cluster.integrity.rebuild import (
    ApplyEntry,
    CheckpointStatus,
    RebuiltStore,
    install_repaired_store,
    verify_checkpoint,
)
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.backends.lmdb_copy import LMDBSnapshot
from strongroom_storage.backends.lmdb_verify import verify_pages
from strongroom_storage.errors import StorageError, StoreCorrupt

_log = structlog.get_logger("strongroom.store")

# The entries of one wait are replayed on the event loop, so each wait is short. Together they last half a minute.
_DRAIN_TIMEOUT_SECONDS: Final = 0.05
_DRAIN_ATTEMPTS_MAX: Final = 600
# On a slow link or disk, even a few writes overlap without a gap. After a second, new ones are rejected to create one.
_DRAIN_ATTEMPTS_BEFORE_PAUSE: Final = 20
_FINAL_ENTRIES_MAX: Final = 64
# A comparison of replicas goes first, because it also takes the node out of service.
_PEER_REPAIR_SECONDS: Final = 10.0
_RETRY_DELAY_SECONDS: Final = 60.0  # between automatic checks of a store that could not be repaired
_RETRY_DELAY_SECONDS_MAX: Final = 900.0  # each attempt reads all files
# A lack of descriptors or memory says nothing about the files, so a check waits for it to end.
_SHORTAGE_ERRNOS: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM})
_SHORTAGE_DELAY_SECONDS: Final = 2.0  # `close` may wait this long


class CheckResult(NamedTuple):
    """What a check has found, and whether the files are intact after its repairs."""

    problems: tuple[str, ...] = ()
    is_intact: bool = True


class StoreChecker:
    """Checks a store on request, and whenever a copy of it does not match its digest. Use it on the event loop.

    `on_repaired` announces that the store's file was replaced.
    """

    def __init__(
        self,
        directory: StoreDirectory,
        backend: LMDBBackend,
        checkpointer: Checkpointer,
        *,
        apply_entry: ApplyEntry,
        group_commit: GroupCommit,
        on_repaired: Callable[[], None],
    ) -> None:
        self._directory = directory
        self._backend = backend
        self._checkpointer = checkpointer
        self._apply_entry = apply_entry
        self._group_commit = group_commit
        self._on_repaired = on_repaired
        self._task: asyncio.Task[CheckResult] | None = None
        self._is_closed = False
        self._retry_at = 0.0
        self._retry_delay_seconds = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self.last_result = CheckResult()

    def start(self, can_peers_repair: Callable[[], bool] = bool) -> None:
        """Start checking after each mismatch."""
        loop = asyncio.get_running_loop()

        def schedule_check() -> None:
            if self._timer is None and not self._is_closed:
                self._timer = loop.call_later(_PEER_REPAIR_SECONDS if can_peers_repair() else 0, self.request_check)

        self._backend.on_mismatch.append(partial(loop.call_soon_threadsafe, schedule_check))

    def cancel_scheduled_check(self) -> None:
        """Cancel the check that a mismatch has scheduled. Call after the store was replaced."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def request_check(self) -> None:
        """Start a check in the background, unless one is running. After a failure, it waits for the backoff."""
        self.cancel_scheduled_check()
        if not self._is_closed:
            self._timer = asyncio.get_running_loop().call_at(self._retry_at, self._start_scheduled_check)

    def _start_scheduled_check(self) -> None:
        self._timer = None
        self._start_task()

    async def check(self) -> CheckResult:
        """Run a check, or join the one in progress."""
        return await asyncio.shield(self._start_task())

    async def close(self) -> None:
        """Abort a check in progress and wait for its thread."""
        self._is_closed = True
        self.cancel_scheduled_check()
        if self._task is not None:
            await asyncio.wait([self._task])

    def _start_task(self) -> asyncio.Task[CheckResult]:
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run())
        return self._task

    async def _run(self) -> CheckResult:
        while not self._is_closed:
            problems: list[str] = []
            try:
                await self._check_and_repair(problems)
            except InterruptedError:
                continue  # the store was replaced or remapped
            except (ClusterError, StorageError, OSError) as error:
                if _is_shortage(error) and not problems:
                    _log.warning("store check postponed", reason=str(error))
                    await asyncio.sleep(_SHORTAGE_DELAY_SECONDS)
                    continue
                self._record_failure(problems, error)
            else:
                self._retry_at = self._retry_delay_seconds = 0.0
                if not self.last_result.is_intact:
                    self.cancel_scheduled_check()  # the retry
                if problems:
                    self._directory.repair_count += 1
                    _log.error("corrupt storage repaired from this node's files", problems=problems)
                self.last_result = CheckResult(tuple(problems))
            return self.last_result
        return CheckResult(("the node is stopping",), is_intact=False)

    def _record_failure(self, problems: list[str], error: Exception) -> None:
        is_lost = isinstance(error, ClusterError | StoreCorrupt)
        problems.append(f"repair failed: {error}; {REMEDY if is_lost else 'check the disk and restart the node'}")
        _log.error("corrupt storage cannot be repaired from this node's files", problems=problems)
        self.last_result = CheckResult(tuple(problems), is_intact=False)
        self._retry_delay_seconds = min(2 * self._retry_delay_seconds or _RETRY_DELAY_SECONDS, _RETRY_DELAY_SECONDS_MAX)
        self._retry_at = asyncio.get_running_loop().time() + self._retry_delay_seconds
        if not is_lost:  # such as a full disk; the node serves from the corrupt store until a retry succeeds
            self.request_check()

    async def _check_and_repair(self, problems: list[str]) -> None:
        async with self._checkpointer.pause():  # a new checkpoint would delete the files that are being read
            snapshot = self._backend.snapshot()
            try:
                checkpoint = await self._check_snapshot(snapshot, problems)
            except (ClusterError, StorageError, OSError):
                self._require_current(snapshot)
                raise
            finally:
                snapshot.release()
            if checkpoint is not None and checkpoint.problem and checkpoint.file is not None:
                await asyncio.to_thread(keep_corrupt, self._directory.path, checkpoint.file.parent, "checkpoint")
        if checkpoint is not None:
            await self._checkpointer.create_now()
        segment = self._checkpointer.find_current_segment()
        if segment is not None and not await asyncio.to_thread(segment.exists):
            if segment != self._checkpointer.find_current_segment():
                raise InterruptedError
            raise JournalCorrupt(f"{segment} was deleted while in use, so new writes are not durable")

    async def _check_snapshot(self, snapshot: LMDBSnapshot, problems: list[str]) -> CheckpointStatus | None:
        """Verify all files and repair the live store. Return the checkpoint if a new one must replace it."""
        index = self._checkpointer.applied_index
        is_stopping = partial(self._is_stopping, snapshot)
        checkpoint = await asyncio.to_thread(verify_checkpoint, self._directory, is_stopping)
        problem = checkpoint.problem or await asyncio.to_thread(self._verify_journal, checkpoint.applied_index, index)
        if problem:
            problems.append(problem)
        try:
            await asyncio.to_thread(lambda: verify_pages(snapshot.open_pages(), is_stopping=is_stopping))
        except StoreCorrupt as error:
            problems.append(str(error))
            await self._rebuild(snapshot, index, checkpoint, problems)
        else:
            self._require_current(snapshot)
        return checkpoint if problem else None

    def _verify_journal(self, after_index: int, last_index: int) -> str:
        try:
            for _ in JournalCursor(self._directory.journal, after_index).read_until(last_index):
                if self._is_closed:
                    break
        except (JournalCorrupt, OSError) as error:
            if _is_shortage(error):
                raise
            return str(error)
        return ""

    async def _rebuild(
        self, snapshot: LMDBSnapshot, index: int, checkpoint: CheckpointStatus, problems: list[str]
    ) -> None:
        rebuilt = await asyncio.to_thread(RebuiltStore, self._directory, checkpoint, self._apply_entry)
        try:
            await asyncio.to_thread(self._replay_and_compare, rebuilt, snapshot, index, problems)
            await self._catch_up(rebuilt, snapshot)
            await install_repaired_store(
                self._directory.path, self._backend, rebuilt.backend, on_replaced=self._on_repaired
            )
        finally:
            await asyncio.to_thread(rebuilt.close)

    def _replay_and_compare(
        self, rebuilt: RebuiltStore, snapshot: LMDBSnapshot, index: int, problems: list[str]
    ) -> None:
        try:
            rebuilt.replay_until(index, partial(self._is_stopping, snapshot))
        finally:
            reached_index = rebuilt.machine.applied_index
            with suppress(StoreCorrupt):
                records = takewhile(lambda _: not self._is_closed, snapshot.open_pages().read_records())
                if names := name_differences(records, rebuilt.file, None if reached_index == index else reached_index):
                    problems.append(names)

    async def _catch_up(self, rebuilt: RebuiltStore, snapshot: LMDBSnapshot) -> None:
        """Return at a moment when both stores have the same index, and no write depends on the corrupt one."""
        checkpointer = self._checkpointer
        with ExitStack() as stack:
            for attempt in range(_DRAIN_ATTEMPTS_MAX):
                if attempt == _DRAIN_ATTEMPTS_BEFORE_PAUSE:
                    stack.enter_context(self._group_commit.pause())
                index = checkpointer.applied_index
                await asyncio.to_thread(rebuilt.replay_until, index, partial(self._is_stopping, snapshot))
                with suppress(TimeoutError):
                    async with asyncio.timeout(_DRAIN_TIMEOUT_SECONDS):
                        await self._group_commit.drain()
                    self._require_current(snapshot)
                    if checkpointer.applied_index <= index + _FINAL_ENTRIES_MAX:
                        rebuilt.replay_until(checkpointer.applied_index)
                        return
        raise StorageError("the writes in flight did not complete, so the rebuilt store was not installed")

    def _is_stopping(self, snapshot: LMDBSnapshot) -> bool:
        return self._is_closed or snapshot.is_invalidated

    def _require_current(self, snapshot: LMDBSnapshot) -> None:
        if self._is_stopping(snapshot):
            raise InterruptedError


def _is_shortage(error: Exception) -> bool:
    return isinstance(error, OSError) and error.errno in _SHORTAGE_ERRNOS
