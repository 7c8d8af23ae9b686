"""Tell a record that an earlier restore has discarded from one that an operator has deleted.

A restore removes the people and credentials that were created after its snapshot. If a later snapshot is restored next,
they are absent like deleted ones, but must return. Each restore therefore stores a digest of every such record. The
digest covers the ciphertext, so that an older version of the record, with a former password, does not return.
"""

from hashlib import blake2b
from typing import Final

from strongroom_storage.entry import VALUE_BYTES_MAX

_DIGEST_BYTES: Final = 16


class DiscardedRecords:
    """The digests of the discarded records, oldest first."""

    def __init__(self, packed: bytes = b"") -> None:
        offsets = range(0, len(packed), _DIGEST_BYTES)
        self._digests = dict.fromkeys(packed[offset : offset + _DIGEST_BYTES] for offset in offsets)

    def add(self, key: bytes, payload: bytes) -> None:
        """Record that this restore discards a record."""
        self._digests[_compute_digest(key, payload)] = None

    def remove(self, key: bytes, payload: bytes) -> bool:
        """Return whether a record was discarded. It returns with this restore, so its next absence is a deletion."""
        digest = _compute_digest(key, payload)
        is_discarded = digest in self._digests
        self._digests.pop(digest, None)
        return is_discarded

    def encode(self) -> bytes:
        """Return the latest 65,536 digests, which fill one value. The records of earlier ones count as deleted."""
        return b"".join(self._digests)[-VALUE_BYTES_MAX:]


def _compute_digest(key: bytes, payload: bytes) -> bytes:
    return blake2b(key + b"\x00" + payload, digest_size=_DIGEST_BYTES).digest()
