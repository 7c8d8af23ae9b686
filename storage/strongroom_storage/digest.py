"""The digest of a store: a checksum of all its records that each write updates in constant time.

It is the sum of the squares of each record's CRC-32. A write subtracts the term of the old record and adds that of the
new one, so corruption remains visible even after the corrupt record is overwritten. Without the squares, the same
bit flip in two records could cancel out, because a CRC is linear. The digest detects faults, and is not a MAC.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple
from zlib import crc32

DIGEST_KEY: Final = b"\x00"
"""The key of the stored digest. It sorts first, and is not part of the store's content."""

_DIGEST_BYTES: Final = 16
_CRC_BYTES: Final = 4


class StoredDigest(NamedTuple):
    """A digest, and the record of `APPLIED_KEY` at the time that it was written (empty if there was none).

    Releases up to 0.5.0 apply entries without updating the digest. It is then stale, which `position` shows.
    """

    value: int
    position: bytes


def compute_digest(items: Iterable[tuple[bytes, bytes]]) -> int:
    """Compute the digest of (key, record) pairs in any order. The digests of disjoint batches add up."""
    digest = 0
    for key, record in items:
        checksum = crc32(record, crc32(key))
        digest += checksum * checksum
    return digest


def encode_digest(value: int, position: bytes) -> bytes:
    """Encode the record of `DIGEST_KEY`. The value can be negative after a corrupt record was deleted."""
    body = value.to_bytes(_DIGEST_BYTES, signed=True) + position
    return crc32(body).to_bytes(_CRC_BYTES) + body


def decode_digest(record: bytes | None) -> StoredDigest | None:
    """Decode the record of `DIGEST_KEY`, or return None if it is missing or corrupt."""
    if record is None or len(record) < _CRC_BYTES + _DIGEST_BYTES:
        return None
    body = record[_CRC_BYTES:]
    if int.from_bytes(record[:_CRC_BYTES]) != crc32(body):
        return None
    return StoredDigest(int.from_bytes(body[:_DIGEST_BYTES], signed=True), body[_DIGEST_BYTES:])
