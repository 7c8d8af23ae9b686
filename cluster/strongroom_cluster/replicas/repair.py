"""Replace a corrupt store with a verified copy, while the node continues to apply the log.

The copy is that of an earlier index, at which a majority agreed on a digest. The changes since then are buffered and
applied to it. The journal, the vote and the applied index stay as they are, so consensus does not notice a repair.
"""

import asyncio
import shutil
from collections import deque
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from functools import partial
from typing import Final

import structlog

from strongroom_cluster.disks.reserve import compute_reserved_disk_bytes
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.integrity.evidence import delete_if_space_is_short, keep_replaced_store
from strongroom_cluster.replicas.decision import UNREADABLE
from strongroom_cluster.replicas.messages import CheckFailed, ChunkQuery, SendMessage
from strongroom_cluster.replicas.replica import CopySource, Replica
from strongroom_cluster.replicas.scan import ReplicaScan
from strongroom_cluster.snapshots.draft import StoreDraft, open_draft, require_space
from strongroom_storage.backend import Change
from strongroom_storage.barrier.unreadable import format_key
from strongroom_storage.entry import is_bootstrap_key
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.io_thread import IOThread

_log = structlog.get_logger("strongroom.replicas")

COPY_DIRECTORY: Final = "repair"

BUFFER_BYTES_MAX: Final = 128 << 20
"""The limit of the buffered changes: about two minutes of a thousand small writes a second."""

_CHANGE_OVERHEAD_BYTES: Final = 128
_ENTRIES_PER_STEP: Final = 128  # twice what Raft applies in one iteration, so that the copy catches up


class ChangeBuffer:
    """The changes of the entries that a node has applied after `index`, until `close`. Only one may be open."""

    def __init__(self, machine: StateMachine) -> None:
        self.index = machine.applied_index
        self._machine = machine
        self._entries: deque[Sequence[Change]] = deque()
        self._size_bytes = 0
        self._failure = ""
        machine.on_changes = self._append

    def _append(self, changes: Sequence[Change]) -> None:
        self._entries.append(changes)
        self._size_bytes += sum(_CHANGE_OVERHEAD_BYTES + len(key) + len(record or b"") for key, record in changes)
        if self._size_bytes > BUFFER_BYTES_MAX:
            self.close("too much was written during the repair")

    async def apply_to(self, draft: StoreDraft) -> None:
        """Bring a draft from `index` to the applied index. Raises CheckFailed if the buffer is closed."""
        while self._entries:
            for _ in range(min(len(self._entries), _ENTRIES_PER_STEP)):
                draft.put(self._entries.popleft())
            if self._entries:
                await asyncio.sleep(0)
        if self._failure:
            raise CheckFailed(self._failure)

    def close(self, reason: str = "the repair was interrupted") -> None:
        """Discard the changes. Idempotent."""
        if not self._failure:
            self._failure = reason
            self._entries.clear()
            self._machine.on_changes = None


async def load_from_peer(send: SendMessage, peer: str, draft: StoreDraft, index: int) -> None:
    """Download the active node's state at a check's index; see `CopySource`."""
    with closing(IOThread("repair")) as thread:
        while not draft.parser.is_complete:
            chunk = (await send(peer, ChunkQuery(index))).chunk
            if not chunk:
                raise CheckFailed("the copy is truncated")
            await thread.run(draft.feed, chunk)


class ReplicaRepairer:
    """Builds copies beside the live store, one at a time. Its methods raise like a `CopySource`."""

    def __init__(self, replica: Replica) -> None:
        self.repair_count = 0
        self._replica = replica
        self._directory_lock = asyncio.Lock()
        shutil.rmtree(replica.directory / COPY_DIRECTORY, ignore_errors=True)  # left by a crash

    async def hash_copy(self, source: CopySource, index: int) -> bytes:
        """Return the digest of a source's state at an index."""
        async with self._open_copy(source, index) as (_, digest):
            return digest

    async def repair(self, source: CopySource, changes: ChangeBuffer, agreed_digest: bytes | None) -> None:
        """Replace the live store and release the quarantine. Only the database is trusted without `agreed_digest`."""
        replica = self._replica
        async with self._open_copy(source, changes.index) as (draft, digest):
            if agreed_digest not in {None, digest}:
                raise CheckFailed("the copy differs from the majority's state")
            if replica.log.leader == replica.node_id:  # a database's only node has served until now
                replica.quarantine.enter("the local copy differs from the database")
                await replica.log.transfer_leadership()
            await changes.apply_to(draft)
            draft.store.close()
            old_file = replica.live_store.replace(draft.file)  # unsynced, like every live store
            delete_if_space_is_short(old_file)
            replica.quarantine.release()  # starts a checkpoint
            self.repair_count += 1
            await keep_replaced_store(replica.directory, old_file)
            _log.warning("store repaired", index=changes.index)

    @asynccontextmanager
    async def _open_copy(self, source: CopySource, index: int) -> AsyncIterator[tuple[StoreDraft, bytes]]:
        """Build and hash a copy. It leaves the space that the node needs to apply the log meanwhile."""
        replica = self._replica
        async with self._directory_lock:
            reserve_bytes = compute_reserved_disk_bytes(shutil.disk_usage(replica.directory).total)
            require_space(replica.directory, replica.backend.used_bytes(), reserve_bytes)
            async with open_draft(replica.directory / COPY_DIRECTORY, reserve_bytes=reserve_bytes) as draft:
                await source(draft, index)
                with closing(draft.store.open_read_view()) as view:
                    digest = await ReplicaScan(view, partial(_require_no_loss, replica)).compute_digest()
                if digest == UNREADABLE or StateMachine(draft.store).applied_index != index:
                    raise CheckFailed("the copy is corrupt, or is not that of the check")
                yield draft, digest


def _require_no_loss(replica: Replica, key: bytes, record: bytes) -> None:
    """Reject a copy that brings an undecryptable record: corruption may have spread to a majority through snapshots."""
    with suppress(StoreCorrupt):
        if replica.backend.get(key) == record:
            return
    if not is_bootstrap_key(key) and replica.barrier.unreadable.is_corrupt(key, record):
        raise CheckFailed(f"the copy has the corrupt record {format_key(key)}; this node may have the only good one")
