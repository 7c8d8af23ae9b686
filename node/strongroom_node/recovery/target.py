"""The target of a takeover (an offline migration from Vault), and the components that write to it.

The target is a temporary store behind Strongroom's barrier. It has no Raft log.
"""

import asyncio
from collections.abc import Callable

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.core.config import CoreConfig
from strongroom_node.recovery.scratch import BufferedStore
from strongroom_node.runtime.detached_state import DetachedState, ImmediateLog


class TargetStore(DetachedState):
    """The new cluster's state. No background task runs on it, and each transaction is applied immediately."""

    def __init__(
        self,
        store: BufferedStore,
        config: CoreConfig,
        now: Callable[[], float],
        runner: asyncio.Runner,
        index: int = 0,
        storage_format: int = LATEST_FORMAT,
    ) -> None:
        """Open a store whose records have no index above `index`."""
        self.store = store
        self.runner = runner
        self._log = ImmediateLog(store, index)
        super().__init__(self._log, config, now, lambda required: required <= storage_format)

    @property
    def index(self) -> int:
        """Return the index of the last transaction."""
        return self._log.index

    def get_last_write(self) -> tuple[int, int]:
        """Return the index of the last transaction, and the number of records that it wrote or deleted."""
        return self._log.index, self._log.last_record_count

    def finish(self) -> None:
        """Store the key's encryption count, and write everything to the store's file."""
        self.runner.run(self.barrier.keyring.maintain())
        self.store.flush()
