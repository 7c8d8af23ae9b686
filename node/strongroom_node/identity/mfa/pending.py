"""Logins that are waiting for MFA validation.

They are stored, so that the validation request may reach another node or a new active node. The request ID proves
the first factor, and storage keys are not encrypted, so a login is stored under the hash of its ID. Before storage
format 6, it was stored under the ID itself.
"""

import hashlib
import math
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node.identity.alias_metadata import MetadataUpdate
from strongroom_node.identity.keys import is_id
from strongroom_node.identity.memberships import GroupUpdate
from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PENDING_TTL_SECONDS: Final = 300.0
"""TTL of a pending login, as in Vault. It is long enough for the user to fetch a phone."""
_EXPIRED_DELETIONS_MAX: Final = 16
"""Number of expired logins that each new login deletes, so that no background cleanup is needed."""
_MILLISECONDS_PER_SECOND: Final = 1000
_GROUP_UPDATE: Final = "pending-group-update"
_METADATA_UPDATE: Final = "pending-metadata-update"
"""The keys of a login's updates in `auth`. Releases up to 0.9.0 also store them in `record_indexes`."""


class DeferredUpdates(NamedTuple):
    """The changes to an entity that wait until its login has passed MFA, because they apply to its earlier tokens."""

    groups: GroupUpdate | None = None
    metadata: MetadataUpdate | None = None


class PendingLogin(msgspec.Struct, frozen=True, kw_only=True):
    """A pending login and its origin. It expires at `expire_time` (Unix seconds).

    `record_indexes` maps the key of each mount record that the login depends on to the index of its last change.
    `auth` uses the field names of the first release.
    """

    auth: dict[str, Any]
    path: str
    accessor: str
    address: str
    expire_time: float = msgspec.field(name="ends")
    record_indexes: dict[str, int] = msgspec.field(name="changes", default_factory=dict)
    entity_generation: int = 0
    new_secrets: dict[str, TOTP] = {}
    """The TOTP secrets of a self-enrollment, by method ID. The entity gets one only if the login passes with it."""

    @property
    def entity_id(self) -> str:
        """Return the ID of the caller's entity."""
        return str(self.auth["entity_id"])

    @property
    def updates(self) -> DeferredUpdates:
        """Return the changes that wait for the validation."""
        return DeferredUpdates(
            GroupUpdate(*self.auth[_GROUP_UPDATE]) if _GROUP_UPDATE in self.auth else None,
            MetadataUpdate(*self.auth[_METADATA_UPDATE]) if _METADATA_UPDATE in self.auth else None,
        )

    @property
    def login(self) -> Login:
        """Return the login, without the alias data that was used to resolve its entity."""
        token = msgspec.convert({**self.auth, "type": self.auth["token_type"]}, TokenParams)
        return Login(
            records=tuple(self.record_indexes), token=token, **{name: self.auth[name] for name in _STORED_FIELDS}
        )

    def __repr__(self) -> str:
        """Omit the login result."""
        return f"<Pending login at {self.path}>"


_STORED_FIELDS: Final = ("display_name", "metadata", "internal")
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(PendingLogin).decode


class PendingLogins:
    """Store of pending logins, which are found by the MFA request ID that the caller received."""

    def __init__(self, store: MFAStore) -> None:
        """Use the storage view and the clock of the MFA store."""
        self._view, self._now = store.view, store.now

    async def store(
        self,
        login: Login,
        entity_id: str,
        *,
        path: str,
        accessor: str,
        address: str,
        record_indexes: dict[str, int],
        entity_generation: int = 0,
        group_update: GroupUpdate | None = None,
        metadata_update: MetadataUpdate | None = None,
    ) -> str:
        """Store a login that must still pass MFA, and return its ID."""
        request_id, now = random_uuid(), self._now()
        name = _hash_id(request_id)
        auth = {
            **msgspec.structs.asdict(login.token),
            **{name: getattr(login, name) for name in _STORED_FIELDS},
            "token_type": login.token.type,
            "entity_id": entity_id,
        }
        if group_update is not None:
            auth[_GROUP_UPDATE] = group_update
        if metadata_update is not None:
            auth[_METADATA_UPDATE] = metadata_update
        pending = PendingLogin(
            auth=auth,
            path=path,
            accessor=accessor,
            address=address,
            expire_time=now + PENDING_TTL_SECONDS,
            record_indexes=record_indexes,
            entity_generation=entity_generation,
        )
        with self._view.transaction() as tx:
            for expiry_key in tx.walk(records.LOGIN_EXPIRY_PREFIX, limit=_EXPIRED_DELETIONS_MAX):
                if int(expiry_key.partition("/")[0], 16) <= now * _MILLISECONDS_PER_SECOND:
                    tx.delete(records.LOGIN_EXPIRY_PREFIX + expiry_key)
                    tx.delete(records.LOGIN_PREFIX + expiry_key.partition("/")[2])
            tx.put(records.LOGIN_PREFIX + name, _encode(pending))
            tx.put(_build_expiry_key(name, pending), b"")
        await tx.commit()
        return request_id

    def get(self, login_id: str) -> PendingLogin | None:
        """Return a pending login, or None if it is unknown or has expired."""
        pending = self._find_login(self._view, login_id)[1]
        if pending is not None:
            pending.record_indexes.pop(_GROUP_UPDATE, None)
            pending.record_indexes.pop(_METADATA_UPDATE, None)
        return pending

    async def add_new_secret(self, login_id: str, method_id: str, secret: TOTP) -> None:
        """Attach a TOTP secret to a pending login, in place of an earlier one.

        Raises BadRequest if the login is gone, or if a reader of the storage could know its ID.
        """
        with self._view.transaction() as tx:
            name, pending = self._find_login(tx, login_id)
            if pending is None:
                raise BadRequest("invalid request ID")
            if name == login_id:
                raise BadRequest("invalid request ID for self-enrollment: log in again")
            pending = msgspec.structs.replace(pending, new_secrets={**pending.new_secrets, method_id: secret})
            tx.put(records.LOGIN_PREFIX + name, _encode(pending))
        await tx.commit()

    async def consume(self, login_id: str) -> PendingLogin | None:
        """Remove and return an unexpired pending login. Only the first of several callers receives it."""
        with self._view.transaction() as tx:
            name, pending = self._find_login(tx, login_id)
            if pending is not None:
                tx.delete(records.LOGIN_PREFIX + name)
                tx.delete(_build_expiry_key(name, pending))
        await tx.commit()
        return pending

    def _find_login(self, reader: StorageView | Transaction, login_id: str) -> tuple[str, PendingLogin | None]:
        """Return the name under which an unexpired login is stored, and the login."""
        if not is_id(login_id):  # in every release, this rejects a hash that was copied from the storage
            return "", None
        for name in (_hash_id(login_id), login_id):
            record = reader.get(records.LOGIN_PREFIX + name)
            if record is not None and self._now() < (pending := _decode(record)).expire_time:
                return name, pending
        return "", None


def _hash_id(login_id: str) -> str:
    """Hash a request ID. The server generates its 122 random bits, so a salt would add nothing."""
    return hashlib.sha256(login_id.encode()).hexdigest()


def _build_expiry_key(name: str, pending: PendingLogin) -> str:
    return f"{records.LOGIN_EXPIRY_PREFIX}{math.ceil(pending.expire_time * _MILLISECONDS_PER_SECOND):016x}/{name}"
