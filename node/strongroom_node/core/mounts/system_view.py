"""The system view through which one mount's engine accesses the node."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from strongroom_cluster.write_tracker import record_external_call
from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.hold import MountHold, TakeoverHold
from strongroom_node.core.mounts.connections import ExternalSystems
from strongroom_node.core.mounts.deletions import DeletionService
from strongroom_node.core.mounts.external import ExternalCatalog
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.scheduling.thread_pool import PoolShare
from strongroom_node.core.wrapping import ResponseWrapper
from strongroom_node.engines.registry import load_engine_type
from strongroom_node.events.sender import ScopedEventSender
from strongroom_node.expiration.intents import IntentStore
from strongroom_node.expiration.tasks import TaskStore, build_task_key
from strongroom_node.external_keys.service import ExternalKeyService, MountExternalKeys
from strongroom_node.identity.lockout import UserLockout
from strongroom_node.lease_index.lease import PendingCreation
from strongroom_node.policy.store import PolicyStore
from strongroom_node.policy.template import render_template
from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.errors import CredentialsInvalid, PermissionDenied, Unavailable
from strongroom_node.sdk.intents import DUE_SECONDS, Intent
from strongroom_node.sdk.internal.login_records import RecordKind
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, Secret, WrapInfo
from strongroom_node.sdk.system import ShareSource
from strongroom_node.sdk.tasks import Task
from strongroom_node.sync.store import SyncStore, build_secret_id
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


@dataclass(frozen=True, slots=True)
class EngineServices:
    """The parts of a node that engines may use. `api_address` is the URL at which clients reach it."""

    now: Callable[[], float]
    is_time_disputed: Callable[[], bool]
    mounts: MountTable
    open_view: Callable[[str], StorageView]
    policies: PolicyStore
    engine_pool: PoolShare
    long_work_pool: PoolShare
    login_pool: PoolShare
    api_address: str
    undo_window: float
    entry_bytes_max: int
    intents: IntentStore
    tasks: TaskStore
    sync: SyncStore
    external_systems: ExternalSystems
    lockout: UserLockout
    deletions: DeletionService
    acl_resolver: ACLResolver
    is_allowed_at: Callable[[Request, str], Awaitable[bool]]
    load_metadata_filter: Callable[[Request, str], Awaitable[Callable[[str], bool]]]
    namespace: Namespace
    takeover_hold: TakeoverHold
    wrapping: ResponseWrapper
    external_plugins: ExternalCatalog
    external_keys: ExternalKeyService
    events: ScopedEventSender


class MountSystemView:
    """Implements `sdk.system.SystemView` for one mount."""

    def __init__(self, services: EngineServices, mount: Mount, *, is_third_party: bool) -> None:
        self._is_third_party = is_third_party
        self._services = services
        self._mount = mount
        self._hold = MountHold(services.takeover_hold, mount, services.namespace.id)
        self.now = services.now
        self.namespace = services.namespace
        self.external_plugins = services.external_plugins
        self.events = services.events.for_mount(mount)

    @property
    def external_keys(self) -> MountExternalKeys:
        """Return the external keys that the mount has a grant for."""
        get_mount = partial(self._services.mounts.get_by_accessor, self._mount.accessor)
        return MountExternalKeys(self._services.external_keys, self, get_mount)

    def require_host_identity(self, advice: str) -> None:
        """Raise BadRequest outside the root namespace, which alone may use the node's own credentials and files."""
        self.namespace.require_host_identity(advice)

    def _is_time_disputed(self) -> bool:
        return self._services.is_time_disputed()

    def _require_undisputed_time(self) -> None:
        if self._is_time_disputed():
            raise Unavailable("expired records are not deleted while the time is disputed; check the nodes' clocks")

    def default_lease_ttl(self) -> float:
        """Return the mount's default lease TTL in seconds."""
        return self._services.mounts.get_mount_ttl_limits(self._mount).default

    def max_lease_ttl(self) -> float:
        """Return the mount's maximum lease TTL in seconds."""
        return self._services.mounts.get_mount_ttl_limits(self._mount).max

    def _get_entry_bytes_max(self) -> int:
        return self._services.entry_bytes_max

    def undo_window(self) -> float:
        """Return the server's `undo_window` in seconds."""
        return self._services.undo_window

    def run_blocking[T](self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run `work` in a thread. Logins have their own pool, so that a login storm delays no secrets engine."""
        pool = self._services.login_pool if self._mount.is_auth else self._services.engine_pool
        return self._run_in_pool(pool, work, *args)

    def run_long[T](self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run `work` in the pool for long work, so that it does not delay short work."""
        return self._run_in_pool(self._services.long_work_pool, work, *args)

    def _run_in_pool[T](self, pool: PoolShare, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        if self._is_third_party:  # it may have used a client library of its own
            record_external_call()
        return pool.run(work, *args, mount=self._mount.accessor)

    def generate_password(self, policy: str) -> str:
        """Generate a password from the named password policy."""
        return self._services.policies.generate_password(policy)

    def entity_info(self, entity_id: str) -> dict[str, Any] | None:
        """Return the name, metadata and aliases of an entity."""
        return self._services.acl_resolver.find_identity_store(entity_id).get_entity_info(entity_id)

    def fill_template(self, text: str, entity_id: str, refused: str = "") -> str | None:
        """Render the identity templates of a string. `refused` lists the characters that values must not contain."""
        identity = self._services.acl_resolver.find_identity_store(entity_id) if entity_id else None
        return render_template(text, None if identity is None else identity.get_template_context(entity_id), refused)

    async def is_allowed_at(self, request: Request, relative: str) -> bool:
        """Return whether the caller's policies would allow the same request on another path of this mount."""
        return await self._services.is_allowed_at(request, self._mount.path + relative)

    async def _load_metadata_filter(self, request: Request) -> Callable[[str], bool]:
        return await self._services.load_metadata_filter(request, self._mount.path)

    def prepare_intent(
        self,
        request: Request,
        secret: Secret,
        *,
        system: str = "",
        wait_seconds: float = 0.0,
        second_revocation_seconds: float = 0.0,
        due_seconds: float = DUE_SECONDS,
    ) -> Intent:
        """Prepare an intent: the write-ahead record of a leased secret that is about to be created.

        `system` names the external system that will hold the secret. The intent is revoked if it has not become a
        lease after `due_seconds`.
        """
        mounts, mount = self._services.mounts, self._mount
        require_mounted = partial(mounts.require_mounted, mount, request.path)
        pending_creation = PendingCreation(wait_seconds, second_revocation_seconds)
        limits = mounts.get_mount_ttl_limits(mount)
        return self._services.intents.prepare_intent(
            request, secret, limits, require_mounted, pending_creation, system, due_seconds, hold=self._hold
        )

    def end_access(self, tx: Transaction, kind: RecordKind, token_field: str, name: str) -> None:
        """End the tokens of a user or role, in the transaction that deletes it."""
        self._services.deletions.end_record_access(tx, self._mount, kind, token_field, name)

    def claim_alias(self, tx: Transaction, name: str) -> str:
        """Return the name of the entity that a new user takes over from a just deleted one, or an empty string."""
        return self._services.deletions.user_aliases.claim(tx, self._mount, name)

    @contextmanager
    def _count_password_attempt(self, username: str, address: str) -> Iterator[None]:
        lockout = self._services.lockout
        if lockout.is_locked(self._mount, username, address):
            raise PermissionDenied("the user is locked out after too many wrong passwords: wait, or have it unlocked")
        try:
            yield
        except CredentialsInvalid:
            lockout.record_failure(self._mount, username, address)
            raise
        lockout.check(self._mount, username, address)  # parallel guesses may have locked the user out meanwhile
        lockout.record_success(self._mount, username, address)

    def is_mounted(self) -> bool:
        """Return whether the mount still exists."""
        return self._services.mounts.get_by_accessor(self._mount.accessor) is not None

    async def wrap_data(self, data: dict[str, Any], ttl: float, *, is_jwt: bool = False) -> WrapInfo:
        """Store data under a new wrapping token."""
        request = Request(Operation.CREATE, "sys/wrapping/wrap", wrap_ttl=ttl)
        if is_jwt:  # the wrapper ignores the format for `sys/wrapping/wrap`
            request.path, request.wrap_format = self._mount.path, "jwt"
        return await self._services.wrapping.wrap(request, Response(data=data))

    def has_lease(self, lease_id: str) -> bool:
        """Return whether a lease with this ID exists or is being created."""
        return self._services.intents.is_stored(lease_id)

    def get_health_tracker(self, system: str = "") -> HealthTracker:
        """Return the health tracker of an external system."""
        return self._services.external_systems.get_system(self._mount, system)

    async def require_active(self) -> None:
        """Raise NotActive unless this node is confirmed as the active node, or ClusterOnHold."""
        await self._services.intents.require_active()
        self._hold.require_released()

    def require_no_takeover_hold(self) -> None:
        """Raise ClusterOnHold while changes to external systems are suspended after a takeover from Vault."""
        self._hold.require_released()

    def _require_running_tasks(self) -> None:
        if self._services.takeover_hold.is_mount_on_hold(self._mount):
            raise Unavailable("the credential may still exist, and no cleanup runs on hold; retry its revocation later")

    async def retry_revocations(self, system: str = "") -> None:
        """Probe an external system at the next request, and retry the revocation of its irrevocable leases now."""
        self._services.external_systems.get_system(self._mount, system).retry()
        await self._services.intents.retry_irrevocable_leases(self._mount.accessor, system)

    def schedule(self, tx: Transaction, kind: str, name: str, at: float, system: str = "") -> None:
        """Schedule a task, or cancel it if `at` is 0."""
        key = build_task_key(self._mount.accessor, kind, name)
        self._services.tasks.put(tx, key, Task(at=at, system=system) if at else None)

    def get_task(self, kind: str, name: str) -> Task | None:
        """Return the current state of a task, or None."""
        return self._services.tasks.get(build_task_key(self._mount.accessor, kind, name))

    def _count_namespace_tasks(self, tx: Transaction, kind: str) -> int:
        mounts = (mount for mount in self._services.mounts.all().values() if mount.type == self._mount.type)
        return sum(self._services.tasks.count(tx, mount.accessor, kind) for mount in mounts)

    def _list_views_of_type(self) -> list[StorageView]:
        return self._list_views(self._mount.type)

    def _is_any_certificate_revoked(self, certificates: Sequence[bytes]) -> bool:
        views = self._list_views("pki")
        is_revoked = load_engine_type("pki").is_certificate_revoked if views else None
        return is_revoked is not None and any(is_revoked(view, der) for view in views for der in certificates)

    def _list_views(self, mount_type: str) -> list[StorageView]:
        mounts = self._services.mounts
        restorable = (entry.mount for entry in mounts.trash.list_entries() if entry.expires_at)
        return [
            self._services.open_view(mount.storage_prefix)
            for mount in (*mounts.all().values(), *restorable)
            if mount.type == mount_type and not mount.is_external
        ]

    def queue_sync(self, tx: Transaction, path: str, *, recoverable_until: float | None = None) -> None:
        """Queue a changed secret for its sync destinations."""
        secret_id = build_secret_id(self._mount.accessor, path)
        self._services.sync.enqueue_secret(tx, secret_id, recoverable_until=recoverable_until)

    async def _withdraw_shares(self, is_erased: Callable[[ShareSource], bool]) -> None:
        await self._services.wrapping.withdraw_mount_shares(self._mount.accessor, is_erased)

    def api_address(self) -> str:
        """Return the URL at which clients reach this node."""
        return self._services.api_address
