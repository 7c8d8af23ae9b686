"""Run one engine on an in-memory store, with a minimal substitute for the request pipeline."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from typing import Any

import msgspec
from support.harness.clocks import FakeClock

from strongroom_cluster.store import LocalStore, open_store
from strongroom_node.core.mounts.connections import ExternalSystem, ExternalSystems
from strongroom_node.policy.template import IdentityContext, render_template
from strongroom_node.sdk.engine import EngineType, MountContext
from strongroom_node.sdk.errors import NotFound, UnsupportedOperation, UnsupportedPath
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.intents import Write
from strongroom_node.sdk.internal.login_records import RecordKind
from strongroom_node.sdk.internal.named_paths import index_named_paths
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.sdk.namespace import ROOT_NAMESPACE
from strongroom_node.sdk.path import PathTable
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.sdk.tasks import Task
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.tokens.tombstones import TokenSelector, TombstoneStore
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import VALUE_BYTES_MAX
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


class DirectIntent:
    """An intent without a lease store, which commits the engine's writes directly."""

    def __init__(self, view: StorageView, request: Request, secret: Secret) -> None:
        self._view = view
        self._secret = secret
        self.lease_id = f"{request.path}/{random_bytes(12).hex()}"
        self.ttl = secret.ttl or 2764800.0
        self.expire_time = 1_700_000_000.0 + self.ttl

    async def begin(self, write: Write | None = None) -> None:
        with self._view.transaction() as tx:
            if write is not None:
                write(tx)
        await tx.commit()

    async def check(self) -> None:
        pass

    async def issue_lease(self, data: dict[str, Any], write: Write | None = None) -> Response:
        await self.begin(write)
        self._secret.lease_id, self._secret.ttl = self.lease_id, self.ttl
        return Response(data=data, secret=self._secret)

    async def drop(self, write: Write | None = None) -> None:
        await self.begin(write)


class EmptyCatalog:
    """A catalog without external plugins."""

    def select_version(self, *_arguments, **_options) -> None:
        return None


class RecordedEvents:
    """An event sender that keeps the type and metadata of each event, as if its transaction were committed."""

    is_enabled = True

    def __init__(self) -> None:
        self.emitted: list[tuple[str, dict[str, Any]]] = []

    def emit(self, tx: Transaction, event_type: str, metadata: dict[str, Any]) -> None:
        self.emitted.append((event_type, metadata))

    async def send(self, event_type: str, metadata: dict[str, Any]) -> None:
        self.emitted.append((event_type, metadata))


class System:
    """A fake of the node services that engines use."""

    def __init__(self, clock: FakeClock, view: StorageView, mount: Mount, scope_view: StorageView) -> None:
        self.now = clock
        self.namespace = ROOT_NAMESPACE
        self.external_plugins = EmptyCatalog()
        self.events = RecordedEvents()
        self.view = view
        self.blocking_calls = 0
        self.retried: list[str] = []
        self._mount = mount
        self._connections = ExternalSystems(Metrics(), clock)
        self.tasks: dict[tuple[str, str], Task] = {}
        self.tombstones = TombstoneStore(scope_view, "", {})

    def require_host_identity(self, advice: str) -> None:
        self.namespace.require_host_identity(advice)

    def _is_time_disputed(self) -> bool:
        return False

    def _require_undisputed_time(self) -> None:
        pass

    def default_lease_ttl(self) -> float:
        return 2764800.0

    def max_lease_ttl(self) -> float:
        return 2764800.0

    def _list_views_of_type(self) -> list[StorageView]:
        return [self.view]

    def _is_any_certificate_revoked(self, certificates: Sequence[bytes]) -> bool:
        return False

    def _get_entry_bytes_max(self) -> int:
        return VALUE_BYTES_MAX

    async def _withdraw_shares(self, _is_erased):
        """Do nothing, because an engine on its own has no share links."""

    def undo_window(self) -> float:
        return 0.0

    def run_blocking(self, work: Callable[..., Any], *args: Any) -> Awaitable[Any]:
        self.blocking_calls += 1
        return asyncio.get_running_loop().run_in_executor(None, work, *args)

    run_long = run_blocking

    def generate_password(self, policy: str) -> str:
        raise NotFound(policy)

    def entity_info(self, entity_id: str) -> dict[str, Any] | None:
        return None

    def fill_template(self, text: str, entity_id: str, refused: str = "") -> str | None:
        return render_template(text, IdentityContext(entity_id, entity_id) if entity_id else None, refused)

    async def is_allowed_at(self, request: Request, relative: str) -> bool:
        """There are no policies here: every caller is like the root token."""
        return True

    def prepare_intent(self, request: Request, secret: Secret, **how: Any) -> DirectIntent:
        """Behave as the node does for a caller that may hold leases."""
        return DirectIntent(self.view, request, secret)

    def end_access(self, tx: Transaction, kind: RecordKind, token_field: str, name: str) -> None:
        selector = TokenSelector(self._mount.path, token_field)
        self.tombstones.put(tx, selector, name, self.now(), keeps_leases=kind.keeps_leases)

    def claim_alias(self, tx: Transaction, name: str) -> str:
        return ""

    def _count_password_attempt(self, username: str, address: str) -> nullcontext[None]:
        return nullcontext()

    def has_lease(self, lease_id: str) -> bool:
        return False

    def get_health_tracker(self, system: str = "") -> ExternalSystem:
        return self._connections.get_system(self._mount, system)

    async def require_active(self) -> None:
        pass

    def require_no_takeover_hold(self) -> None:
        pass

    async def retry_revocations(self, system: str = "") -> None:
        self.retried.append(system)

    def schedule(self, tx: Transaction, kind: str, name: str, at: float, system: str = "") -> None:
        """Update the task as if the transaction were committed immediately."""
        self.tasks.pop((kind, name), None)
        if at:
            self.tasks[kind, name] = Task(at=at, system=system)

    def get_task(self, kind: str, name: str) -> Task | None:
        return self.tasks.get((kind, name))

    def api_address(self) -> str:
        return "http://127.0.0.1:8200"


async def open_memory(clock: FakeClock) -> LocalStore:
    """Open an unsealed in-memory store."""
    store = open_store(None, clock=clock)
    await store.start()
    key = random_bytes(32)
    await store.barrier.keyring.initialize(key)
    store.barrier.unseal(key)
    return store


def build_mount(kind: str, *, is_auth: bool = False, options: dict[str, str] | None = None, **config: Any) -> Mount:
    """Build a mount table entry at its type's default path."""
    accessor = f"auth_{kind}_0a1b2c3d" if is_auth else f"{kind}_0a1b2c3d"
    return Mount(
        uuid="00000000-0000-4000-8000-000000000001",
        path=f"auth/{kind}/" if is_auth else f"{kind}/",
        type=kind,
        accessor=accessor,
        is_auth=is_auth,
        options=options or {},
        config=MountConfig(**config),
    )


class Mounted:
    """A mount of one engine type; `request` runs a request the way the pipeline does."""

    def __init__(self, store: LocalStore, kind: EngineType, mount: Mount, clock: FakeClock) -> None:
        self.store, self.kind, self.mount, self.clock = store, kind, mount, clock
        self.view = store.barrier.view(mount.storage_prefix)
        self.system = System(clock, self.view, mount, store.barrier.view(""))
        if kind.prepare is not None:
            kind.prepare(mount)
        self.engine: Any = kind.create(MountContext(self.view, mount, self.system))
        self.table = PathTable(kind.paths_for(mount) if kind.paths_for else kind.paths)
        self.names = index_named_paths(self.table.paths)

    async def request(
        self,
        operation: str,
        path: str,
        data: dict[str, Any] | None = None,
        *,
        body: bytes = b"",
        address: str = "",
        certificates: Sequence[bytes] = (),
    ) -> Response | None:
        """Run one request. `body` stands for the JSON as it came over the wire, `certificates` are the client's."""
        if body and data is None:
            data = msgspec.json.decode(body)
        request = Request(
            operation=Operation(operation),
            path=self.mount.path + path,
            relative=path,
            data=data or {},
            body=body,
            mount=self.mount,
            remote_address=address,
            client_certificate=certificates[0] if certificates else b"",
            client_chain=tuple(certificates[1:]),
            has_sudo=True,
        )
        route_match = self.table.match(path, request.operation)
        if route_match is None:
            raise UnsupportedPath
        request.declaration, request.fields = route_match
        if (named := self.names.get(id(route_match[0]))) is not None:
            request.fields = named.read(request.fields)
        exists = request.declaration.exists
        if request.operation is Operation.UPDATE and exists is not None and not exists(self.engine, request):
            request.operation = Operation.CREATE
        handler = request.declaration.handler(request.operation)
        if handler is None:
            raise UnsupportedOperation
        request.fields = coerce_fields(request.declaration.fields, request.data, request.fields)
        return await handler(self.engine, request)

    async def body(self, operation: str, path: str, data: dict[str, Any] | None = None, **more: Any) -> Any:
        """Return the response data as a client decodes it, or None for an empty response."""
        response = await self.request(operation, path, data, **more)
        return None if response is None else json_of(response)

    def describe_token(self, login: Login) -> str:
        """Return what the deletions so far do to a login's token: "valid", "ended", or "revoked" with its leases."""
        entry = TokenEntry(key="", path=self.mount.path + "login", meta=login.metadata, internal=login.internal)
        tombstone = self.system.tombstones.find(entry)
        return "valid" if tombstone is None else "ended" if tombstone.keeps_leases else "revoked"

    def record_indexes(self, login: Login) -> list[int]:
        """Return the value that the core compares during a login's MFA wait. A change cancels the login."""
        return [self.view.get_modify_index(key) for key in login.records]


def json_of(response: Response) -> Any:
    """Return the response data after a JSON round trip."""
    return msgspec.json.decode(msgspec.json.encode(response.data))
