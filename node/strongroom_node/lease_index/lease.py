"""The stored form of a lease."""

import hashlib
import math
from typing import Any, Final

import msgspec

from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.errors import FrameInvalid

DECODE_ERRORS: Final = (FrameInvalid, msgspec.DecodeError)
"""The errors raised for a record that was corrupted on disk or through `sys/raw`."""

_EXPIRY_TOLERANCE_SECONDS: Final = 1.0
"""The times of a lease from Vault were read from its clock one after another, so they add up only approximately."""

_TIMESTAMP_LENGTH: Final = 11
_RANDOM_PART_LENGTH: Final = 17
"""Length of a lease ID's random part. Its 101 bits make the ID unguessable."""


def generate_lease_id(path: str, now: float) -> str:
    """Generate a lease ID that sorts by creation time.

    Leases that expire together are then adjacent in the store, so deleting them changes a few pages instead of one page
    per lease.
    """
    return f"{path}/{int(now * 1000):0{_TIMESTAMP_LENGTH}x}{random_base62(_RANDOM_PART_LENGTH)}"


def shorten_lease_id(lease_id: str) -> str:
    """Return the short form of a lease ID for use in other keys, for which the full ID may be too long.

    The short form is the ID's last segment. Earlier releases generated IDs that end in 24 random characters, and the
    short form of such an ID is a hash.
    """
    name = lease_id.rpartition("/")[2].partition(".")[0]  # without the suffix of a namespace
    if len(name) == _TIMESTAMP_LENGTH + _RANDOM_PART_LENGTH:
        return name
    return hashlib.sha256(lease_id.encode()).hexdigest()[:40]


class PendingCreation(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of an intent: the write-ahead record of a secret that is being created. See `sdk/intents.py`."""

    wait_seconds: float = 0.0
    """How long revocation waits after setting `is_revocation_started`, so that a creation in flight can finish."""
    second_revocation_seconds: float = msgspec.field(name="again_seconds", default=0.0)
    """The delay before revocation runs a second time; 0 if once is enough."""
    is_revocation_started: bool = msgspec.field(default=False, name="is_claimed")
    """Whether revocation has started, so that the intent can no longer become a lease."""


class Lease(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The lease of a token or a secret. Times are Unix seconds, and durations are seconds.

    A token's lease holds only `id`, `path` and `token`; its times are in the token's record. For a secret, `token` is
    the salted ID of the token whose revocation also revokes it, `kind` names the engine's `SecretType`, and `internal`
    is the data that is passed back to the engine.
    """

    id: str
    path: str
    token: str = ""
    kind: str = ""
    mount: str = ""
    mount_accessor: str = ""
    internal: dict[str, Any] = {}
    issue_time: float = 0.0
    expire_time: float = 0.0
    last_renewal: float = 0.0
    ttl: float = 0.0
    max_ttl: float = 0.0
    expiry_limit: float = msgspec.field(name="last_moment", default=0.0)
    """The cap on renewals: the expiry of the lease's batch token, or its own once its role is deleted; otherwise 0."""
    renewable: bool = False
    due: float = 0.0
    """The time of the next revocation attempt, under which the lease is indexed; 0 if it is not indexed."""
    attempts: int = 0
    error: str = ""
    is_irrevocable: bool = False
    intent: PendingCreation | None = msgspec.field(default=None, name="making")
    """Set for an intent, which is not a lease yet and is revoked when it is due. None for a lease."""
    system: str = ""
    """The name of the external system, such as a database, that holds the secret; empty if the mount has only one."""
    is_revocation_postponed: bool = msgspec.field(default=False, name="is_held")
    """Whether revocation is due but postponed, because the external system is unreachable or overloaded."""
    batch_token_origin: tuple[str, str, str, str] | None = msgspec.field(name="batch_origin", default=None)
    """The entity ID, creation path, role and label of the batch token that created the lease; otherwise None.

    They are stored here because a batch token has no record of its own. A lease that outlives the token of a deleted
    role has them too, and so may `guest_entity`.
    """
    hold_start: float = 0.0
    """For a lease that was issued while the cluster was on hold, the start of that hold, which identifies it."""
    guest_entity: tuple[str, str] | None = None
    """The namespace ID and entity ID of an ancestor namespace's batch token that created the lease, for offboarding."""
    detached_from: str = ""
    """For a lease that outlives a deleted role's token of its own namespace, the path that issued this token."""
    detached_token_keys: tuple[str, ...] = ()
    """With `detached_from`, the salted IDs and accessors of that token, and of its descendant that held the lease."""

    @property
    def is_token(self) -> bool:
        """Return whether this is the lease of a token."""
        return not self.kind

    def is_revoked_early(self, now: float) -> bool:
        """Return whether a revocation at `now` precedes the granted expiry, or was scheduled before it."""
        if self.intent is not None:
            return False
        granted_expiry = min((self.last_renewal or self.issue_time) + self.ttl, self.expiry_limit or math.inf)
        return now < self.expire_time or self.expire_time < granted_expiry - _EXPIRY_TOLERANCE_SECONDS

    def __repr__(self) -> str:
        """Omit the engine's internal data."""
        return f"<Lease {self.id}>"


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(Lease)


def encode_lease(lease: Lease) -> bytes:
    """Encode a lease for storage."""
    return _ENCODER.encode(lease)


def decode_lease(packed: bytes) -> Lease:
    """Decode a stored lease."""
    return _DECODER.decode(packed)
