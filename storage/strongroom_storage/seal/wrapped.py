"""Envelope encryption: a secret encrypted with a data key, and the data key encrypted by a KMS.

Layout: "SRK" | version (2) | length of the key id (1) | key id | length of the wrapped data key (2) | wrapped data key
| nonce (12) | ciphertext | tag (16). Everything before the nonce is associated data.

The KMS sees only a random, single-use data key, never the secret. Its operators, its logs and an attacker who
compromises it learn nothing without the envelope, and the envelope reveals nothing without the KMS.
"""

from dataclasses import dataclass
from struct import Struct, error
from typing import Final

from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import FrameInvalid
from strongroom_storage.seal.envelope import KEY_ID_BYTES_MAX
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed

DATA_KEY_BYTES: Final = 32
WRAPPED_KEY_BYTES_MAX: Final = 6144
"""The longest ciphertext that AWS KMS returns; that of a transit engine has about a hundred bytes."""

_MAGIC: Final = b"SRK\x02"
_LENGTH: Final = Struct(">H")
_UNKNOWN_FORMAT_MESSAGE: Final = "the wrapped key has an unknown format"


@dataclass(frozen=True, slots=True)
class WrappedKey:
    """A data key as wrapped by the KMS, and the ID of the KMS key (its version, if it is versioned)."""

    key_id: str
    ciphertext: bytes


def encrypt_envelope(data_key: bytes, wrapped: WrappedKey, plaintext: bytes) -> bytes:
    """Encrypt `plaintext` with `data_key`, and return an envelope that includes `wrapped`.

    Raises SealConfigInvalid if the key ID or the wrapped key is too long.
    """
    key_id = wrapped.key_id.encode()
    if len(key_id) > KEY_ID_BYTES_MAX or len(wrapped.ciphertext) > WRAPPED_KEY_BYTES_MAX:
        raise SealConfigInvalid("the seal's key id or its wrapped key is too long")
    header = _MAGIC + bytes((len(key_id),)) + key_id + _LENGTH.pack(len(wrapped.ciphertext)) + wrapped.ciphertext
    return header + AEAD(data_key).seal(plaintext, header)


def read_wrapped_key(envelope: bytes) -> WrappedKey:
    """Return the part of an envelope that the KMS must unwrap. Raises UnwrapFailed for a malformed envelope."""
    return _parse_envelope(envelope)[0]


def decrypt_envelope(data_key: bytes, envelope: bytes) -> bytes:
    """Decrypt an envelope. Raises UnwrapFailed if the data key is wrong or the envelope was modified."""
    _, body_offset = _parse_envelope(envelope)
    if len(data_key) != DATA_KEY_BYTES:
        raise UnwrapFailed("the seal's service returned an invalid data key")
    try:
        return AEAD(data_key).open(envelope, envelope[:body_offset], body_offset)
    except FrameInvalid:
        raise UnwrapFailed("message authentication failed") from None


def _parse_envelope(envelope: bytes) -> tuple[WrappedKey, int]:
    if not envelope.startswith(_MAGIC):
        raise UnwrapFailed(_UNKNOWN_FORMAT_MESSAGE)
    try:
        key_id_offset = len(_MAGIC) + 1
        length_offset = key_id_offset + envelope[key_id_offset - 1]
        wrapped_key_offset = length_offset + _LENGTH.size
        body_offset = wrapped_key_offset + _LENGTH.unpack_from(envelope, length_offset)[0]
        key_id = envelope[key_id_offset:length_offset].decode()
    except IndexError, ValueError, error:
        raise UnwrapFailed(_UNKNOWN_FORMAT_MESSAGE) from None
    if body_offset > len(envelope):
        raise UnwrapFailed(_UNKNOWN_FORMAT_MESSAGE)
    return WrappedKey(key_id, envelope[wrapped_key_offset:body_offset]), body_offset
