"""An envelope that holds an encrypted key and the ID of the key that encrypted it.

Layout: "SRK" | version (1) | length of the key id (1) | key id | nonce (12) | ciphertext | tag (16).
Everything before the nonce is associated data.
"""

from typing import Final

from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed

KEY_ID_BYTES_MAX: Final = 255
_MAGIC: Final = b"SRK\x01"
_KEY_ID_OFFSET: Final = len(_MAGIC) + 1


def seal_envelope(key: bytes, key_id: str, plaintext: bytes) -> bytes:
    """Encrypt `plaintext` under the 32-byte `key` called `key_id`.

    Raises SealConfigInvalid for an id over 255 bytes.
    """
    key_id_bytes = key_id.encode()
    if len(key_id_bytes) > KEY_ID_BYTES_MAX:
        raise SealConfigInvalid(f"a key id is longer than {KEY_ID_BYTES_MAX} bytes")
    header = _MAGIC + bytes((len(key_id_bytes),)) + key_id_bytes
    return header + AEAD(key).seal(plaintext, header)


def read_envelope_key_id(envelope: bytes) -> str:
    """Return an envelope's key ID, without authenticating it. Raises UnwrapFailed for a malformed envelope."""
    if len(envelope) < _KEY_ID_OFFSET or not envelope.startswith(_MAGIC):
        raise UnwrapFailed("the wrapped key has an unknown format")
    key_id_bytes = envelope[_KEY_ID_OFFSET : _KEY_ID_OFFSET + envelope[_KEY_ID_OFFSET - 1]]
    try:
        return key_id_bytes.decode()
    except UnicodeDecodeError:
        raise UnwrapFailed("the wrapped key has an unknown format") from None


def open_envelope(key: bytes, envelope: bytes) -> bytes:
    """Decrypt an envelope. Raises UnwrapFailed if the key is wrong or the envelope was modified."""
    read_envelope_key_id(envelope)
    body_offset = _KEY_ID_OFFSET + envelope[_KEY_ID_OFFSET - 1]
    try:
        return AEAD(key).open(envelope, envelope[:body_offset], body_offset)
    except FrameInvalid:
        raise UnwrapFailed("message authentication failed") from None
