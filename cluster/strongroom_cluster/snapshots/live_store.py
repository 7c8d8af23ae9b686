"""The store that serves requests, and the one way to replace it while the node runs."""

from collections.abc import Callable
from pathlib import Path

from strongroom_cluster.fsm import StateMachine
from strongroom_storage.backends.lmdb import LMDBBackend


class LiveStore:
    """Replaces a node's store with a draft: a restored snapshot, the leader's or the database's, or a repaired copy."""

    def __init__(self, backend: LMDBBackend, machine: StateMachine) -> None:
        self.backend = backend
        self.machine = machine
        self.generation = 0
        """Counts replacements. Data read before one must not be written after it, or sent with data read after it."""
        self.is_restored = False
        """Whether the last replacement was an operator's restore."""
        self.on_replaced: list[Callable[[], None]] = []
        """The listeners that are called after each replacement, before any other task runs.

        The store's own come first, and may end its quarantine.
        """

    def replace(self, file: Path, *, is_restored: bool = False) -> Path:
        """Move a closed store's file into place, and call the listeners.

        Returns the path of the previous file, which may not exist. Deleting it is slow, and left to the caller.
        """
        old_file = self.backend.replace_with(file)
        self.machine.reload()
        self.generation += 1
        self.is_restored = is_restored
        for listener in self.on_replaced:
            listener()
        return old_file
