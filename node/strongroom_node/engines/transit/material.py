"""The material of one version of a key: its stored form, and the objects that use it.

What `versions.open_version` makes is kept between requests (`view.get_checked`), with ciphers and loaded keys inside.
Nothing here prints what it holds.
"""

from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.hmac import HMAC

from strongroom_node.engines.transit.derivation import NONCE_KEY_BYTES, convergent_nonce, derive
from strongroom_node.engines.transit.kinds import KINDS, AEADCipher, Kind
from strongroom_node.engines.transit.record import Key
from strongroom_node.engines.transit.signing import HASHES
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_bytes

CONTEXT_MISSING: Final = (
    "missing 'context' for key derivation; the key was created using a derived key, which means additional, "
    "per-request information must be included in order to perform operations with the key"
)
_TAG_BYTES: Final = 16

Random = Callable[[int], bytes]


class Stored(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A version's record.

    `secret` is the key itself: raw for ciphers and HMAC, seed and public key (64 bytes) for Ed25519, PKCS#8 for RSA and
    ECDSA, empty where only the public half was imported. `public` is a SubjectPublicKeyInfo in DER; `mac` the HMAC
    key; `chain` certificates in DER.
    """

    type: str
    secret: bytes = b""
    public: bytes = b""
    mac: bytes = b""
    chain: tuple[bytes, ...] = ()

    def __repr__(self) -> str:
        """Without the keys."""
        return f"<Stored version of type {self.type}>"


class KeyVersion:
    """One version, ready to be used. Every version of every type makes HMACs."""

    __slots__ = ("_macs", "kind", "stored")

    def __init__(self, stored: Stored) -> None:
        self.stored = stored
        self.kind: Kind = KINDS[stored.type]
        self._macs: dict[str, HMAC] = {}

    def mac(self, algorithm: str, data: bytes) -> bytes:
        """The HMAC of data; `algorithm` is a name in `HASHES`."""
        made = self._macs.get(algorithm)
        if made is None:
            made = self._macs[algorithm] = HMAC(self.stored.mac, HASHES[algorithm])
        made = made.copy()
        made.update(data)
        return made.finalize()

    def seal(
        self,
        key: Key,
        plaintext: bytes,  # noqa: ARG002
        context: bytes,  # noqa: ARG002
        associated: bytes,  # noqa: ARG002
        random: Random = random_bytes,  # noqa: ARG002
    ) -> bytes:
        """Encrypt. `key` tells whether and how the context counts. Raises BadRequest for what cannot be.

        `random` gives as many bytes as it is asked for, and none twice.
        """
        raise BadRequest(f"message encryption not supported for key type {key.type}")

    def open(self, key: Key, blob: bytes, context: bytes, associated: bytes) -> bytes:  # noqa: ARG002
        """Decrypt what `seal` made. Raises BadRequest if it is not that."""
        raise BadRequest(f"message decryption not supported for key type {key.type}")

    def with_padding(self, scheme: str) -> "KeyVersion":  # noqa: ARG002  -- only RSA has a padding scheme
        """Return this version as it encrypts and decrypts with a padding scheme. Raises BadRequest."""
        return self


class CipherVersion(KeyVersion):
    """A version that encrypts with an AEAD."""

    __slots__ = ("_cipher",)

    def __init__(self, stored: Stored) -> None:
        super().__init__(stored)
        self._cipher = self._cipher_of(stored.secret)

    def _cipher_of(self, secret: bytes) -> AEADCipher:
        make = self.kind.cipher
        if make is None:
            raise ValueError(f"{self.kind.name} is no cipher")
        return make(secret)

    def seal(
        self, key: Key, plaintext: bytes, context: bytes, associated: bytes, random: Random = random_bytes
    ) -> bytes:
        """Nonce, ciphertext and tag."""
        size = self.kind.nonce_bytes
        cipher = self._cipher
        if not key.derived:
            nonce = random(size)
        elif key.convergent:
            derived = self._derive(key, context)
            cipher = self._cipher_of(derived[:-NONCE_KEY_BYTES])
            nonce = convergent_nonce(derived[-NONCE_KEY_BYTES:], plaintext, associated, size)
        else:
            cipher = self._cipher_of(self._derive(key, context))
            nonce = random(size)
        return nonce + cipher.encrypt(nonce, plaintext, associated or None)  # None is the same, and an eighth quicker

    def open(self, key: Key, blob: bytes, context: bytes, associated: bytes) -> bytes:
        """The plaintext."""
        size = self.kind.nonce_bytes
        if len(blob) < size + _TAG_BYTES:
            raise BadRequest("invalid ciphertext length")
        cipher = self._cipher
        if key.derived:
            cipher = self._cipher_of(self._derive(key, context)[: self.kind.key_bytes])
        try:
            return cipher.decrypt(blob[:size], blob[size:], associated or None)
        except InvalidTag:
            raise BadRequest("cipher: message authentication failed") from None

    def _derive(self, key: Key, context: bytes) -> bytes:
        if not context:
            raise BadRequest(CONTEXT_MISSING)
        size = self.kind.key_bytes + (NONCE_KEY_BYTES if key.convergent else 0)
        return derive(key.kdf, self.stored.secret, context, size)
