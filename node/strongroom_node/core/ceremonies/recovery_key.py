"""The record of a recovery key that no seal has wrapped: the public half of a key pair derived from it. No I/O.

The record is a msgpack list of the public half, encrypted under a key derived from the root key, and the root key,
encrypted to the public half with HPKE (RFC 9180). The second is empty unless the recovery keys may unseal.

The public half must stay secret: HPKE does not authenticate the sender, so anyone who knows it could encrypt a root key
of their own. See docs/design/seals.md#several-seals.
"""

import hmac
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from strongroom_storage import codec
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import CodecInvalid, FrameInvalid
from strongroom_storage.seal.errors import UnwrapFailed

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.hpke import Suite

MISMATCH_MESSAGE: Final = "recovery key does not match submitted values"

_KEY_PAIR_CONTEXT: Final = b"strongroom recovery key pair v1"
_PUBLIC_KEY_CONTEXT: Final = b"strongroom recovery public key v1"
_HPKE_INFO: Final = b"strongroom recovery unseal v1"


class RecoveryPublicKey(NamedTuple):
    """The public half, and whether the operator has allowed the recovery keys to unseal."""

    key: bytes
    can_unseal: bool

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<RecoveryPublicKey can_unseal={self.can_unseal}>"


def derive_public_key(recovery_key: bytes) -> bytes:
    """Return the public half of the key pair that a recovery key determines."""
    return _derive_private_key(recovery_key).public_key().public_bytes_raw()


def encode_record(public_key: RecoveryPublicKey, root_key: bytes) -> bytes:
    """Build the record for a root key, which needs no key holder."""
    copy = b""
    if public_key.can_unseal:
        copy = _create_suite().encrypt(root_key, X25519PublicKey.from_public_bytes(public_key.key), _HPKE_INFO)
    # The copy is associated data, or write access to the storage could turn recovery unseal on for the next root key.
    return codec.pack([_create_cipher(root_key).seal(public_key.key, copy), copy])


def decrypt_public_key(record: bytes, root_key: bytes) -> RecoveryPublicKey:
    """Return the public half. Raises UnwrapFailed unless a holder of this root key wrote the record."""
    encrypted_key, copy = _split_record(record)
    try:
        return RecoveryPublicKey(_create_cipher(root_key).open(encrypted_key, copy), bool(copy))
    except FrameInvalid:
        raise UnwrapFailed("the stored recovery key was modified: restore a snapshot") from None


def has_root_key_copy(record: bytes) -> bool:
    """Return whether a record claims that the recovery keys unseal, without authenticating it."""
    return bool(_split_record(record)[1])


def decrypt_root_key(record: bytes, recovery_key: bytes) -> bytes:
    """Return the root key. Raises UnwrapFailed for a wrong recovery key or a modified record."""
    try:
        return _create_suite().decrypt(_split_record(record)[1], _derive_private_key(recovery_key), _HPKE_INFO)
    except InvalidTag, ValueError:
        raise UnwrapFailed(MISMATCH_MESSAGE) from None


def _split_record(record: bytes) -> tuple[bytes, bytes]:
    """Return the encrypted public half and the root key's copy. Both are empty for a malformed record."""
    try:
        fields = codec.unpack(record)
    except CodecInvalid:
        fields = None
    match fields:
        case [bytes(encrypted_key), bytes(copy)]:
            return encrypted_key, copy
    return b"", b""


def _derive_private_key(recovery_key: bytes) -> X25519PrivateKey:
    return X25519PrivateKey.from_private_bytes(hmac.digest(recovery_key, _KEY_PAIR_CONTEXT, "sha256"))


def _create_cipher(root_key: bytes) -> AEAD:
    return AEAD(hmac.digest(root_key, _PUBLIC_KEY_CONTEXT, "sha256"))


def _create_suite() -> Suite:
    from cryptography.hazmat.primitives import hpke  # noqa: PLC0415 -- most servers never need it

    return hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
