"""The index from an entity alias's mount and name to the alias and its entity.

An AppRole alias is named after the role ID, which is a credential, and storage keys are not encrypted. Such an alias
is therefore indexed under a keyed hash of its name. An entry from before storage format 7 has the name itself or a
public hash, and moves at the next login or in the background.
"""

from hashlib import blake2b
from typing import Final

from strongroom_node.identity import keys
from strongroom_node.identity.records import Alias
from strongroom_node.sdk.internal.keyed_hash import KeyedHash
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_DIGEST_BYTES: Final = 16
_KEYED_HASH: Final = KeyedHash(keys.ALIAS_SALT)
_KEYED_MARK: Final = "$"
"""Precedes a keyed hash. No encoded name starts with it."""


def find_entry(reader: StorageView | Transaction, accessor: str, name: str) -> tuple[str, str] | None:
    """Return the IDs of the alias with this name and of its entity, or None."""
    key = _build_plain_key(accessor, name)
    entry = reader.get(key) or reader.get(_hash_key(reader, key)) or reader.get(_hash_key_publicly(key))
    return None if entry is None else keys.unpack_pair(entry)


def put_entry(tx: Transaction, alias: Alias) -> None:
    """Index an alias, in place of any entry for its name."""
    delete_entry(tx, alias)
    key = _build_plain_key(alias.mount_accessor, alias.name)
    if _needs_hash(alias):
        _KEYED_HASH.ensure_salt(tx)
        key = _hash_key(tx, key)
    tx.put(key, keys.pack_pair(alias.id, alias.owner))


def delete_entry(tx: Transaction, alias: Alias) -> None:
    """Delete an alias's entry."""
    plain_key = _build_plain_key(alias.mount_accessor, alias.name)
    for key in (plain_key, _hash_key(tx, plain_key), _hash_key_publicly(plain_key)):
        if tx.get(key) is not None:  # a deletion writes its key to the log
            tx.delete(key)


def has_outdated_entry(reader: StorageView | Transaction, alias: Alias) -> bool:
    """Return whether an alias is indexed under a name that should be hashed."""
    return _needs_hash(alias) and reader.get(_build_plain_key(alias.mount_accessor, alias.name)) is not None


def list_unkeyed_names(view: StorageView, accessor: str, after: str, limit: int) -> list[str]:
    """Return a page of an AppRole mount's stored names that are due for a keyed hash, and seek past the others."""
    prefix = f"{keys.ALIAS_NAME}{accessor}/"
    names = [name for name in view.list_page(prefix, after, limit) if not name.startswith(_KEYED_MARK)]
    return names or view.list_page(prefix, max(after, f"{_KEYED_MARK}~"), limit)


def _needs_hash(alias: Alias) -> bool:
    return alias.mount_type == "approle"


def _build_plain_key(accessor: str, name: str) -> str:
    return f"{keys.ALIAS_NAME}{accessor}/{keys.encode_name(name)}"


def _hash_key(reader: StorageView | Transaction, plain_key: str) -> str:
    """Replace a key's name with a keyed hash, or with the public one while there is no salt."""
    digest = _KEYED_HASH.compute(reader, plain_key)
    return f"{plain_key.rpartition('/')[0]}/{_KEYED_MARK}{digest}" if digest else _hash_key_publicly(plain_key)


def _hash_key_publicly(plain_key: str) -> str:
    """Replace a key's name with a hash, which the mount's accessor salts. No encoded name starts with `#`."""
    return f"{plain_key.rpartition('/')[0]}/#{blake2b(plain_key.encode(), digest_size=_DIGEST_BYTES).hexdigest()}"
