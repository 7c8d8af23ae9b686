"""The stored records of secret sync. Times are Unix seconds, and 0 means unset."""

from enum import StrEnum
from typing import Any, Final

import msgspec

SECRET_PATH: Final = "secret-path"
SECRET_KEY: Final = "secret-key"


class SyncStatus(StrEnum):
    """The outcome of an association's latest delivery, under Vault's names."""

    PENDING = "PENDING"
    SYNCED = "SYNCED"
    UNSYNCED = "UNSYNCED"
    CLIENT_SIDE_ERROR = "CLIENT_SIDE_ERROR"
    EXTERNAL_SERVICE_ERROR = "EXTERNAL_SERVICE_ERROR"
    INTERNAL_VAULT_ERROR = "INTERNAL_VAULT_ERROR"


class SyncConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster's settings, which apply to every namespace."""

    disabled: bool = False
    queue_capacity: int = 1_000_000


class Destination(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A secret store in a cloud. `settings` holds the fields that its type declares, including the credentials."""

    type: str
    name: str
    settings: dict[str, Any] = {}
    template: str = ""
    granularity: str = SECRET_PATH
    tags: dict[str, str] = {}
    purged_at: float = 0.0
    """When the destination's deletion was requested. The sync task deletes it after its last association."""
    keeps_remote_secrets: bool = msgspec.field(default=False, name="is_abandoned")
    """Whether the deletion leaves the remote secrets in place."""
    resync_cursor: str | None = msgspec.field(name="sweep_after", default=None)
    """The progress of a resync, which queues all of the destination's associations for delivery.

    It holds the last secret ID that was queued, or None if no resync is running.
    """
    is_resync_forced: bool = msgspec.field(name="is_sweep_forced", default=False)
    """Whether the resync also sends the secrets that have not changed."""

    @property
    def key(self) -> str:
        """Return `type/name`, which identifies the destination in its namespace."""
        return f"{self.type}/{self.name}"

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<Destination {self.key}>"


class Association(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The link between a KV secret and a destination, and the state of its delivery.

    `mount_path`, `template` and `granularity` are those at the time of `associations/set`, so remote names are stable.
    """

    accessor: str
    path: str
    mount_path: str
    template: str
    granularity: str
    remote_names: dict[str, str] = msgspec.field(name="names", default_factory=dict)
    """Maps each claimed remote name to the secret's key that is synced there; "" means the whole secret."""
    status: SyncStatus = SyncStatus.PENDING
    error: str = ""
    updated_at: float = msgspec.field(name="updated", default=0.0)
    due_at: float = msgspec.field(name="due", default=0.0)
    change_count: int = msgspec.field(name="changes", default=0)
    """How often the association was queued. A delivery uses the count to detect a change made while it was running."""
    failure_count: int = msgspec.field(name="failures", default=0)
    is_removed: bool = False
    is_forced: bool = False
    """Whether the next delivery also sends values that have not changed."""
    is_sending: bool = False
    """Whether a call to the cloud may be in flight. It stays set after a timeout or a failover."""
    resend_at: float = 0.0
    """When to send the secret again, because a call with an unknown outcome may have been applied after a later one."""
    recoverable_until: float = 0.0
    """Until when the latest removal of the secret from its path, to the trash or by a move, can be undone."""


class SyncedSecret(msgspec.Struct, frozen=True, kw_only=True):
    """The keys of the destinations that a KV secret is associated with."""

    path: str
    destinations: tuple[str, ...]


class RemoteSecret(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An association's claim to a name at a destination. It is stored before the first call that uses the name."""

    secret_id: str
    digest: str = ""
    """A hash of the value and tags that the cloud has acknowledged; "" if they are unknown."""
    provider_state: dict[str, str] = msgspec.field(name="receipt", default_factory=dict)
    """Provider-specific state, such as the ARN, which proves that the remote secret belongs to this association."""

    def __repr__(self) -> str:
        """Omit `provider_state`, which may hold the secret's value."""
        return f"<RemoteSecret of {self.secret_id}>"
