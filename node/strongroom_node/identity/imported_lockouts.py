"""The user lockouts that `operator takeover` imported from a Vault or OpenBao backup.

Other lockouts exist only in memory. Imported lockouts are stored, because no node here saw the failed logins.
"""

import hashlib
from typing import Final

import msgspec

from strongroom_node.identity.lockout import LockoutTables, UserKey, build_user_key
from strongroom_node.sdk.internal.keyed_hash import KeyedHash
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_PREFIX: Final = "core/takeover/lockouts/"
SALT_NAME: Final = "salt"
_HASH: Final = KeyedHash(SALT_NAME)
_PAGE_SIZE: Final = 256


class ImportedLockout(msgspec.Struct, frozen=True):
    """A user's lockout, which expires at `locked_until`, in Unix seconds."""

    namespace_id: str
    accessor: str
    alias: str
    locked_until: float = msgspec.field(name="until")


_decode_lockout: Final = msgspec.msgpack.Decoder(ImportedLockout).decode


class ImportedLockouts:
    """The stored lockouts of all namespaces."""

    def __init__(self, barrier: Barrier) -> None:
        self._view = barrier.view(_PREFIX)
        self._loaded_lockouts: list[ImportedLockout] = []

    def put(self, tx: Transaction, lockout: ImportedLockout) -> None:
        """Store a lockout, unless a longer one is stored for the same user under another spelling of the alias."""
        _HASH.ensure_salt(tx.for_view(self._view))
        key = _build_key(tx.for_view(self._view), lockout.namespace_id, build_user_key(lockout.accessor, lockout.alias))
        stored = tx.for_view(self._view).get(key)
        if stored is None or _decode_lockout(stored).locked_until < lockout.locked_until:
            tx.for_view(self._view).put(key, msgspec.msgpack.encode(lockout))

    async def load(self, tables: LockoutTables, now: float) -> None:
        """Copy the lockouts into the tables of a node that became active, and delete those that have expired."""
        # Remove the previously loaded lockouts first, because another node may have unlocked those users since then.
        while self._loaded_lockouts:
            lockout = self._loaded_lockouts.pop()
            user = build_user_key(lockout.accessor, lockout.alias)
            tables.restore_user(lockout.namespace_id, user)
            if tables.locked.get_users(lockout.namespace_id).get(user) == lockout.locked_until:
                tables.locked.pop(lockout.namespace_id, user)
        after = ""
        while keys := self._view.walk("", after, _PAGE_SIZE):
            with self._view.transaction() as tx:
                for key in keys:
                    if key != SALT_NAME:
                        self._load_record(tx, key, tables, now)
            await tx.commit()
            after = keys[-1]

    def _load_record(self, tx: Transaction, key: str, tables: LockoutTables, now: float) -> None:
        stored = tx.get(key)
        if stored is None:
            return  # an unlock is in flight
        lockout = _decode_lockout(stored)
        if lockout.locked_until <= now:
            tx.delete(key)
            return
        tables.locked.put(lockout.namespace_id, build_user_key(lockout.accessor, lockout.alias), lockout.locked_until)
        self._loaded_lockouts.append(lockout)

    def delete_in_transaction(self, tx: Transaction, namespace_id: str, accessor: str, alias: str) -> None:
        """Delete a user's lockout if it is stored, so that no later active node loads it."""
        key = _build_key(self._view, namespace_id, build_user_key(accessor, alias))
        if self._view.get_modify_index(key):
            tx.for_view(self._view).delete(key)


def _build_key(reader: StorageView | Transaction, namespace_id: str, user: UserKey) -> str:
    """Build a lockout's storage key. It is a hash, because keys are not encrypted and an AppRole alias is a role ID."""
    name = repr((namespace_id, *user))
    return _HASH.compute(reader, name) or hashlib.sha256(name.encode()).hexdigest()
