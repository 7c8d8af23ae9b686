"""The components of all namespaces on a store that no cluster serves yet, such as that of a recovery or a restore.

The store has no log: each transaction is applied at once. No background task runs, and no external system is changed.
"""

from collections.abc import Callable, Sequence
from typing import Final, NoReturn

from strongroom_cluster.fsm import list_generation_classes
from strongroom_node.audit.manager import AuditManager
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.services import NodeServices
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.lease_index.time_slices import TimeSliceRateLimiter
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.runtime.host import HostServices
from strongroom_storage.backend import Backend, Change
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import GENERATION_PREFIX, INDEX
from strongroom_storage.errors import NotActive
from strongroom_storage.log import Operation
from strongroom_storage.record_cache import RecordCache
from strongroom_storage.write_future import WriteFuture

_CACHE_BYTES_MAX: Final = 8 << 20
"""Size of the record cache: enough for mounts, roles and settings. A larger one would fill with tokens read once."""


class ImmediateLog:
    """A write log that applies each transaction at once, as the state machine would. `index` is the latest one's."""

    is_active = True

    def __init__(self, store: Backend, index: int) -> None:
        self.store = store
        self.index = index
        self.last_record_count = 0

    def admit(self) -> None:
        """Admit every transaction."""

    def submit(self, operations: Sequence[Operation]) -> WriteFuture:
        """Apply one transaction."""
        self.index += 1
        self.last_record_count = len(operations)
        packed_index = INDEX.pack(self.index)
        changes: list[Change] = [(key, None if body is None else packed_index + body) for key, body in operations]
        # Advance the generation (cache version) of each class of records that is written, such as mounts or policies.
        changes += [
            (GENERATION_PREFIX + name, packed_index) for name in list_generation_classes(key for key, _ in operations)
        ]
        self.store.apply(changes)
        applied = WriteFuture()
        applied.resolve(self.index)
        return applied


async def _reject_external_change(*_arguments: object) -> NoReturn:
    raise NotActive("a state that is being built changes no external system")


class DetachedState:
    """A sealed barrier and the namespaces on the store of `log`."""

    def __init__(
        self, log: ImmediateLog, config: CoreConfig, now: Callable[[], float], is_format_readable: Callable[[int], bool]
    ) -> None:
        self.barrier = barrier = Barrier(log.store, log, now, is_format_readable)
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
            barrier,
            config,
            ClusterSettings(barrier),
            audit,
            host.metrics,
            host.buckets,
            _reject_external_change,
            now,
            lease_rate_limiter=TimeSliceRateLimiter(interval_seconds=0.0),  # an operator waits for the whole job
        )
        self.namespaces = NamespaceTree(self._services)  # also records each write in the namespace usage ledger

    def close(self) -> None:
        """Stop the thread pools and wipe the keys."""
        self._services.close()
        self.barrier.seal()
