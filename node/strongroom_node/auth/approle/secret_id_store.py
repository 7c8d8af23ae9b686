"""Storage of secret IDs: looked up by keyed hash, listed by accessor, and expired through a time-ordered index.

Within the mount, `secret-id/<prefix>/<hash>` holds the record and `accessor/<prefix>/<accessor>` holds the hash. Secret
IDs that expire also have an empty entry at `due/<milliseconds, 16 hexadecimal digits>/<prefix>/<hash>`.
"""

import hmac
import math
from hashlib import blake2b
from typing import Final

import msgspec

from strongroom_node.auth.approle.engine import AppRoleEngine, Role
from strongroom_storage.transaction import Transaction

SECRET_ID_PREFIX: Final = "secret-id/"
ACCESSOR_PREFIX: Final = "accessor/"
EXPIRY_INDEX: Final = "due/"


class SecretID(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The properties of a secret ID, without the secret ID itself. Times are Unix seconds, durations are seconds.

    An `expires` of 0 means no expiry, and a `uses_left` of 0 means unlimited uses.
    """

    accessor: str
    created: float
    updated: float
    ttl: float = 0.0
    expires: float = 0.0
    uses_left: int = 0
    metadata: dict[str, str] = {}
    bound_cidrs: tuple[str, ...] = ()
    token_bound_cidrs: tuple[str, ...] = ()
    is_generated: bool = False
    """Whether the server is known to have generated the secret ID. Vault and releases up to 0.9.0 do not record it."""

    def is_unexpired(self, now: float) -> bool:
        """Return whether the secret ID is unexpired. Remaining uses are not checked."""
        return not self.expires or now < self.expires


def build_secret_id_storage_key(role: Role, secret_id: str) -> str:
    """Return a secret ID's storage key: its role's prefix and its HMAC-SHA256, as in Vault.

    Reading the store therefore reveals no secret IDs, and the timing of a lookup does not show how close a guess was.
    A role of an earlier release uses keyed BLAKE2b-256 (RFC 7693, section 2.9) instead, even for new secret IDs, so
    that each secret ID has only one possible storage key.
    """
    text = secret_id.encode("utf-8", "surrogatepass")
    if role.uses_hmac:
        return f"{role.secret_id_prefix}/{hmac.digest(role.hash_key, text, 'sha256').hex()}"
    return f"{role.secret_id_prefix}/{blake2b(text, key=role.hash_key, digest_size=32).hexdigest()}"


def find_secret_id(engine: AppRoleEngine, key: str) -> SecretID | None:
    """Return the unexpired secret ID record with this key, or None."""
    stored_secret_id = engine.view.get_cached(SECRET_ID_PREFIX + key, decode)
    return (
        stored_secret_id
        if stored_secret_id is not None and stored_secret_id.is_unexpired(engine.system.now())
        else None
    )


def find_in_transaction(tx: Transaction, key: str, now: float) -> SecretID | None:
    """Return the unexpired secret ID record with this key, as the transaction sees it."""
    stored_secret_id = tx.get_cached(SECRET_ID_PREFIX + key, decode)
    return stored_secret_id if stored_secret_id is not None and stored_secret_id.is_unexpired(now) else None


def find_key_by_accessor(engine: AppRoleEngine, role: Role, accessor: str) -> str | None:
    """Return the storage key of the secret ID with this accessor, or None."""
    if not accessor or "/" in accessor:
        return None
    digest = engine.view.get(f"{ACCESSOR_PREFIX}{role.secret_id_prefix}/{accessor}")
    return None if digest is None else f"{role.secret_id_prefix}/{digest.decode()}"


def put_secret_id(tx: Transaction, key: str, secret: SecretID) -> None:
    """Write a secret ID record with its accessor and expiry index entries."""
    role_prefix, _, digest = key.partition("/")
    tx.put(SECRET_ID_PREFIX + key, encode(secret))
    tx.put(f"{ACCESSOR_PREFIX}{role_prefix}/{secret.accessor}", digest.encode())
    if secret.expires:
        tx.put(EXPIRY_INDEX + build_expiry_key(secret.expires, key), b"")


def delete_secret_id(tx: Transaction, key: str) -> None:
    """Delete a secret ID record and its index entries, if it exists."""
    secret = tx.get_cached(SECRET_ID_PREFIX + key, decode)
    if secret is None:
        return
    tx.delete(SECRET_ID_PREFIX + key)
    tx.delete(f"{ACCESSOR_PREFIX}{key.partition('/')[0]}/{secret.accessor}")
    if secret.expires:
        tx.delete(EXPIRY_INDEX + build_expiry_key(secret.expires, key))


async def consume_use(engine: AppRoleEngine, key: str) -> bool:
    """Consume one use, or return False if none is left. Concurrent logins cannot exceed the use limit."""
    now = engine.system.now()
    with engine.view.transaction() as tx:
        secret = find_in_transaction(tx, key, now)
        if secret is None:
            return False
        if secret.uses_left == 1:
            delete_secret_id(tx, key)
        else:
            updated_secret = msgspec.structs.replace(secret, uses_left=secret.uses_left - 1, updated=now)
            tx.put(SECRET_ID_PREFIX + key, encode(updated_secret))
    await tx.commit()
    return True


def build_expiry_key(expires_at: float, key: str) -> str:
    """Return the index key under `due/`. The time is rounded up, so that nothing is deleted before it expires."""
    return f"{math.ceil(expires_at * 1000):016x}/{key}"


def parse_expiry_key(expiry_key: str) -> tuple[float, str]:
    """Split an index key under `due/` into the expiry time and the secret ID's key."""
    expiry_hex, _, key = expiry_key.partition("/")
    return int(expiry_hex, 16) / 1000, key


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(SecretID).decode
