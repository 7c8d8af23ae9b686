"""Raft snapshots of an in-memory store, the model for those of a durable one."""

from collections.abc import Callable

from strongroom_cluster.fsm import StateMachine
from strongroom_cluster.snapshots.stream import (
    SNAPSHOT_WINDOW_BYTES,
    SnapshotInvalid,
    SnapshotParser,
    SnapshotStreamReader,
)
from strongroom_storage.backends.inmem import InmemBackend


class MemorySnapshots:
    """Snapshots of an in-memory store."""

    def __init__(self, backend: InmemBackend, machine: StateMachine) -> None:
        self._backend = backend
        self._machine = machine

    def open_reader(self) -> SnapshotStreamReader:
        """Open a reader on the current state."""
        machine = self._machine
        return SnapshotStreamReader(
            self._backend.open_read_view(), machine.applied_index, machine.applied_term, SNAPSHOT_WINDOW_BYTES
        )

    def open_writer(self, index: int, term: int, installed: Callable[[], None]) -> "MemoryWriter":
        """Open a writer for an incoming snapshot."""
        return MemoryWriter(self._backend, index, term, installed)


class MemoryWriter:
    """An incoming snapshot that is held in memory."""

    def __init__(self, backend: InmemBackend, index: int, term: int, installed: Callable[[], None]) -> None:
        self.index, self.offset, self.stored_bytes = index, 0, 0
        self._term = term
        self._backend = backend
        self._installed = installed
        self._parser = SnapshotParser()
        self._records: list[tuple[bytes, bytes]] = []
        self.failure: BaseException | None = None

    def write(self, data: bytes, stored: Callable[[], None]) -> None:
        """Parse the next chunk and call `stored`."""
        self.offset = self.stored_bytes = self.offset + len(data)
        try:
            self._records += self._parser.feed(data)
        except SnapshotInvalid as error:
            self.failure = error
        stored()

    def finish(self, done: Callable[[BaseException | None], None]) -> None:
        """Verify the hash, then call `done`."""
        is_right = self._parser.is_complete and (self._parser.index, self._parser.term) == (self.index, self._term)
        done(self.failure or (None if is_right else SnapshotInvalid("the snapshot is truncated")))

    def install(self) -> None:
        """Replace the store's content with the snapshot."""
        moment = self._backend.open_read_view()
        self._backend.apply([*((key, None) for key, _ in moment.items()), *self._records])
        self._installed()

    def delete_replaced_files(self) -> None:
        """Do nothing: there are no files to delete."""

    def close(self) -> None:
        """Discard the snapshot."""
        self._records = []
