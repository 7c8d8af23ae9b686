"""The keys that hold one record of the API, and its version, for conditional writes.

A version is a hash of ciphertext. Every write encrypts with a new nonce, so a version never repeats, and a guess of
the record's contents cannot be tested against it. All nodes store the same ciphertext.
"""

import hashlib
from collections.abc import Sequence
from typing import Final

from strongroom_storage.entry import BODY_OFFSET, encode_key
from strongroom_storage.overlay import Overlay
lazy from strongroom_storage.barrier.barrier import Barrier

_VERSION_BYTES: Final = 16


class RecordKeys:
    """The full keys of a record. The first exists whenever the record does.

    A key that ends with a slash represents the names below it, such as the members of a group.
    """

    __slots__ = ("_barrier", "_keys")

    def __init__(self, barrier: Barrier, keys: Sequence[str]) -> None:
        self._barrier = barrier
        self._keys = keys

    def compute_version(self) -> str:
        """Return the version of the applied state. An absent record has one too."""
        self._barrier.require_unsealed()
        digest = hashlib.sha256()
        for key in self._keys:
            if key.endswith("/"):
                content = "\0".join(self._barrier.root_view.walk(key)).encode()
            else:
                content = (self._barrier.backend.get(encode_key(key)) or b"")[BODY_OFFSET:]
            digest.update(hashlib.sha256(content).digest())
        return digest.digest()[:_VERSION_BYTES].hex()

    def read_current_state(self) -> tuple[bool, str | None]:
        """Return whether a transaction sees the record, and its version, which is None while a write is in flight."""
        with self._barrier.root_view.transaction() as tx:
            exists = tx.get(self._keys[0]) is not None
        return exists, None if self.is_written_by(self._barrier.in_flight) else self.compute_version()

    def is_written_by(self, writes: Overlay) -> bool:
        """Return whether these writes change the record."""
        return any(
            (writes.seek(key) or b"").startswith(key) if key.endswith(b"/") else key in writes.values
            for key in map(str.encode, self._keys)
        )
