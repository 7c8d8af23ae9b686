"""The Raft state machine: applies the four kinds of log entries to the store."""

from typing import Final, Protocol

from strongroom_cluster.errors import CommandInvalid
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.membership import MEMBERS_KEY, decode_members
from strongroom_cluster.raft.context import SnapshotWriter, StagedSnapshots
from strongroom_cluster.raft.progress import SnapshotReader
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS, KIND_NOOP, KIND_RESTORE
from strongroom_cluster.snapshots.live_store import LiveStore


class SnapshotStore(Protocol):
    """Creates and receives snapshots of the store."""

    def open_reader(self) -> SnapshotReader:
        """Open a reader on the current state."""
        ...

    def open_writer(self, index: int, term: int) -> SnapshotWriter:
        """Open a writer for an incoming snapshot."""
        ...


class StagedSnapshotInstaller(StagedSnapshots, Protocol):
    """Restored snapshots that are staged next to the store, until a log entry installs one in place of the store."""

    def install(self, stage: bytes, index: int, term: int) -> None:
        """Replace the store with the staged state whose ID is `stage`, to apply the restore entry at `index`."""
        ...


class RaftStateMachine:
    """Applies commands and configurations to the store, and provides its snapshots.

    `stages` holds the snapshots staged for a restore.
    """

    def __init__(self, live_store: LiveStore, snapshots: SnapshotStore, stages: StagedSnapshotInstaller) -> None:
        self.live_store: Final = live_store
        self.machine: Final = live_store.machine
        self.stages: StagedSnapshots = stages
        self._stages = stages
        self._snapshots = snapshots

    @property
    def store_generation(self) -> int:
        """Return how many times the entire store was replaced."""
        return self.live_store.generation

    @property
    def is_restored(self) -> bool:
        """Return whether the last replacement of the store was a restore."""
        return self.live_store.is_restored

    @property
    def applied_index(self) -> int:
        """Return the index of the last applied entry."""
        return self.machine.applied_index

    @property
    def applied_term(self) -> int:
        """Return the term of the last applied entry."""
        return self.machine.applied_term

    def members(self) -> bytes | None:
        """Return the latest applied configuration."""
        return self.machine.backend.get(MEMBERS_KEY)

    def apply(self, index: int, term: int, kind: int, payload: bytes) -> None:
        """Apply an entry. Raises CommandInvalid without changing anything."""
        if kind == KIND_RESTORE:
            self._restore(index, term, payload)
        else:
            apply_in_place(self.machine, index, term, kind, payload)

    def open_snapshot(self) -> SnapshotReader:
        """Open a snapshot of the current state that can be read while the store changes."""
        return self._snapshots.open_reader()

    def begin_snapshot(self, index: int, term: int) -> SnapshotWriter:
        """Prepare to receive the snapshot at `index`."""
        return self._snapshots.open_writer(index, term)

    def _restore(self, index: int, term: int, stage_id: bytes) -> None:
        if index != self.machine.applied_index + 1:
            raise ValueError(f"entry {index} does not follow {self.machine.applied_index}")
        if not self._stages.has(stage_id):
            raise CommandInvalid(f"entry {index} restores a snapshot that is not staged here")
        self._stages.install(stage_id, index, term)


def apply_in_place(machine: StateMachine, index: int, term: int, kind: int, payload: bytes) -> None:
    """Apply any entry but a restore, which replaces the store. Raises CommandInvalid without changing anything."""
    if kind == KIND_COMMAND:
        machine.apply(index, term, payload)
    elif kind == KIND_MEMBERS:
        decode_members(payload)
        machine.advance(index, term, [(MEMBERS_KEY, payload)])
    elif kind == KIND_NOOP:
        machine.apply_noop(index, term)
    else:
        raise CommandInvalid(f"entry {index} has the unsupported type {kind}")
