"""An LRU cache of open namespaces. The root namespace is always open; the others are opened on first use."""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from strongroom_node.core.components import build_components
from strongroom_node.core.logins import LoginProcessor
from strongroom_node.core.mount_manager import MountManager
from strongroom_node.core.mounts.periodic import PeriodicRunner
from strongroom_node.core.pipeline import Pipeline
from strongroom_node.core.services import NodeServices
from strongroom_node.namespaces.dependencies import TreeDependencies
from strongroom_node.namespaces.ledger import Ledger
from strongroom_node.namespaces.pipeline import TenantAdmission, TenantPipeline
from strongroom_node.namespaces.router import NamespaceRouter
from strongroom_node.namespaces.scheduler import NamespaceScheduler
from strongroom_node.namespaces.store import ROOT_LINEAGE, NamespaceLineage, NamespaceStore, build_not_found_error
from strongroom_node.namespaces.trash import NamespaceTrash
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.errors import Sealed
from strongroom_node.sdk.namespace import ROOT_ID

OPEN_NAMESPACES_MAX: Final = 1024
"""Idle namespaces beyond this number are closed. An open one holds about 50 KiB, and opening takes under 1 ms."""


class NamespaceRuntime:
    """One open namespace: its components, pipeline and mount manager. It stays open while it is in use."""

    def __init__(self, tree: NamespaceTree, lineage: NamespaceLineage) -> None:
        node = tree.node
        deps = TreeDependencies(tree, lineage)
        self.descendants = deps.descendants
        self.components = components = build_components(node, deps)
        self.mount_manager = MountManager(components, node.remount_statuses)
        self.logins = LoginProcessor(components)
        self.periodic = PeriodicRunner(
            components.mounts, components.router.get_route, is_on_hold=components.takeover_hold.is_mount_on_hold
        )
        self.admission = None if components.namespace.is_root else TenantAdmission(node, lineage)
        self.pipeline = (
            Pipeline(node, components, self.logins, tree.router)
            if self.admission is None
            else TenantPipeline(node, components, self.logins, tree.router, self.admission, tree.root.components.router)
        )
        self.reference_count = 0
        self._is_evicted = False

    def release(self) -> None:
        """Decrement the reference count. An evicted namespace is closed when the count reaches 0."""
        self.reference_count -= 1
        if self._is_evicted:
            self.evict()

    def evict(self) -> None:
        """Close the engines now, and the router and plugins once the namespace is unused. The stores remain usable."""
        self._is_evicted = True
        if self.reference_count:
            self.components.router.close_engines()
        else:
            self.components.router.start_closing()
            self.components.plugins.clear()


class NamespaceTree:
    """All namespaces of a process. Constructing it reads nothing."""

    root: NamespaceRuntime

    def __init__(self, node: NodeServices) -> None:
        self.node = node
        self.store = NamespaceStore(node.barrier)
        self.ledger = Ledger(node.barrier, self.store, node.now)  # accounts for each namespace's storage usage
        self.trash = NamespaceTrash(node.barrier, self.store, self.ledger, node.lease_rate_limiter)
        node.barrier.add_tenant_write_hook(self.ledger.record_write)
        node.barrier.record_cache.partition_by_tenant(self.store.find_tenant)
        self.router = NamespaceRouter(self)
        self.scheduler = NamespaceScheduler(self)
        self.root = NamespaceRuntime(self, ROOT_LINEAGE)
        self.open_max = OPEN_NAMESPACES_MAX
        self.opened_count = 0
        self._open_runtimes: OrderedDict[str, NamespaceRuntime] = OrderedDict()
        self._engine_type_factories: list[Callable[[NamespaceRuntime], EngineType]] = []
        self._is_closed = False

    @property
    def open_count(self) -> int:
        """Return the number of open namespaces other than root."""
        return len(self._open_runtimes)

    def list_open(self) -> list[NamespaceRuntime]:
        """Return the root namespace and the other open ones, without marking them as used."""
        return [self.root, *self._open_runtimes.values()]

    def register(self, create_type: Callable[[NamespaceRuntime], EngineType]) -> None:
        """Register an engine type in every namespace, bound to its components. Call this before the first request."""
        self._engine_type_factories.append(create_type)
        self.root.components.plugins.register(create_type(self.root))

    def open(self, namespace_id: str) -> NamespaceRuntime:
        """Return a namespace, opening it if necessary. Raises NotFound or Sealed.

        The next call to `open` may evict the namespace. Use `keep_open` if its router or engines are needed after
        such a call, or after an `await`.
        """
        runtime = self._open_runtimes.get(namespace_id)
        if runtime is not None:
            lineage = self.store.find_by_id(namespace_id)
            if lineage is None or lineage.namespace.path == runtime.components.namespace.path:
                self._open_runtimes.move_to_end(namespace_id)
                return runtime
            self.evict(namespace_id)  # another process has restored it from the trash under a new name
        if namespace_id == ROOT_ID:
            return self.root
        if self._is_closed:
            raise Sealed
        lineage = self.store.find_by_id(namespace_id)
        if lineage is None:
            raise build_not_found_error()
        self._evict_idle()
        runtime = self._open_runtimes[namespace_id] = NamespaceRuntime(self, lineage)
        for create_type in self._engine_type_factories:
            runtime.components.plugins.register(create_type(runtime))
        self.opened_count += 1
        return runtime

    @contextmanager
    def keep_open(self, namespace_id: str) -> Iterator[NamespaceRuntime]:
        """Open a namespace, and protect it from eviction during the block. Raises NotFound or Sealed."""
        runtime = self.open(namespace_id)
        runtime.reference_count += 1
        try:
            yield runtime
        finally:
            runtime.release()

    def _evict_idle(self) -> None:
        """Evict idle namespaces until one more fits.

        A namespace in use is never evicted, because a second instance of it would not share its locks.
        """
        for _ in range(len(self._open_runtimes)):
            if len(self._open_runtimes) < self.open_max:
                return
            namespace_id, runtime = next(iter(self._open_runtimes.items()))
            if runtime.reference_count:
                self._open_runtimes.move_to_end(namespace_id)
            else:
                self.evict(namespace_id)

    def evict(self, namespace_id: str) -> None:
        """Close a namespace if it is open. Its next use opens it again."""
        if (runtime := self._open_runtimes.pop(namespace_id, None)) is not None:
            runtime.evict()

    def sweep(self) -> Iterator[None]:
        """Close the namespaces and mounts that another process has deleted, and sweep the caches of engines.

        The tree may be used, closed or sealed whenever this yields.
        """
        for namespace_id in (ROOT_ID, *self._open_runtimes):
            if self._is_closed or self.node.barrier.is_sealed:
                return
            runtime = self.root if namespace_id == ROOT_ID else self._open_runtimes.get(namespace_id)
            if self.store.find_by_id(namespace_id) is None:
                self.evict(namespace_id)
            elif runtime is not None:
                runtime.components.router.sweep()
                runtime.components.external_keys.close_stale_backends()
            yield

    def close_engines(self) -> None:
        """Close all engines and all namespaces but root, after a loss of leadership or a restore."""
        for namespace_id in list(self._open_runtimes):
            self.evict(namespace_id)
        self.root.components.router.close_engines()

    async def close(self) -> None:
        """Close all namespaces and engines. Until `reopen` is called, routing a request raises Sealed."""
        self._is_closed = True
        for runtime in self._open_runtimes.values():
            runtime.components.router.start_closing()
        self.close_engines()
        await self.root.components.router.close()

    def reopen(self) -> None:
        """Allow namespaces and engines to be opened again."""
        self._is_closed = False
        self.root.components.router.reopen()
