"""The material of a key version: its stored form, and the objects that use it.

The objects that `versions.load_version` returns are cached between requests (`view.get_cached`), together with their
ciphers and loaded keys. None of them shows key material in its `repr`.
"""

from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.hmac import HMAC

from strongroom_node.engines.transit.crypto.derivation import NONCE_KEY_BYTES, derive_convergent_nonce, derive_key_bytes
from strongroom_node.engines.transit.crypto.signature_options import HASHES
from strongroom_node.engines.transit.key_types import KEY_TYPES, AEADCipher, KeyType
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_bytes

CONTEXT_MISSING_MESSAGE: Final = (
    "missing 'context' for key derivation; the key was created using a derived key, which means additional, "
    "per-request information must be included in order to perform operations with the key"
)
_TAG_BYTES: Final = 16

RandomBytesFunction = Callable[[int], bytes]


class VersionRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored record of a key version.

    `secret` is the key itself: raw bytes for ciphers and HMAC, seed and public key (64 bytes) for Ed25519, and PKCS#8
    for RSA, ECDSA and ML-DSA (the seed only). It is empty if only the public key was imported. `public` is a DER
    SubjectPublicKeyInfo, and `chain` holds DER certificates.
    """

    type: str
    secret: bytes = b""
    public: bytes = b""
    hmac_key: bytes = msgspec.field(name="mac", default=b"")
    chain: tuple[bytes, ...] = ()
    external_key_ref: str = ""
    key_check: bytes = b""
    """For a symmetric external key: a known plaintext encrypted with it, used to detect that the key was replaced."""

    def __repr__(self) -> str:
        """Omit the key material."""
        return f"<Stored version of type {self.type}>"


class KeyVersion:
    """A loaded key version. Versions of all key types can compute HMACs."""

    __slots__ = ("_macs", "key_type", "stored")

    def __init__(self, stored: VersionRecord) -> None:
        self.stored = stored
        self.key_type: KeyType = KEY_TYPES[stored.type]
        self._macs: dict[str, HMAC] = {}

    def compute_hmac(self, algorithm: str, data: bytes) -> bytes:
        """Compute the HMAC of the data. `algorithm` is a name in `HASHES`."""
        keyed_mac = self._macs.get(algorithm)
        if keyed_mac is None:
            keyed_mac = self._macs[algorithm] = HMAC(self.stored.hmac_key, HASHES[algorithm])
        keyed_mac = keyed_mac.copy()
        keyed_mac.update(data)
        return keyed_mac.finalize()

    def encrypt(
        self,
        key: TransitKey,
        plaintext: bytes,  # noqa: ARG002
        context: bytes,  # noqa: ARG002
        associated_data: bytes,  # noqa: ARG002
        random: RandomBytesFunction = random_bytes,  # noqa: ARG002
    ) -> bytes:
        """Encrypt a plaintext. Raise BadRequest if the key type or the input does not allow it.

        `key` determines whether and how the context is used. `random` must return the requested number of random
        bytes, and never the same bytes twice.
        """
        raise BadRequest(f"message encryption not supported for key type {key.type}")

    def decrypt(self, key: TransitKey, blob: bytes, context: bytes, associated_data: bytes) -> bytes:  # noqa: ARG002
        """Decrypt the output of `encrypt`. Raise BadRequest for any other input."""
        raise BadRequest(f"message decryption not supported for key type {key.type}")

    def with_padding(self, scheme: str) -> KeyVersion:  # noqa: ARG002  -- only RSA has a padding scheme
        """Return a view of this version that uses a padding scheme. Raises BadRequest."""
        return self


class CipherVersion(KeyVersion):
    """A version that encrypts with an AEAD."""

    __slots__ = ("_cipher",)

    def __init__(self, stored: VersionRecord) -> None:
        super().__init__(stored)
        self._cipher = self._create_cipher(stored.secret)

    def _create_cipher(self, secret: bytes) -> AEADCipher:
        cipher_class = self.key_type.cipher
        if cipher_class is None:
            raise ValueError(f"{self.key_type.name} is not a cipher")
        return cipher_class(secret)

    def encrypt(
        self,
        key: TransitKey,
        plaintext: bytes,
        context: bytes,
        associated_data: bytes,
        random: RandomBytesFunction = random_bytes,
    ) -> bytes:
        """Encrypt a plaintext and return the nonce, ciphertext and tag, concatenated."""
        size = self.key_type.nonce_bytes
        cipher = self._cipher
        if not key.derived:
            nonce = random(size)
        elif key.convergent:
            derived_key = self._derive_key(key, context)
            cipher = self._create_cipher(derived_key[:-NONCE_KEY_BYTES])
            nonce = derive_convergent_nonce(derived_key[-NONCE_KEY_BYTES:], plaintext, associated_data, size)
        else:
            cipher = self._create_cipher(self._derive_key(key, context))
            nonce = random(size)
        # Passing None for empty associated data gives the same result, and is faster by one eighth.
        return nonce + cipher.encrypt(nonce, plaintext, associated_data or None)

    def decrypt(self, key: TransitKey, blob: bytes, context: bytes, associated_data: bytes) -> bytes:
        """Authenticate and decrypt a ciphertext."""
        size = self.key_type.nonce_bytes
        if len(blob) < size + _TAG_BYTES:
            raise BadRequest("invalid ciphertext length")
        cipher = self._cipher
        if key.derived:
            cipher = self._create_cipher(self._derive_key(key, context)[: self.key_type.key_bytes])
        try:
            return cipher.decrypt(blob[:size], blob[size:], associated_data or None)
        except InvalidTag:
            raise BadRequest("cipher: message authentication failed") from None

    def _derive_key(self, key: TransitKey, context: bytes) -> bytes:
        if not context:
            raise BadRequest(CONTEXT_MISSING_MESSAGE)
        size = self.key_type.key_bytes + (NONCE_KEY_BYTES if key.convergent else 0)
        return derive_key_bytes(key.kdf, self.stored.secret, context, size)
