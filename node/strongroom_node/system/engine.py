"""The engine mounted at `sys/`, which is passed to the handlers of its paths."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from strongroom_node.core.services import NodeServices
from strongroom_node.namespaces.ledger import ByteLimitExceeded
from strongroom_node.namespaces.pipeline import RoomMaker
from strongroom_node.namespaces.tree import NamespaceRuntime
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import RootNamespaceOnly
from strongroom_node.sdk.internal.caching_engine import CachingEngine
from strongroom_node.sdk.request import Request
from strongroom_node.sync.client import ClientCache
from strongroom_node.system.openapi.cache import DocumentCache
from strongroom_node.system.scans import ScanScheduler
from strongroom_storage.errors import NotActive

if TYPE_CHECKING:
    from strongroom_node.runtime.core import Core


class SharedSystemState:
    """The state that the `sys/` engines of all namespaces share, so that its limits apply per process."""

    def __init__(self, node: NodeServices) -> None:
        self.scan_scheduler = ScanScheduler()
        self.openapi_cache = DocumentCache(node.document_budget)


class SystemEngine(CachingEngine):
    """The system backend, which is the only engine with access to all components of its namespace.

    In the root namespace, it also has access to the node's core.
    """

    def __init__(
        self,
        context: MountContext,
        runtime: NamespaceRuntime,
        core: Core | None,
        shared: SharedSystemState,
        create_reclaimer: Callable[[SystemEngine], RoomMaker],
    ) -> None:
        """Set up the engine. `core` is None in a worker process, and in every namespace but root."""
        super().__init__(context)
        self.components, self.mount_manager, self.logins = runtime.components, runtime.mount_manager, runtime.logins
        self.descendants = runtime.descendants
        self.pipeline = runtime.pipeline
        self._core = core
        self.scans = shared.scan_scheduler
        self.openapi_cache = shared.openapi_cache
        self.sync_clients = ClientCache()
        # Only the root namespace needs one. In a tenant, this reference cycle would outlast the namespace's eviction.
        self._reclaimer = None if core is None else create_reclaimer(self)

    async def make_room(self, request: Request, error: ByteLimitExceeded) -> None:
        """Erase superseded entries of a descendant's trash, so that its write fits. Raises TooManyRequests."""
        if self._reclaimer is None:
            raise error
        await self._reclaimer.make_room(request, error)

    def sweep_caches(self) -> None:
        """Evict the lookup table of a scan that its client has abandoned. The root namespace does it for all."""
        if self.components.namespace.is_root:
            self.scans.sweep()

    async def close(self) -> None:
        """Close the connections to sync destinations."""
        await self.sync_clients.close()

    @property
    def core(self) -> Core:
        """Return the node's core. Raises NotActive in a worker, so that the core process handles the request."""
        if not self.components.namespace.is_root:
            raise RootNamespaceOnly
        if self._core is None:
            raise NotActive("the core process handles this path")
        return self._core
