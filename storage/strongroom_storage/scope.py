"""Scopes: the part of the store that the components of one namespace read and write."""

from typing import TYPE_CHECKING, Final, Protocol

from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_storage.barrier.barrier import Barrier
    from strongroom_storage.transaction import Transaction

CHANGE_MARKER_PREFIX: Final = "changed/"
"""The prefix of change markers: empty records whose write index serves as a change counter of a `PrefixScope`."""

_INDEX_BITS: Final = 64


class EpochSource(Protocol):
    """The part of a backend that a scope exposes."""

    @property
    def epoch(self) -> int:
        """Return a number that changes whenever the store may have changed."""
        ...


class Scope(Protocol):
    """Views and generations (change counters) of a part of the store. The barrier is the scope of the whole store."""

    @property
    def backend(self) -> EpochSource:
        """Return the source of the store's epoch."""
        ...

    def view(self, prefix: str) -> StorageView:
        """Return a view of the scope's keys under a prefix, which must end with a slash."""
        ...

    def generation(self, name: str) -> int:
        """Return a number that changes with every write to one class of records, such as `mounts`."""
        ...


class PrefixScope:
    """The scope of the keys under one prefix.

    The state machine maintains generations (change counters) only for top-level paths, not for those under a prefix.
    This scope therefore uses the index at which the empty record `changed/<class>` was last written. A transaction that
    changes a record of that class must call `mark_changed`.
    """

    __slots__ = ("_barrier", "_generations", "_prefix", "backend")

    def __init__(self, barrier: Barrier, prefix: str) -> None:
        self.backend: EpochSource = barrier.backend
        self._barrier = barrier
        self._prefix = prefix
        self._generations: dict[str, tuple[int, int]] = {}

    def view(self, prefix: str) -> StorageView:
        """Return a view of the scope's keys under a prefix, which must end with a slash."""
        return StorageView(self._barrier, self._prefix + prefix)

    def generation(self, name: str) -> int:
        """Return the generation of a class of records; 0 if it has never changed. Raises BarrierSealed."""
        epoch = self.backend.epoch
        cached = self._generations.get(name)
        if cached is not None and cached[0] == epoch:
            return cached[1]
        generation = self._barrier.root_view.get_modify_index(self._prefix + CHANGE_MARKER_PREFIX + name)
        if generation:  # after a snapshot restore, the generation must change even if the marker's index does not
            generation += self._barrier.keys.store_replacement_count << _INDEX_BITS
        self._generations[name] = (epoch, generation)
        return generation

    def mark_changed(self, tx: Transaction, name: str) -> None:
        """Start a new generation of a class of records when the transaction is applied."""
        tx.for_view(self.view(CHANGE_MARKER_PREFIX)).put(name, b"")
