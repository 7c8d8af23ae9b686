"""The Raft state machine: applies the four kinds of log entries to the store."""

from collections.abc import Callable
from typing import Final, Protocol

from strongroom_cluster.errors import CommandInvalid
from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.membership import MEMBERS_KEY, decode_members
from strongroom_cluster.raft.context import SnapshotWriter, StagedSnapshots
from strongroom_cluster.raft.progress import SnapshotReader
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS, KIND_NOOP, KIND_RESTORE


class SnapshotStore(Protocol):
    """Creates and receives snapshots of the store."""

    def open_reader(self) -> SnapshotReader:
        """Open a reader on the current state."""
        ...

    def open_writer(self, index: int, term: int, on_installed: Callable[[], None]) -> SnapshotWriter:
        """Open a writer for an incoming snapshot. `on_installed` is called once the snapshot has replaced the store."""
        ...


class StagedSnapshotInstaller(StagedSnapshots, Protocol):
    """Restored snapshots that are staged next to the store, until a log entry installs one in place of the store."""

    def install(self, stage: bytes, index: int, term: int) -> None:
        """Replace the store with the staged state whose ID is `stage`, to apply the restore entry at `index`."""
        ...


class RaftStateMachine:
    """Applies commands and configurations to the store, and provides its snapshots.

    The `on_replaced` callbacks run after a restore or a leader's snapshot has replaced the entire store.
    `store_generation` counts these replacements. Data read before a replacement must not be written after it, or sent
    together with data read after it.
    `is_restored` is true if the last replacement was a restore. `stages` holds the snapshots staged for a restore.
    """

    def __init__(self, machine: StateMachine, snapshots: SnapshotStore, stages: StagedSnapshotInstaller) -> None:
        self.machine: Final = machine
        self.stages: StagedSnapshots = stages
        self.store_generation = 0
        self.is_restored = False
        self.on_replaced: list[Callable[[], None]] = []
        self._stages = stages
        self._snapshots = snapshots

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
        return self._snapshots.open_writer(index, term, lambda: self._on_installed(is_restored=False))

    def on_repaired(self) -> None:
        """Announce that a repair has replaced the store with a copy at the same index."""
        self._on_installed(is_restored=False)

    def _restore(self, index: int, term: int, stage_id: bytes) -> None:
        if index != self.machine.applied_index + 1:
            raise ValueError(f"entry {index} does not follow {self.machine.applied_index}")
        if not self._stages.has(stage_id):
            raise CommandInvalid(f"entry {index} restores a snapshot that is not staged here")
        self._stages.install(stage_id, index, term)
        self._on_installed(is_restored=True)

    def _on_installed(self, *, is_restored: bool) -> None:
        self.is_restored = is_restored
        self.machine.reload()
        self.store_generation += 1
        for listener in self.on_replaced:
            listener()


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
