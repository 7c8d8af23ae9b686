"""Logins that are waiting for MFA validation.

They are stored, so that the validation request may reach another node or a new active node.
"""

import math
from typing import Any, Final

import msgspec

from strongroom_node.identity.keys import is_id
from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.crypto.entropy import random_uuid

PENDING_TTL_SECONDS: Final = 300.0
"""TTL of a pending login, as in Vault. It is long enough for the user to fetch a phone."""
_EXPIRED_DELETIONS_MAX: Final = 16
"""Number of expired logins that each new login deletes, so that no background cleanup is needed."""
_MILLISECONDS_PER_SECOND: Final = 1000


class PendingLogin(msgspec.Struct, frozen=True, kw_only=True):
    """A pending login and its origin. It expires at `expire_time` (Unix seconds).

    `record_indexes` maps the key of each mount record that the login depends on to the index of its last change.
    `auth` uses the field names of the first release, whose nodes may handle the validation during a rolling upgrade.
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
    """Store of pending logins, keyed by the MFA request ID that the caller received."""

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
    ) -> str:
        """Store a pending login and return its ID."""
        request_id, now = random_uuid(), self._now()
        auth = {
            **msgspec.structs.asdict(login.token),
            **{name: getattr(login, name) for name in _STORED_FIELDS},
            "token_type": login.token.type,
            "entity_id": entity_id,
        }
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
            tx.put(records.LOGIN_PREFIX + request_id, _encode(pending))
            tx.put(_build_expiry_key(request_id, pending), b"")
        await tx.commit()
        return request_id

    def get(self, login_id: str) -> PendingLogin | None:
        """Return a pending login, or None if it is unknown or has expired."""
        return self._decode_if_unexpired(self._view.get(records.LOGIN_PREFIX + login_id)) if is_id(login_id) else None

    async def add_new_secret(self, login_id: str, method_id: str, secret: TOTP) -> None:
        """Attach a TOTP secret to a pending login, in place of an earlier one. Raises BadRequest if it is gone."""
        with self._view.transaction() as tx:
            pending = self._decode_if_unexpired(tx.get(records.LOGIN_PREFIX + login_id))
            if pending is None:
                raise BadRequest("invalid request ID")
            pending = msgspec.structs.replace(pending, new_secrets={**pending.new_secrets, method_id: secret})
            tx.put(records.LOGIN_PREFIX + login_id, _encode(pending))
        await tx.commit()

    async def consume(self, login_id: str) -> PendingLogin | None:
        """Remove and return an unexpired pending login. Only the first of several callers receives it."""
        with self._view.transaction() as tx:
            pending = self._decode_if_unexpired(tx.get(records.LOGIN_PREFIX + login_id))
            if pending is not None:
                tx.delete(records.LOGIN_PREFIX + login_id)
                tx.delete(_build_expiry_key(login_id, pending))
        await tx.commit()
        return pending

    def _decode_if_unexpired(self, record: bytes | None) -> PendingLogin | None:
        pending = None if record is None else _decode(record)
        return pending if pending is not None and self._now() < pending.expire_time else None


def _build_expiry_key(login_id: str, pending: PendingLogin) -> str:
    return f"{records.LOGIN_EXPIRY_PREFIX}{math.ceil(pending.expire_time * _MILLISECONDS_PER_SECOND):016x}/{login_id}"
