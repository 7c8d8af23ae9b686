"""A plugin's storage, in which a key may be longer than the store allows.

A key that fits is stored as it is. A longer one is stored at `.long-keys/<head><SHA-256 of the key>`, as the key, a NUL
and the value. The head is the key's leading directories, so that a listing reads only the records below one head.
"""

from hashlib import sha256
from typing import Final

from strongroom_storage.entry import KEY_BYTES_MAX
from strongroom_storage.errors import KeyInvalid, KeyTooLong
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PLUGIN_KEY_BYTES_MAX: Final = 32_768
"""The limit of Vault's Raft storage."""

_LONG_PREFIX: Final = ".long-keys/"
_HEAD_BYTES_MAX: Final = 256
"""Leaves room for the prefixes of a namespace and a mount, and for the digest."""


class PluginStorage:
    """The records of one mount, under the keys that its plugin uses."""

    def __init__(self, view: StorageView) -> None:
        self._view = view

    def get(self, key: str) -> bytes | None:
        """Return a key's value, or None."""
        if not key or key.endswith("/"):
            return None
        if self._fits(key):
            return self._view.get(key)
        record = self._view.get(_locate(key))
        return None if record is None else record.partition(b"\0")[2]

    def put(self, tx: Transaction, key: str, value: bytes) -> None:
        """Write a value. Raises InputRefused."""
        if self._fits(key):
            tx.put(key, value)
        else:
            tx.put(_locate(key), key.encode() + b"\0" + value)

    def delete(self, tx: Transaction, key: str) -> None:
        """Delete a key, if it exists."""
        tx.delete(key if self._fits(key) else _locate(key))

    def list_page(self, directory: str, after: str = "", limit: int = -1) -> list[str]:
        """Return the sorted names in a directory that follow `after`, like `StorageView.list_page`."""
        if directory and not directory.endswith("/"):
            directory += "/"
        names = {name for name in self._list_long_names(directory) if name > after}
        if self._fits(directory):
            # A long name is not a position that the store can seek, so start before it and filter.
            start, count = (after, limit) if self._fits(directory + after) else ("", -1)
            page = self._view.list_page(directory, start, count + 1 if count >= 0 else -1)
            names.update(name for name in page if name > after and directory + name != _LONG_PREFIX)
        return sorted(names)[: limit if limit >= 0 else None]

    def _list_long_names(self, directory: str) -> set[str]:
        head = _get_head(directory)
        names = set()
        for stored_name in self._view.list_page(_LONG_PREFIX + head):
            if not stored_name.endswith("/"):
                key = (self._view.get(_LONG_PREFIX + head + stored_name) or b"").partition(b"\0")[0].decode()
                if key.startswith(directory):
                    name, slash, _ = key[len(directory) :].partition("/")
                    names.add(name + slash)
            elif head == directory:
                names.add(stored_name)
        return names

    def _fits(self, key: str) -> bool:
        return len((self._view.prefix + key).encode()) <= KEY_BYTES_MAX and not key.startswith(_LONG_PREFIX)


def decode_record(stored_key: str, record: bytes) -> tuple[str, bytes]:
    """Return the key and the value that the plugin has written, given a record of its mount."""
    if not stored_key.startswith(_LONG_PREFIX):
        return stored_key, record
    key, _, value = record.partition(b"\0")
    return key.decode(), value


def _get_head(key: str) -> str:
    start = key.encode()[:_HEAD_BYTES_MAX]
    return start[: start.rfind(b"/") + 1].decode()


def _locate(key: str) -> str:
    """Return where a long key is stored. Raises KeyInvalid or KeyTooLong, by the store's other rules for keys."""
    encoded = key.encode()
    if len(encoded) > PLUGIN_KEY_BYTES_MAX:
        raise KeyTooLong(f"the path is longer than {PLUGIN_KEY_BYTES_MAX} bytes")
    if key.endswith("/") or "\0" in key or ".." in key.split("/"):
        raise KeyInvalid("a key must not end with a slash, or contain a NUL character or a parent reference")
    return _LONG_PREFIX + _get_head(key) + sha256(encoded).hexdigest()
