"""Hash a credential for a storage key. Keys are not encrypted, so a plain hash would confirm a guess offline."""

from hashlib import blake2b
from typing import Final, NamedTuple

from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_SALT_BYTES: Final = 32
_DIGEST_BYTES: Final = 16


class KeyedHash(NamedTuple):
    """A hash function whose secret salt is the record at `salt_path`."""

    salt_path: str

    def ensure_salt(self, tx: Transaction) -> None:
        """Create the salt, unless it exists."""
        if tx.get(self.salt_path) is None:
            tx.put(self.salt_path, random_bytes(_SALT_BYTES))

    def compute(self, reader: StorageView | Transaction, text: str) -> str:
        """Return the hash in hexadecimal, or "" while there is no salt."""
        salt = reader.get_cached(self.salt_path, bytes)
        if salt is None:
            return ""
        return blake2b(text.encode("utf-8", "surrogatepass"), key=salt, digest_size=_DIGEST_BYTES).hexdigest()
