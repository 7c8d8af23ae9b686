"""Key types, with their parameters and capabilities."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from strongroom_node.engines.transit.xchacha import XChaCha20Poly1305


class AEADCipher(Protocol):
    """An authenticated cipher with its key."""

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None, /) -> bytes:
        """Return the ciphertext followed by the tag."""

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None, /) -> bytes:
        """Return the plaintext. Raises InvalidTag."""


class KeyFamily(StrEnum):
    """The algorithm family of a key type."""

    AEAD = "aead"
    ECDSA = "ecdsa"
    ED25519 = "ed25519"
    MLDSA = "mldsa"
    RSA = "rsa"
    HMAC = "hmac"
    EXTERNAL = "external"


@dataclass(frozen=True, slots=True)
class KeyType:
    """A key type.

    `label` is the name shown for its versions. `key_bytes` and `nonce_bytes` apply to ciphers. `bits` is the size of
    an RSA modulus, otherwise 0. `parameter_set` is the number of an ML-DSA parameter set, otherwise 0. `is_slow` marks
    types whose signatures are too slow for the event loop (330 us or more, compared with 30 us for P-256).
    """

    name: str
    family: KeyFamily
    label: str = ""
    key_bytes: int = 0
    nonce_bytes: int = 0
    cipher: Callable[[bytes], AEADCipher] | None = None
    curve: ec.EllipticCurve | None = None
    bits: int = 0
    parameter_set: int = 0
    is_slow: bool = False
    encrypts: bool = False
    """True if keys of this type encrypt and decrypt."""
    signs: bool = False
    """True if keys of this type sign and verify. These are also the only types with a public key."""
    supports_derivation: bool = False
    """True if keys of this type support derivation from a context."""
    is_external: bool = False
    """True if the keys stay in an HSM or a KMS. The external key then determines which operations work."""

    @property
    def is_rsa(self) -> bool:
        """Return whether this is an RSA type, whose private key operations are too slow for the event loop."""
        return self.bits > 0


def _define_aead_type(name: str, key_bytes: int, nonce_bytes: int, cipher: Callable[[bytes], AEADCipher]) -> KeyType:
    return KeyType(
        name,
        KeyFamily.AEAD,
        key_bytes=key_bytes,
        nonce_bytes=nonce_bytes,
        cipher=cipher,
        encrypts=True,
        supports_derivation=True,
    )


def _define_ecdsa_type(name: str, label: str, curve: ec.EllipticCurve) -> KeyType:
    return KeyType(name, KeyFamily.ECDSA, label, curve=curve, is_slow=curve.key_size > 256, signs=True)


def _define_rsa_type(bits: int) -> KeyType:
    return KeyType(f"rsa-{bits}", KeyFamily.RSA, f"rsa-{bits}", bits=bits, encrypts=True, signs=True)


def _define_mldsa_type(parameter_set: int) -> KeyType:
    name = f"mldsa-{parameter_set}"
    return KeyType(name, KeyFamily.MLDSA, name, parameter_set=parameter_set, is_slow=True, signs=True)


EXTERNAL_TYPE: Final = "external-key"
KEY_TYPES: Final[dict[str, KeyType]] = {
    key_type.name: key_type
    for key_type in (
        _define_aead_type("aes128-gcm96", 16, 12, AESGCM),
        _define_aead_type("aes256-gcm96", 32, 12, AESGCM),
        _define_aead_type("chacha20-poly1305", 32, 12, ChaCha20Poly1305),
        _define_aead_type("xchacha20-poly1305", 32, 24, XChaCha20Poly1305),
        KeyType("ed25519", KeyFamily.ED25519, "ed25519", signs=True, supports_derivation=True),
        _define_ecdsa_type("ecdsa-p256", "P-256", ec.SECP256R1()),
        _define_ecdsa_type("ecdsa-p384", "P-384", ec.SECP384R1()),
        _define_ecdsa_type("ecdsa-p521", "P-521", ec.SECP521R1()),
        _define_rsa_type(2048),
        _define_rsa_type(3072),
        _define_rsa_type(4096),
        _define_mldsa_type(44),
        _define_mldsa_type(65),
        _define_mldsa_type(87),
        KeyType("hmac", KeyFamily.HMAC),
        KeyType(EXTERNAL_TYPE, KeyFamily.EXTERNAL, encrypts=True, signs=True, is_external=True),
    )
}
KEY_TYPE_DEFAULT: Final = "aes256-gcm96"
VAULT_MLDSA_TYPE: Final = "ml-dsa"
"""Vault Enterprise's name for all ML-DSA types. A request selects one of them with `parameter_set`."""

HMAC_KEY_BYTES: Final = 32
"""Size of the additional HMAC key in every version of a key whose type is not `hmac`."""
HMAC_KEY_BYTES_MIN: Final = 32
HMAC_KEY_BYTES_MAX: Final = 512
"""Vault's bounds for keys of the type `hmac`."""
