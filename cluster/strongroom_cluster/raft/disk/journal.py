"""The Raft log as the consensus core sees it: an in-memory list, backed by a journal that is synced afterwards.

Appending never blocks. The driver collects the unwritten entries (`take_unwritten`), writes and syncs them, on a thread
if the disk is slow (`write`), and reports completion (`mark_written`). Until then `durable_index` lags, and those
entries must not be acknowledged. The camel-case methods are the interface that pysyncobj calls.

A `LogEntry` is the tuple (data, index, term). The first byte of its data is the entry's kind.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol, overload

from strongroom_cluster.errors import ClusterError, JournalFull
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.raft.disk.vote_store import VoteStore
from strongroom_cluster.raft.disk.watermark import AckWatermark, LogEnd, MemoryWatermark, WatermarkStorage
from strongroom_cluster.raft.messages import LogEntry
from strongroom_cluster.record import KIND_MEMBERS, KIND_NOOP, KIND_RESTORE

# Entries retained in memory for slightly lagging followers; those further behind get a snapshot. 10,000 is Vault's
# default for `trailing_logs`.
TRAILING_ENTRIES: Final = 10_000
TRAILING_BYTES: Final = 64 << 20


_CORRUPTION_ADVICE: Final = (
    "acknowledged entries are missing, so the node does not start; remove it from its cluster and let it rejoin with an"
    " empty directory"
)


# Placeholder for a vote that this node may have cast but has no record of. No node has this ID.
_UNKNOWN_VOTE: Final = "?"


class LogDiverged(ClusterError):
    """An operation would lose committed entries. The node must stop."""


class JournalStorage(Protocol):
    """The underlying durable log. Its methods never run concurrently, but may run on another thread."""

    @property
    def first_index(self) -> int:
        """Return the index of the oldest entry, or of the next entry if the log is empty."""
        ...

    @property
    def last_index(self) -> int:
        """Return the index of the last entry, or the index before the next entry if the log is empty."""
        ...

    def append(self, index: int, term: int, data: bytes) -> None:
        """Queue an entry for the next sync. If this raises JournalFull, the entries queued earlier are synced."""
        ...

    def truncate_after(self, index: int) -> None:
        """Durably delete all entries after `index`."""
        ...

    def reset(self, index: int) -> None:
        """Delete all entries. The next entry has index `index` + 1."""
        ...

    def sync(self) -> None:
        """Make all appended entries durable. If this raises JournalFull, none of them is in the log."""
        ...

    def replay(self, after: int) -> Iterator[JournalEntry]:
        """Iterate over the entries after index `after`, in order."""
        ...

    def close(self) -> None:
        """Close the files."""
        ...


class JournalWrite(NamedTuple):
    """A batch of ordered journal steps. Each is an entry to append or an index to truncate after."""

    steps: list[LogEntry | int]
    last_index: int


class RaftJournal:
    """One node's Raft log. `base` is the (index, term) of the last entry that the state machine has applied."""

    def __init__(
        self,
        storage: JournalStorage,
        vote_store: VoteStore,
        base: tuple[int, int] = (0, 0),
        *,
        watermark_storage: WatermarkStorage | None = None,
        trailing_entries: int = TRAILING_ENTRIES,
    ) -> None:
        self._storage = storage
        self._trailing_entries = trailing_entries
        self._vote_store = vote_store
        self._term, self._vote = vote_store.load()
        self._entries: list[LogEntry] = []
        self._bytes = 0
        self._configuration_entries: list[tuple[int, bytes]] = []
        # For each snapshot restore entry that is not applied yet, its index and the ID of the staged state it installs.
        self.unapplied_restores: list[tuple[int, bytes]] = []
        self._steps: list[LogEntry | int] = []  # queued appends (an entry) and truncations (an index)
        self._unwritten_steps: list[LogEntry | int] = []  # steps that the last write had no space for
        self._in_flight_last_index = -1
        self.is_full = False  # whether the last write ran out of space
        self.commit_index = base[0]
        self._load(base)
        self.durable_index = self.last_index
        self.ack_watermark = AckWatermark(watermark_storage or MemoryWatermark(), self.end)
        self._assume_vote_cast(max(self.ack_watermark.term, self.last_term))

    def _load(self, base: tuple[int, int]) -> None:
        """Read the trailing entries. Raises LogDiverged if the journal ends before the state machine."""
        index, term = base
        if self._storage.last_index < index:
            raise LogDiverged(
                f"the journal ends at {self._storage.last_index}, but {index} is applied: {_CORRUPTION_ADVICE}"
            )
        first = max(self._storage.first_index, index - self._trailing_entries)
        if first > index + 1:
            raise LogDiverged(f"the journal begins at {first}, but only {index} is applied: {_CORRUPTION_ADVICE}")
        if first == 1 or first == index + 1:
            self._entries.append((bytes([KIND_NOOP]), first - 1, 0 if first == 1 else term))
        for entry in self._storage.replay(first - 1):
            self._add_to_memory((entry.data, entry.index, entry.term))
        applied = [restore_index for restore_index, _ in self.unapplied_restores if restore_index <= index]
        if applied:
            self.evict_before_restore(applied[-1])

    def _assume_vote_cast(self, term: int) -> None:
        """Assume that this node has voted in `term` if it reached that term but the vote file has an older one."""
        if self._term < term:
            self.setCurrentTerm(term, _UNKNOWN_VOTE)

    # Interface for the consensus core

    @property
    def base_index(self) -> int:
        """Return the index of the oldest entry in memory. Only later entries can be replicated."""
        return self._entries[0][1]

    @property
    def last_index(self) -> int:
        """Return the index of the last entry."""
        return self._entries[-1][1]

    @property
    def last_term(self) -> int:
        """Return the term of the last entry."""
        return self._entries[-1][2]

    @property
    def end(self) -> LogEnd:
        """Return the term and index of the last entry."""
        return LogEnd(self.last_term, self.last_index)

    @property
    def is_dirty(self) -> bool:
        """Return whether there are unwritten steps for `take_unwritten`."""
        return bool(self._steps)

    @property
    def is_writing(self) -> bool:
        """Return whether a write has started and `mark_written` has not been called yet."""
        return self._in_flight_last_index >= 0

    def term_at(self, index: int) -> int | None:
        """Return the term of an entry, or None if the entry is not in memory."""
        position = index - self._entries[0][1]
        return self._entries[position][2] if 0 <= position < len(self._entries) else None

    def entry_at(self, index: int) -> LogEntry:
        """Return an entry, which must be in memory."""
        return self._entries[index - self._entries[0][1]]

    def entries_from(self, index: int, bytes_max: int, entries_max: int) -> tuple[LogEntry, ...]:
        """Return the entries from `index` that fit the limits. The first entry may exceed `bytes_max`."""
        position = index - self._entries[0][1]
        entries: list[LogEntry] = []
        size = 0
        for entry in self._entries[position : position + entries_max]:
            size += len(entry[0])
            if entries and size > bytes_max:
                break
            entries.append(entry)
        return tuple(entries)

    @property
    def latest_members(self) -> tuple[int, bytes] | None:
        """Return the index and encoding of the latest configuration, or None if the in-memory log has none."""
        return self._configuration_entries[-1] if self._configuration_entries else None

    @property
    def configuration_index(self) -> int:
        """Return the index of the latest configuration in the log, or 0 if there is none."""
        return self._configuration_entries[-1][0] if self._configuration_entries else 0

    def trim(self, applied_index: int, list_pinned_indexes: Callable[[], list[int]] = list) -> None:
        """Evict old applied entries from memory, but retain the trailing entries for lagging followers.

        The entries after a pinned index are retained whatever their number, until the log reaches its size limit.
        """
        if len(self._entries) < 2 * self._trailing_entries and self._bytes < 2 * TRAILING_BYTES:
            return
        position, size = 0, self._bytes
        pinned_indexes = list_pinned_indexes() if size < 2 * TRAILING_BYTES else []
        end = min([applied_index, *(index for index in pinned_indexes if index >= self.base_index)]) - self.base_index
        while position < end and (len(self._entries) - position > self._trailing_entries or size > TRAILING_BYTES):
            size -= len(self._entries[position][0])
            position += 1
        self.deleteEntriesTo(position)

    def evict_before(self, index: int) -> None:
        """Evict the entries before an applied index. A follower that lacks one of them will need a snapshot."""
        if index > self.base_index:
            self.deleteEntriesTo(index - self.base_index)

    def evict_before_restore(self, index: int) -> None:
        """Evict the entries before an applied restore.

        Those entries belong to the replaced state, so they must not be sent to followers.
        """
        self.unapplied_restores = [pair for pair in self.unapplied_restores if pair[0] > index]
        self.deleteEntriesTo(index - self.base_index)

    def reset_after_snapshot(self, index: int, term: int) -> None:
        """Reset the log to continue after a durable snapshot. No write may be in progress."""
        if self.is_writing:
            raise LogDiverged("the journal cannot be reset during a write")
        self._steps.clear()
        self.is_full = False
        self._storage.reset(index)
        self._entries = [(bytes([KIND_NOOP]), index, term)]
        self.ack_watermark.reset_after_snapshot(self.end)
        self._bytes = 0
        self._configuration_entries.clear()
        self.unapplied_restores.clear()
        self.commit_index = self.durable_index = index

    def discard_unwritten(self) -> None:
        """Discard the entries that are neither durable nor known to be committed."""
        last_retained_index = max(self.durable_index, self.commit_index)
        if self.last_index > last_retained_index >= self.base_index:
            self.deleteEntriesFrom(last_retained_index + 1 - self.base_index)

    # Writing

    def take_unwritten(self) -> JournalWrite:
        """Return the unwritten steps. Call `mark_written` before calling this again."""
        steps, self._steps = self._steps, []
        self._in_flight_last_index = self.last_index
        return JournalWrite(steps, self.last_index)

    def write(self, batch: JournalWrite) -> None:
        """Write and sync the steps for which there is space. May run on another thread.

        The journal must not be used after an OSError.
        """
        storage, steps = self._storage, batch.steps
        durable_count = 0  # number of durable steps
        try:
            for position, step in enumerate(steps):
                if isinstance(step, int):
                    storage.sync()
                    durable_count = position
                    self.ack_watermark.truncate_after(step)
                    storage.truncate_after(step)
                    durable_count = position + 1
                else:
                    storage.append(step[1], step[2], step[0])
            storage.sync()
            durable_count = len(steps)
        except JournalFull:
            while not isinstance(step := steps[durable_count], int) and step[1] <= storage.last_index:
                durable_count += 1
            self._unwritten_steps = steps[durable_count:]
        last_entry = next((step for step in reversed(steps[:durable_count]) if not isinstance(step, int)), None)
        if last_entry is not None:
            self.ack_watermark.advance(LogEnd(last_entry[2], last_entry[1]))

    def mark_written(self) -> None:
        """Mark the written entries as durable, except those truncated in the meantime or left unwritten by a full disk.

        Unwritten steps are requeued ahead of all later ones.
        """
        unwritten_steps, self._unwritten_steps = self._unwritten_steps, []
        self.is_full = bool(unwritten_steps)
        written_index = self._in_flight_last_index
        if unwritten_steps:
            written_index = min(
                written_index, *(step if isinstance(step, int) else step[1] - 1 for step in unwritten_steps)
            )
            later_steps, self._steps = self._steps, unwritten_steps
            for step in later_steps:
                self._queue_step(step)
        self.durable_index = max(self.durable_index, written_index)
        self._in_flight_last_index = -1
        if self.ack_watermark.has_missing_entries:
            self.ack_watermark.clear_missing_if_recovered(self._durable_end)

    def resolve_unknown_watermark(self, committed: LogEnd) -> None:
        """Pass a leader's commit index to `AckWatermark.resolve_unknown_index`."""
        self.ack_watermark.resolve_unknown_index(max(committed, self.end))
        self.ack_watermark.clear_missing_if_recovered(self._durable_end)

    @property
    def _durable_end(self) -> LogEnd:
        return LogEnd(self.entry_at(self.durable_index)[2], self.durable_index)

    def _queue_step(self, step: LogEntry | int) -> None:
        """Queue a step. A truncation also drops the queued entries that it would delete."""
        if isinstance(step, int):
            while self._steps and not isinstance(last := self._steps[-1], int) and last[1] > step:
                self._steps.pop()
        self._steps.append(step)

    def _add_to_memory(self, entry: LogEntry) -> None:
        self._entries.append(entry)
        self._bytes += len(entry[0])
        if entry[0][0] == KIND_MEMBERS:
            self._configuration_entries.append((entry[1], entry[0][1:]))
        elif entry[0][0] == KIND_RESTORE:
            self.unapplied_restores.append((entry[1], entry[0][1:]))

    # Interface for pysyncobj

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append an entry."""
        if idx != self.last_index + 1:
            raise LogDiverged(f"entry {idx} does not follow {self.last_index}")
        entry = (command, idx, term)
        self._add_to_memory(entry)
        self._queue_step(entry)

    def deleteEntriesFrom(self, entryFrom: int) -> None:  # noqa: N802, N803  -- pysyncobj's name
        """Truncate the log at a list position. Raises LogDiverged if that would delete a committed entry."""
        index = self._entries[entryFrom][1]
        if index <= self.commit_index or entryFrom == 0:
            raise LogDiverged(f"a leader tried to overwrite entry {index}; the commit index is {self.commit_index}")
        self._bytes -= sum(len(entry[0]) for entry in self._entries[entryFrom:])
        del self._entries[entryFrom:]
        while self._configuration_entries and self._configuration_entries[-1][0] >= index:
            self._configuration_entries.pop()
        while self.unapplied_restores and self.unapplied_restores[-1][0] >= index:
            self.unapplied_restores.pop()
        self.durable_index = min(self.durable_index, index - 1)
        self._in_flight_last_index = (
            min(self._in_flight_last_index, index - 1) if self._in_flight_last_index >= 0 else -1
        )
        self._queue_step(index - 1)

    def deleteEntriesTo(self, entryTo: int) -> None:  # noqa: N802, N803  -- pysyncobj's name
        """Evict the oldest entries from memory. The checkpointer compacts the files."""
        self._bytes -= sum(len(entry[0]) for entry in self._entries[:entryTo])
        del self._entries[:entryTo]
        retained = [pair for pair in self._configuration_entries if pair[0] <= self.commit_index][-1:]
        self._configuration_entries = retained + [
            pair for pair in self._configuration_entries if pair[0] > self.commit_index
        ]

    def clear(self) -> None:
        """Raise LogDiverged: only a snapshot may replace the log, through `reset_after_snapshot`."""
        raise LogDiverged("pysyncobj tried to clear the log")

    @overload
    def __getitem__(self, item: int) -> LogEntry: ...

    @overload
    def __getitem__(self, item: slice) -> list[LogEntry]: ...

    def __getitem__(self, item: int | slice) -> LogEntry | list[LogEntry]:
        """Return entries by their position in memory."""
        return self._entries[item]

    def __len__(self) -> int:
        """Return the number of entries in memory."""
        return len(self._entries)

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:  # noqa: N802, N803  -- pysyncobj's name
        """Record the commit index, so that `deleteEntriesFrom` can reject the truncation of committed entries.

        Raft does not require the commit index to be durable.
        """
        self.commit_index = max(self.commit_index, raftCommitIndex)

    def getRaftCommitIndex(self) -> int:  # noqa: N802  -- pysyncobj's name
        """Return the commit index. It starts at the applied index and advances as the leader reports more."""
        return self.commit_index

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:  # noqa: N802, N803  -- pysyncobj's name
        """Persist the term and vote before any message that depends on them is sent. Raises JournalFull."""
        if (term, votedForNodeId) != (self._term, self._vote):
            self._vote_store.save(term, votedForNodeId)
            self.ack_watermark.save_term(term)
            self._term, self._vote = term, votedForNodeId

    def getCurrentTerm(self) -> int:  # noqa: N802  -- pysyncobj's name
        """Return the latest term that this node has seen."""
        return self._term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802  -- pysyncobj's name
        """Return the candidate that this node voted for in the current term."""
        return self._vote

    def onOneSecondTimer(self) -> None:  # noqa: N802  -- pysyncobj's name
        """Do nothing: this journal has no periodic work."""

    def _destroy(self) -> None:
        self.close()

    def close(self) -> None:
        """Close the files. Idempotent."""
        self._storage.close()
        self.ack_watermark.close()
