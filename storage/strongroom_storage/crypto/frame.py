"""The format of an encrypted value: key term (4 bytes, big-endian) | version (1) | nonce (12) | ciphertext | tag (16).

The path is authenticated but not stored, so an entry that is moved to another path fails to decrypt.
"""

from struct import Struct
from typing import Final

from strongroom_storage.crypto.aead import AEAD, NONCE_BYTES, TAG_BYTES
from strongroom_storage.errors import FrameInvalid

VERSION: Final = 1
HEADER: Final = Struct(">IB")
OVERHEAD_BYTES: Final = HEADER.size + NONCE_BYTES + TAG_BYTES


def seal_frame(key: AEAD, term: int, path: bytes, plaintext: bytes) -> bytes:
    """Encrypt one entry with the key of a term. Raises KeyTermExhausted after 2**32 frames under one key.

    `BarrierKeys.encrypt_record` builds the same bytes with a precomputed header: change both together.
    """
    return HEADER.pack(term, VERSION) + key.seal(plaintext, path)


def read_frame_term(record: bytes, offset: int = 0) -> int:
    """Return the key term of the frame at `offset`. Raises FrameInvalid."""
    if len(record) < offset + OVERHEAD_BYTES:
        raise FrameInvalid("a frame is truncated")
    term, version = HEADER.unpack_from(record, offset)
    if version != VERSION:
        raise FrameInvalid(f"a frame has version {version}; this release supports {VERSION}")
    return int(term)


def open_frame(key: AEAD, path: bytes, record: bytes, offset: int = 0) -> bytes:
    """Decrypt the frame at `offset`. Raises FrameInvalid if the frame was modified or the path differs.

    The header is not associated data: a modified term selects another key, and a modified version is rejected.
    """
    return key.open(record, path, offset + HEADER.size)
