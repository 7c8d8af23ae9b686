"""Views of one store from other processes, each with its own caches: a worker's mapping and a standby's copy."""

from functools import partial

from strongroom_cluster.group_commit import GroupCommit
from strongroom_cluster.read_only import ReadOnlyLog
from strongroom_node.ha.wire import decode_request, pack_response
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.http.error_response import build_exception_response
from strongroom_node.http.response import encode_response
from strongroom_node.quotas.bucket import RateLimitBuckets
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.workers import pipeline
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import RootKeyInvalid


class MappedStore:
    """A read-only view of another process's store, like `LMDBBackend` with `read_only`."""

    def __init__(self, store) -> None:
        self._store, self._epochs_before = store, 0
        self.on_mismatch = []
        self.refresh()

    def refresh(self) -> None:
        self.epoch = self._epochs_before + self._store.epoch

    def reopen(self) -> None:
        self._epochs_before = self.epoch + 1
        self.refresh()

    def __getattr__(self, name):
        return getattr(self._store, name)


class CopiedStore(MappedStore):
    """A replica that applies every change, and is rebuilt when the store is replaced."""

    def __init__(self, store) -> None:
        self._original, write = store, store.apply

        def apply(changes) -> None:
            write(changes)
            self._store.apply(changes)

        store.apply = apply
        super().__init__(self._copy())

    def _copy(self) -> InmemBackend:
        copy = InmemBackend()
        copy.apply(self._original.scan_records(b"")(1 << 30))
        return copy

    def reopen(self) -> None:
        self._store = self._copy()
        super().reopen()


class Observer:
    """Serves requests from such a view, and forwards the rest to `core`. Call `start` before use."""

    def __init__(self, core, backend) -> None:
        self._core = core
        self.log = ReadOnlyLog(backend, self._get_store_generation, lambda: core.store.log.store_generation)
        self.barrier = Barrier(backend, GroupCommit(self.log), core.now)
        self.log.on_applied.append(partial(self._follow, self.barrier.keys.refresh))
        self.log.on_replaced.append(partial(self._follow, self.barrier.on_store_replaced))

    async def start(self) -> Observer:
        await self.log.read_index()
        self.barrier.unseal(self._core.components.barrier.keys.root_key())
        audit_writer = self._core.audit_manager.writer
        worker_pipeline = pipeline.build_pipeline(
            self, self._core.config, self, pipeline.WorkerMetrics(), RateLimitBuckets(), audit_writer, self._core.now
        )
        self.dispatcher = worker_pipeline.dispatcher
        self.namespaces = worker_pipeline.namespaces
        return self

    async def _get_store_generation(self) -> int:
        return self._core.store.log.store_generation

    def _follow(self, reload_keys) -> None:
        try:
            reload_keys()
        except RootKeyInvalid:
            self.barrier.keys.import_root_key(self._core.components.barrier.keys.export_root_key())

    async def forward(self, _peer, _address, _header, payload, _seconds):
        """Handle a forwarded request as the core process does for its workers."""
        request = decode_request(payload, defer_forwarded_body)
        return pack_response(await _dispatch(self._core.dispatcher, request))


async def fetch_response(dispatcher, operation, path, data, token, address):
    """Return the status and body that a client would receive."""
    request = Request(Operation(operation), path, data, "r", token, address)
    response = await _dispatch(dispatcher, request)
    return response.status, response.body


async def _dispatch(dispatcher, request):
    try:
        return encode_response(request.id, await dispatcher.handle(request))
    except Exception as error:  # as the listener does
        return build_exception_response(error, request.id)
