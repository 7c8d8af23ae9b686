"""The cache of encoded OpenAPI documents for all namespaces. Requests for a document need no token."""

import asyncio
from weakref import WeakValueDictionary

from strongroom_node.core.components import Components
from strongroom_node.system.openapi.document import encode_document
from strongroom_node.system.openapi.external import load_documents
from strongroom_storage.cache_budget import CacheBudget


class DocumentCache:
    """Caches documents by namespace, options and visible mounts.

    A document is rebuilt when the mount table or a plugin's own OpenAPI document changes.
    """

    def __init__(self, budget: CacheBudget) -> None:
        self._budget = budget
        self._documents: dict[tuple[str, bool, tuple[str, ...]], tuple[tuple[int, int], bytes]] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def load(self, components: Components, mount_paths: tuple[str, ...], *, generic_mount_paths: bool) -> bytes:
        """Return the document for these mounts.

        Only one document is built at a time per tenant (top-level namespace). Each concurrent build would use CPU time
        in every event loop iteration, and hold a whole document in memory.
        """
        key = components.namespace.id, generic_mount_paths, mount_paths
        tenant = components.namespace.tenant
        plugin_documents = await load_documents(components, mount_paths)
        async with self._locks.setdefault(tenant, asyncio.Lock()):
            generation = components.mounts.generation, hash(tuple(plugin_documents.items()))
            cached = self._documents.get(key)
            if cached is not None and cached[0] == generation:
                return cached[1]
            document = await encode_document(
                components, mount_paths, plugin_documents, generic_mount_paths=generic_mount_paths
            )
            self._budget.put(self._documents, key, (generation, document), len(document), tenant)
            return document
