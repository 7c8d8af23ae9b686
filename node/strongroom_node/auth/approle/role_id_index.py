"""The index from a role ID to its role's name. An operator may choose a guessable ID, so its hash is keyed."""

from hashlib import blake2b
from typing import Final

from strongroom_node.sdk.internal.keyed_hash import KeyedHash
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PREFIX: Final = "role-id-index/"
LEGACY_PREFIX: Final = "role-id/"
"""The entries from before storage format 7, under a hash without a key."""

_HASH: Final = KeyedHash(f"{PREFIX}salt")


def find_role_name(reader: StorageView | Transaction, role_id: str) -> str | None:
    """Return the name of the role with exactly this ID, or None."""
    name = reader.get(_build_key(reader, role_id)) or reader.get(_build_legacy_key(role_id))
    return None if name is None else name.decode()


def put_entry(tx: Transaction, role_id: str, name: str) -> None:
    """Index a role ID that has no entry."""
    _HASH.ensure_salt(tx)
    tx.put(_build_key(tx, role_id), name.encode())


def delete_entry(tx: Transaction, role_id: str) -> None:
    """Delete a role ID's entry."""
    for key in (_build_key(tx, role_id), _build_legacy_key(role_id)):
        if tx.get(key) is not None:  # a deletion writes its key to the log
            tx.delete(key)


def _build_key(reader: StorageView | Transaction, role_id: str) -> str:
    digest = _HASH.compute(reader, role_id)
    return PREFIX + digest if digest else _build_legacy_key(role_id)


def _build_legacy_key(role_id: str) -> str:
    return LEGACY_PREFIX + blake2b(role_id.encode("utf-8", "surrogatepass"), digest_size=32).hexdigest()
