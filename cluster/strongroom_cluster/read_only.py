"""A read-only memory map of a node's store, used by the node's worker processes.

The writer, which is the process that writes the store, confirms that the mapped store is up to date.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.network.pipelining import ONE_IN_FLIGHT
from strongroom_cluster.port import LeadershipState
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import StoreCorrupt

APPLIED_POLL_SECONDS: Final = 0.01
"""How often the store is polled while a caller waits for an index to be applied."""


class ReadOnlyLog:
    """The `OrderedLog` of a read-only process. It is never active, and is as fresh as the writing process.

    The store generation counts how often the writer's whole store was replaced. `request_writer_generation` returns it
    once the writer has obtained a read index, or raises ProposalRejected. That call is unnecessary while no other node
    can acknowledge writes. `get_single_node_store_generation` returns the generation in that case, and -1 otherwise.
    A generation is trusted only if `request_writer_generation` has confirmed it since the store file was opened,
    because an unconfirmed generation may belong to another file.
    """

    is_active = False
    active_term = 0
    term_if_leader_tags_writes = 0  # 0: no known leader tags forwarded writes with their request IDs
    is_full = False
    in_flight_limit = ONE_IN_FLIGHT
    is_waiting_for_disk = False
    is_blocked_by_full_disk = False
    is_behind = False
    is_sole_leader = False

    def __init__(
        self,
        backend: LMDBBackend,
        request_writer_generation: Callable[[], Awaitable[int]],
        get_single_node_store_generation: Callable[[], int],
    ) -> None:
        self.store_generation = -1
        self.has_mismatch = False
        """Whether this process has read a corrupt page, and must serve nothing until `reopen_after_mismatch`."""
        self.on_applied: list[Callable[[], None]] = []
        self.on_replaced: list[Callable[[], None]] = []
        self._backend = backend
        self._state_machine = StateMachine(backend)
        self._epoch = backend.epoch
        self._reopen_lock = asyncio.Lock()
        self._request_writer_generation = request_writer_generation
        self._get_single_node_store_generation = get_single_node_store_generation
        backend.on_mismatch.append(self._record_mismatch)

    def _record_mismatch(self) -> None:
        self.has_mismatch = True

    async def reopen_after_mismatch(self) -> None:
        """Map the repaired file once the writer serves again. A request may fail before it reaches `read_index`."""
        with suppress(ProposalRejected, StoreCorrupt):
            await self._confirm_generation()
            self.has_mismatch = False
            self.poll_changes()

    @property
    def applied_index(self) -> int:
        """Return the index of the last command that this process has seen applied."""
        return self._state_machine.applied_index

    async def read_index(self) -> int:
        """Catch up with all acknowledged writes. Raises ProposalRejected if the writer has no read index."""
        if self._get_single_node_store_generation() != self.store_generation or self.store_generation < 0:
            await self._confirm_generation()
        self.poll_changes()
        return self._state_machine.applied_index

    def confirm_leadership(self, term: int) -> None:
        """Do nothing, because this process never leads."""

    async def _confirm_generation(self) -> None:
        """Confirm freshness with the writer, and reopen the file if the store generation has changed.

        A reopened file is trusted only if the writer reports the same generation before and after it was opened.
        """
        writer_generation = await self._request_writer_generation()
        if writer_generation == self.store_generation:
            return
        async with self._reopen_lock:
            while writer_generation != self.store_generation:
                self.store_generation = -1  # because requests in flight may read from both the old and the new file
                self._backend.reopen()
                previous_generation, writer_generation = writer_generation, await self._request_writer_generation()
                if writer_generation == previous_generation:
                    self.store_generation = writer_generation
                    self.poll_changes()
                    for listener in self.on_replaced:
                        listener()

    def poll_changes(self) -> None:
        """Make the changes that the writer has applied visible to this process.

        Call this periodically, because the writer cannot reuse LMDB pages that this process's read transaction pins.
        """
        self._backend.refresh()
        if self._backend.epoch != self._epoch:
            self._epoch = self._backend.epoch
            self._state_machine.reload()
            for listener in self.on_applied:
                listener()

    async def wait_for_change(self, timeout_seconds: float) -> None:
        """Sleep before the caller retries, because only the writing process tracks leadership."""
        await asyncio.sleep(timeout_seconds)

    async def wait_until_applied(self, index: int, timeout_seconds: float) -> bool:
        """Wait up to `timeout_seconds` for an index, and return whether it was applied."""
        deadline = time.monotonic() + timeout_seconds
        while self.applied_index < index and time.monotonic() < deadline:
            await asyncio.sleep(APPLIED_POLL_SECONDS)
            self.poll_changes()
        return self.applied_index >= index

    def propose(self, command: bytes) -> asyncio.Future[int]:  # noqa: ARG002  -- every command is rejected
        """Reject the command."""
        rejection: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        rejection.set_exception(ProposalRejected("this process is read-only"))
        return rejection

    def watch(self, listener: Callable[[LeadershipState], None]) -> None:
        """Report STANDBY once, because the state never changes."""
        listener(LeadershipState.STANDBY)

    async def start(self) -> None:
        """Do nothing."""

    async def close(self) -> None:
        """Do nothing."""


class ReadOnlyStore:
    """The storage and cluster layers of a read-only process; see `ReadOnlyLog`."""

    def __init__(
        self,
        directory: Path,
        request_writer_generation: Callable[[], Awaitable[int]],
        get_single_node_store_generation: Callable[[], int],
        clock: Callable[[], float] = time.time,
    ) -> None:
        """Map the live store in `directory`. Raises StoreCorrupt."""
        self.backend = LMDBBackend(directory, read_only=True)
        self.log = ReadOnlyLog(self.backend, request_writer_generation, get_single_node_store_generation)
        self.barrier = Barrier(self.backend, GroupCommit(self.log), clock)

    @property
    def applied_index(self) -> int:
        """Return the index of the last change seen."""
        return self.log.applied_index

    async def start(self) -> None:
        """Confirm that the mapped file is the current one."""
        await self.log.read_index()

    async def close(self) -> None:
        """Wipe all keys and release the file."""
        self.barrier.seal()
        self.backend.close()
