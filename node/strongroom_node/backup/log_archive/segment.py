"""The format of a segment: consecutive log entries, encrypted as a whole. No I/O.

Layout: magic and version (8) | key term (4) | salt (32) | nonce (12) | ciphertext | tag (16). The key is derived from
the barrier's key of that term and the random salt, so it encrypts one message, however many nodes or copies of the
cluster write at once. The header and the segment's name are associated data.
"""

import hashlib
from struct import Struct
from typing import Final

import msgspec
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongroom_cluster.command import COMMAND_BYTES_MAX
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.names import SegmentName
from strongroom_storage.barrier.keyring import Keyring, KeyTerm
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import FrameInvalid

COMMANDS_BYTES_MAX: Final = 2 << 20
"""The commands in one segment, unless a single one is larger. Encrypting and hashing this much takes 10 ms."""

SEGMENT_BYTES_MAX: Final = COMMAND_BYTES_MAX + COMMANDS_BYTES_MAX

_MAGIC: Final = b"STRGLOG\x01"
_SALT_BYTES: Final = 32
_HEADER: Final = Struct(f">8sI{_SALT_BYTES}s")
_HKDF_INFO: Final = b"strongroom log segment 1"


class SegmentEntry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A log entry with a command, which was committed no later than `time_micros`."""

    index: int
    time_micros: int
    command: bytes


class SnapshotReference(msgspec.Struct, frozen=True):
    """A snapshot of the segment's timeline. `sums` is its `SHA256SUMS`, which covers its index and its whole state."""

    sums: bytes
    time_micros: int


class Segment(msgspec.Struct, frozen=True):
    """The content of a segment. `parent_digest` is the SHA-256 of the previous segment's object.

    Entries up to `last_estimated_index` may have been committed long before their time. With `has_clock_step`, any
    entry may also have been committed after it. No entry needs a format above `storage_format`, which 0.5.0 omits.
    """

    parent_digest: bytes
    entries: list[SegmentEntry]
    snapshot: SnapshotReference | None = None
    last_estimated_index: int = 0
    has_clock_step: bool = False
    storage_format: int = 5


_decode_segment: Final = msgspec.msgpack.Decoder(Segment).decode


def encrypt_segment(name: SegmentName, segment: Segment, key_term: KeyTerm) -> bytes:
    """Return the object of a segment."""
    salt = random_bytes(_SALT_BYTES)
    header = _HEADER.pack(_MAGIC, key_term.term, salt)
    return header + _derive_cipher(key_term, salt).seal(msgspec.msgpack.encode(segment), header + name.path.encode())


def decrypt_segment(name: SegmentName, data: bytes, keyring: Keyring) -> Segment:
    """Authenticate and decode the object of a segment. Raises ArchiveError, whose message lacks the subject."""
    term = read_key_term(data)
    key_term = next((candidate for candidate in keyring.terms if candidate.term == term), None)
    if key_term is None:
        raise ArchiveError(f"needs key term {term}, which these keys lack: it was written after a rekey, or modified")
    header = data[: _HEADER.size]
    try:
        cipher = _derive_cipher(key_term, header[-_SALT_BYTES:])
        segment = _decode_segment(cipher.open(data, header + name.path.encode(), _HEADER.size))
    except FrameInvalid:
        raise ArchiveError("failed authentication: it was modified or renamed, or other keys encrypted it") from None
    except msgspec.DecodeError, RecursionError, UnicodeDecodeError:
        raise ArchiveError("has content that this version cannot read") from None
    if segment.storage_format > LATEST_FORMAT:
        raise ArchiveError(f"has storage format {segment.storage_format}, which needs a newer version")
    return segment


def read_key_term(data: bytes) -> int:
    """Return the key term in a segment's header, which is not authenticated yet. Raises ArchiveError."""
    if len(data) < _HEADER.size or not data.startswith(_MAGIC):
        raise ArchiveError("is truncated, is not a segment, or was written by a newer version")
    return int(_HEADER.unpack_from(data)[1])


def compute_digest(data: bytes) -> bytes:
    """Return the digest with which the next segment refers to a segment's object."""
    return hashlib.sha256(data).digest()


def _derive_cipher(key_term: KeyTerm, salt: bytes) -> AEAD:
    return AEAD(HKDF(hashes.SHA256(), KEY_BYTES, salt, _HKDF_INFO).derive(key_term.key.reveal()))
