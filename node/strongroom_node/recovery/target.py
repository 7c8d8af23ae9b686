"""The target of a takeover (an offline migration from Vault), and the components that write to it.

The target is a temporary store behind Strongroom's barrier. It has no Raft log.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, NoReturn

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.fsm import list_generation_classes
from strongroom_node.audit.manager import AuditManager
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.services import NodeServices
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.recovery.scratch import BufferedStore
from strongroom_node.runtime.host import HostServices
from strongroom_storage.backend import Change
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import GENERATION_PREFIX, INDEX
from strongroom_storage.errors import NotActive
from strongroom_storage.log import Operation
from strongroom_storage.record_cache import RecordCache
from strongroom_storage.write_future import WriteFuture

_CACHE_BYTES_MAX: Final = 8 << 20
"""Size of the record cache: enough for mounts, roles and settings. A larger one would fill with tokens read once."""


class _ImmediateLog:
    """A write log that applies each transaction at once, as the state machine would."""

    is_active = True

    def __init__(self, store: BufferedStore, index: int) -> None:
        self._store = store
        self.index = index
        self.last_record_count = 0

    def admit(self) -> None:
        """Admit every transaction."""

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        self.index += 1
        self.last_record_count = len(operations)
        packed_index = INDEX.pack(self.index)
        changes: list[Change] = [(key, None if body is None else packed_index + body) for key, body in operations]
        # Advance the generation (cache version) of each class of records that is written, such as mounts or policies.
        changes += [
            (GENERATION_PREFIX + name, packed_index) for name in list_generation_classes(key for key, _ in operations)
        ]
        self._store.apply(changes)
        applied = WriteFuture()
        applied.resolve(self.index)
        return applied


async def _reject_external_change(*_arguments: object) -> NoReturn:
    raise NotActive("a takeover changes no external system")


class TargetStore:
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
        self._log = _ImmediateLog(store, index)
        self.barrier = barrier = Barrier(store, self._log, now, lambda required: required <= storage_format)
        barrier.record_cache = RecordCache(_CACHE_BYTES_MAX)
        host = HostServices()
        audit = AuditManager(
            barrier,
            directory=None,
            headers=dict,
            send_links=_reject_external_change,
            now=now,
            restrictions=host.audit_restrictions,
        ).broker
        self._services = NodeServices(
            barrier, config, ClusterSettings(barrier), audit, host.metrics, host.buckets, _reject_external_change, now
        )
        self.namespaces = NamespaceTree(self._services)  # also records each write in the namespace usage ledger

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

    def close(self) -> None:
        """Stop the thread pools and wipe the keys."""
        self._services.close()
        self.barrier.seal()
