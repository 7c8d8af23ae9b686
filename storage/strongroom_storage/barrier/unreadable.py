"""The stored records that this process has failed to decrypt."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from strongroom_storage.backend import Backend
from strongroom_storage.errors import FrameInvalid, StorageError

KEYS_MAX: Final = 64
"""More keys would add nothing: the store is repaired as a whole."""


def format_key(key: bytes) -> str:
    """Return a storage key, which may be corrupt, as printable text. A printable key is unchanged, for `sys/raw`."""
    text = key.decode(errors="surrogateescape")
    return text if text.isprintable() else repr(key)[2:-1]


class UnreadableRecords:
    """Tracks records until they are repaired, overwritten or deleted. `decrypt` calls `report` when it fails."""

    def __init__(self, backend: Backend, decrypt: Callable[[bytes, bytes], bytes]) -> None:
        self.on_found: list[Callable[[bytes], None]] = []
        self._backend = backend
        self._decrypt = decrypt
        self._keys: set[bytes] = set()

    def report(self, key: bytes, record: bytes) -> None:
        """Record a failed decryption, unless the record is not the stored one."""
        if key not in self._keys and len(self._keys) < KEYS_MAX and self._backend.get(key) == record:
            self._keys.add(key)
            for listener in self.on_found:
                listener(key)

    def is_corrupt(self, key: bytes, record: bytes) -> bool:
        """Return whether a record fails to decrypt. Raises StorageError if the keys are unavailable."""
        try:
            self._decrypt(key, record)
        except FrameInvalid:
            return True
        return False

    def recheck(self, key: bytes) -> None:
        """Decrypt a stored record, and add or remove its key accordingly."""
        with suppress(StorageError):
            record = self._backend.get(key)
            if record is None or not self.is_corrupt(key, record):
                self._keys.discard(key)

    def list_keys(self) -> list[bytes]:
        """Return the keys of the records that still fail to decrypt."""
        for key in list(self._keys):
            self.recheck(key)
        return sorted(self._keys)

    def find_copy_blocker(self) -> str:
        """Return why the store must not be copied to a backup or another site, or ""."""
        keys = self.list_keys()
        if not keys:
            return ""
        return (
            f"the store is not copied while its record {format_key(keys[0])} is corrupt: run `strongroom operator"
            " raft verify`, and delete the record through sys/raw if no node has a good copy"
        )
