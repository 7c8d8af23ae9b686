"""Types that declare a secrets engine or an auth method."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.login import LoginPreview
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.token_limits import require_enforceable_uses
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import RecordCheck, Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.system import ShareSource, SystemView
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


@dataclass(slots=True)
class MountContext:
    """The per-mount context from which an engine is constructed."""

    view: StorageView
    mount: Mount
    system: SystemView


class Engine:
    """Base class of engine instances, with their storage view, mount and system view."""

    @property
    def has_case_sensitive_names(self) -> bool:
        """Return whether names are case-sensitive in this mount, even in fields that are declared case-insensitive."""
        return False

    def __init__(self, context: MountContext) -> None:
        """Store the context. Any other state that an engine keeps in memory must be safe to lose."""
        self.view = context.view
        self.mount = context.mount
        self.system = context.system

    async def close(self) -> None:
        """Release the engine's resources outside the store, such as connections and the tasks that use them.

        Called once, when the mount is tuned, moved or disabled, or when the node seals or stops being active. Another
        instance may already be serving the mount. In-flight requests may still use this one: let them finish, and leave
        nothing open afterwards. The store may be closed. The call is canceled if it takes more than a few seconds.
        """


Handler = Callable[[Any, Request], Awaitable[Response | None]]


@dataclass(frozen=True, slots=True)
class SecretType:
    """A type of leased secret, with its renewal and revocation handlers. See `sdk/intents.py` for creation.

    A secret that exists only as a record in the engine's storage has `drop` instead of `revoke`. `drop` receives the
    lease's internal data and deletes the record in the transaction that deletes the lease. A secret that has such a
    record and also exists in an external system declares both handlers.

    `revoke` receives a request with `secret_data`, and must succeed if there is nothing left to revoke. An exception
    causes a later retry; `SystemUnreachable` does not count as a failed attempt.
    `revoke_together` revokes a batch. If it raises, the whole batch fails and each secret is retried alone.

    `renew` returns the new `Secret` in its response; without it, leases cannot be renewed. `extend_expiry` sets the
    lease's expiry, in Unix seconds, in the external system. It runs after `renew` and before the new expiry is stored,
    and only if the expiry moves later: an earlier expiry is enforced by the revocation of the lease.
    """

    name: str
    revoke: Handler | None = None
    renew: Handler | None = None
    revoke_together: Callable[[Any, Sequence[Request]], Awaitable[None]] | None = None
    extend_expiry: Callable[[Any, Request, float], Awaitable[None]] | None = None
    drop: Callable[[Transaction, Mapping[str, Any]], None] | None = None
    account_field: str = ""
    """The key of the internal data that names the external account. It is shown if a lease cannot be revoked."""
    is_local: bool = False
    """Whether `revoke` changes only the engine's own records, so that it may run while the cluster is on hold.

    After a migration from Vault (a takeover), the cluster is on hold: it changes no external system until activated.
    """


@dataclass(frozen=True, slots=True)
class EngineType:
    """One type of secrets engine or auth method."""

    name: str
    summary: str
    create: Callable[[MountContext], Engine]
    paths: tuple[Path, ...] = ()
    paths_for: Callable[[Mount], tuple[Path, ...]] | None = None
    """Selects the paths by mount, because KV versions 1 and 2 share one type."""
    secrets: tuple[SecretType, ...] = ()
    tasks: tuple[TaskType, ...] = ()
    """Scheduled tasks; see `sdk/tasks.py`."""
    is_auth: bool = False
    login_path: str = ""
    """The pattern of the login path. With `{username}` in it, aliases are case-insensitive because users type them."""
    is_case_insensitive: bool = False
    """Whether the system that supplies the callers' names is case-insensitive."""
    get_login_alias: Callable[[Request], str] | None = None
    """Returns a login's alias before authentication, which enables user lockout. "" exempts the request."""
    get_login_role: Callable[[Any, Request], str] | None = None
    """Returns a login's role, in lower case as the method stores it, or "". Used by rate limit quotas."""
    renew_login: Handler | None = None
    """Called when a token of the auth method is renewed; may reject the renewal."""
    preview_logins: Callable[[Any, str, Mapping[str, str]], Iterable[LoginPreview]] | None = None
    """Returns the logins of the caller with an alias name and alias metadata, without contacting another system.

    The access review uses it. A method omits it if its callers select a role.
    """
    prepare: Callable[[Mount], None] | None = None
    """Validates the options of a mount when it is enabled or tuned."""
    periodic: Callable[[Any], Awaitable[float | None]] | None = None
    """Awaited about once a minute on the active node, to process the work that is due according to a stored index.

    It may be canceled after 30 seconds, and resumes in the next run. It returns the Unix time at which it next has
    work: `math.inf` for never, or None for the next run. Outside the root namespace it runs only at that time, and
    within a minute of any write, so that an idle namespace need not be loaded.
    """
    list_external_systems: Callable[[Any], Iterable[str]] | None = None
    """Returns the names of the external systems that a mount is configured for; see `sdk/connections.py`."""
    create_probe: Callable[[Any], Probe | None] | None = None
    """Returns the probe of an auth mount's external system, or None if it has none; see `sdk/connections.py`."""
    built_in_mount_only: bool = False
    """Whether this is a singleton, such as `sys/`, that operators cannot mount."""
    help: str = ""
    tear_down: Callable[[Any], Awaitable[None]] | None = None
    """Deletes the external objects that have no lease, when the mount is disabled and its leases are revoked.

    It must be idempotent, and leave records that are valid if the mount is restored. A RequestError is logged, and the
    mount is disabled anyway, so its message should name what remains.
    """
    periodic_during_takeover_hold: Callable[[Any], Awaitable[float | None]] | None = None
    """Replaces `periodic` while the cluster is on hold after a migration from Vault (see `SecretType.is_local`).

    It returns the time at which `periodic` next has work. It must change no external system and rotate no key.
    Without it, the mount's periodic work is paused.
    """
    load_openapi: Callable[[Any], Awaitable[bytes]] | None = None
    """Returns a mount's own OpenAPI document as JSON, which replaces the one generated from `paths`."""
    has_stateless_login: bool = False
    """Whether a login only verifies a credential, with no lockout or replay protection, so that any node may handle it
    for inline authentication."""
    response_headers: tuple[str, ...] = ()
    """Response headers that the engine needs, which are allowed even if `allowed_response_headers` omits them."""
    announce_unmount: Callable[[Any], Awaitable[None]] | None = None
    """Emits the events of a mount that is being disabled or moved, once it rejects requests. It may run repeatedly."""
    has_disposable_login_writes: bool = False
    """Whether no credential works again if the records that logins write are lost.

    Otherwise, a login that writes during the hold after a takeover makes the next catch-up ask for consent."""
    record_checks: tuple[RecordCheck[Any], ...] = ()
    """The validations that stored records may fail, because they were written before the validation existed."""
    token_records: tuple[str, Records[Any]] | None = None
    """The API path, as in `RecordCheck`, and the records whose attribute `token` holds a login's token parameters."""
    is_exempt_from_lockout: Callable[[Any, Request], bool] | None = None
    """Returns whether a locked-out login proceeds, because its credential is valid and cannot have been guessed.

    A method that sets this must verify a credential before its first await. A lockout that starts later does not
    reject the login, which may already have consumed its credential.
    """
    restore: RestoreRules | None = None
    """Which records a restore takes from the snapshot. Without it, an enabled mount is not restored at all."""
    is_certificate_revoked: Callable[[StorageView, bytes], bool] | None = None
    """Returns whether a mount, given by its storage, has revoked a certificate in DER. Only `pki` is queried."""
    load_share_filter: Callable[[StorageView], Awaitable[Callable[[ShareSource], bool]]] | None = None
    """Gets the storage of a mount that is being erased, and returns a test for the links to its secrets that were
    created in another mount."""

    def build_use_limit_checks(self, mount: Mount) -> tuple[RecordCheck[Any], ...]:
        """Return the check for a `token_num_uses` that the mount would ignore, if it issues only batch tokens."""
        if self.token_records is None or mount.config.token_type != "batch":
            return ()
        return (
            RecordCheck(*self.token_records, lambda record: require_enforceable_uses(record.token.num_uses, mount)),
        )

    @property
    def has_external_secrets(self) -> bool:
        """Return whether revoking one of this type's leases may change an external system."""
        return any(secret.revoke is not None and not secret.is_local for secret in self.secrets)

    @property
    def has_external_systems(self) -> bool:
        """Return whether this is a secrets engine whose declarations show that it may change an external system."""
        if self.is_auth or self.built_in_mount_only:
            return False
        return self.has_external_secrets or bool(self.list_external_systems or self.tasks or self.tear_down)
