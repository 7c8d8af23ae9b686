"""The narrow interface through which engines access the core."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Final, NamedTuple, Protocol

from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.external_plugins import ExternalPlugins
from strongroom_node.sdk.intents import DUE_SECONDS, Intent
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Secret, WrapInfo
from strongroom_node.sdk.tasks import Task
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView
lazy from strongroom_node.sdk.external_keys import ExternalKeys

EVENT_BYTES_MAX: Final = 4096
"""Limit on an event's type, metadata, entity IDs and note together. It bounds the size of the event log."""


class ShareSource(NamedTuple):
    """What an open share link was created from, as one mount sees it. Times are microseconds, and 0 means unknown."""

    path: str
    """The API path within the mount; empty if the link was created in another mount."""
    shared_at: int
    secret_id: str
    secret_created: int
    version: int


class EventSender(Protocol):
    """Emits the events of one mount. An event holds names, and never a secret value.

    In `metadata`, `path` is the API path that subscribers need access to, and `data_path` is the API path that returns
    the changed data. Both are relative to the mount. An event that has neither is delivered only to root tokens.
    """

    @property
    def is_enabled(self) -> bool:
        """Return False if events are certainly discarded, so that a hot path need not build their metadata."""

    def emit(self, tx: Transaction, event_type: str, metadata: Mapping[str, Any]) -> None:
        """Add an event to a transaction: it is delivered if and only if that commits. Raises BadRequest."""

    async def send(
        self, event_type: str, metadata: Mapping[str, Any], *, entity_ids: Sequence[str] = (), note: str = ""
    ) -> None:
        """Commit an event on its own, without a storage write. Raises BadRequest, or NotActive on a standby."""


class SystemView(Protocol):
    """The node's services for an engine, scoped to one mount."""

    @property
    def namespace(self) -> Namespace:
        """Return the mount's namespace. A URL for clients is `/v1/`, then `namespace.path`, then the mount's path."""

    @property
    def external_plugins(self) -> ExternalPlugins:
        """Return the plugin binaries of the catalog that the mount's namespace may use."""

    @property
    def events(self) -> EventSender:
        """Return the sender of the mount's events."""

    @property
    def external_keys(self) -> ExternalKeys:
        """Return the keys in HSMs and KMSs that the mount has a grant for. See `sdk/external_keys.py`."""

    def require_host_identity(self, advice: str) -> None:
        """Raise BadRequest unless the mount is in the root namespace. Only such mounts may use the node's identity.

        Call this before using the node's cloud credentials, service account, environment, files or Unix sockets.
        `advice` names what to set instead, such as "set access_key and secret_key".
        """

    def now(self) -> float:
        """Return the node's current time in Unix seconds."""

    def _is_time_disputed(self) -> bool:
        """Return whether `now` may be far ahead. Periodic work is paused then, but requests are not."""

    def _require_undisputed_time(self) -> None:
        """Raise Unavailable if `now` may be far ahead, before a request deletes expired records. Not for plugins."""

    def default_lease_ttl(self) -> float:
        """Return the mount's default lease TTL in seconds."""

    def max_lease_ttl(self) -> float:
        """Return the mount's maximum lease TTL in seconds."""

    def _get_entry_bytes_max(self) -> int:
        """Return the server's `max_entry_size`."""

    def undo_window(self) -> float:
        """Return for how many seconds removed data must stay restorable; 0 if removal is final."""

    def run_blocking[T](self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run milliseconds of work, such as signing, in a thread. May raise Unavailable under overload."""

    def run_long[T](self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run slow work, such as RSA key generation, like `run_blocking`, but without delaying short work."""

    def generate_password(self, policy: str) -> str:
        """Generate a password from a password policy; "" gives 20 characters of all classes. Raises NotFound."""

    def entity_info(self, entity_id: str) -> dict[str, Any] | None:
        """Return the name, metadata and aliases of an entity."""

    def fill_template(self, text: str, entity_id: str, refused: str = "") -> str | None:
        """Fill in the `{{identity.…}}` templates of a string for an entity.

        `refused` lists the characters that a substituted value must not contain, because clients may control values
        such as their own alias name. Return None if a template has no value, or if its value contains such a character.
        """

    async def is_allowed_at(self, request: Request, relative: str) -> bool:
        """Return whether the caller's policies would allow the same request on another path of this mount.

        `relative` is that path, relative to the mount. Use this when a field of the request body selects a resource
        that policies restrict by path, so that the field cannot bypass those policies.
        """

    async def _load_metadata_filter(self, request: Request) -> Callable[[str], bool]:
        """Return a function that decides which secrets a detailed KV listing may include. Not for plugins."""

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
        """Prepare an intent, the write-ahead record of a secret that is about to be created. See `sdk/intents.py`.

        `system` names the external system that will hold the secret, if the mount has several, so that revocations wait
        only for their own system. An intent that has not become a lease after `due_seconds` is revoked. Raises
        PermissionDenied or BadRequest if the caller cannot hold a lease.
        """

    def _count_password_attempt(self, username: str, address: str) -> AbstractContextManager[None]:
        """Apply the user lockout to a check of a password outside a login. Raises PermissionDenied. Not for plugins.

        The block raises CredentialsInvalid for a wrong password.
        """

    def is_mounted(self) -> bool:
        """Return whether the mount still exists. A mount that is being disabled exists until its leases are revoked."""

    async def wrap_data(self, data: dict[str, Any], ttl: float, *, is_jwt: bool = False) -> WrapInfo:
        """Store data under a new wrapping token, like `sys/wrapping/wrap`. `ttl` is in seconds."""

    def _require_running_tasks(self) -> None:
        """Raise Unavailable on hold, before a revocation leaves its work to a task. Not for plugins.

        The hold pauses tasks, and a catch-up discards them. A lease whose revocation fails is retried and carried over.
        """

    def has_lease(self, lease_id: str) -> bool:
        """Return whether a lease with this ID exists or is being created."""

    def get_health_tracker(self, system: str = "") -> HealthTracker:
        """Return the health tracker of an external system. Do not cache it. See `sdk/connections.py`."""

    async def require_active(self) -> None:
        """Raise NotActive or ClusterOnHold unless this node may change external systems. Needs a quorum round trip."""

    def require_no_takeover_hold(self) -> None:
        """Raise ClusterOnHold if the cluster was migrated from Vault and is not activated yet.

        This state is called the hold. See `Path.allowed_during_takeover_hold`.
        """

    async def retry_revocations(self, system: str = "") -> None:
        """Reset an external system's backoff, and retry revoking its irrevocable leases.

        Call this after a config or role write.
        """

    def schedule(self, tx: Transaction, kind: str, name: str, at: float, system: str = "") -> None:
        """Set a task's due time to `at` (Unix seconds) in the transaction; 0 cancels it. See `sdk/tasks.py`."""

    def get_task(self, kind: str, name: str) -> Task | None:
        """Return the current state of a task, or None if it is not scheduled."""

    def _count_namespace_tasks(self, tx: Transaction, kind: str) -> int:
        """Count the scheduled tasks of a kind in the namespace's mounts of this type. Not for plugins."""

    def _list_views_of_type(self) -> list[StorageView]:
        """Return the storage of the namespace's mounts of this type, also of those in the trash. Not for plugins."""

    def _is_any_certificate_revoked(self, certificates: Sequence[bytes]) -> bool:
        """Return whether a PKI mount of the namespace has revoked one of these DER certificates. Not for plugins."""

    def queue_sync(self, tx: Transaction, path: str, *, recoverable_until: float | None = None) -> None:
        """Queue a changed secret for its sync destinations, if it has any, in the transaction that changes it.

        For a removal or an erasure, `recoverable_until` is the Unix time until which it can be undone, or 0.
        """

    async def _withdraw_shares(self, is_erased: Callable[[ShareSource], bool]) -> None:
        """Withdraw the namespace's share links whose source `is_erased`. Not for plugins."""

    def api_address(self) -> str:
        """Return the URL at which clients reach this node, without a path. It differs between nodes."""
