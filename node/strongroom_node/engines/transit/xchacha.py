"""XChaCha20-Poly1305: ChaCha20-Poly1305 with 192-bit nonces, which can be random without risk of collision.

Specified in draft-irtf-cfrg-xchacha-03. `cryptography` lacks it, so PyNaCl provides it.
"""

from typing import Final

from cryptography.exceptions import InvalidTag
from nacl.exceptions import CryptoError

_TAG_BYTES: Final = 16


class XChaCha20Poly1305:
    """The cipher for one key, with the interface of the AEAD ciphers in `cryptography`."""

    __slots__ = ("_cipher",)

    def __init__(self, key: bytes) -> None:
        from nacl.secret import Aead  # noqa: PLC0415  -- loads libsodium

        self._cipher = Aead(bytes(key))

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Return the ciphertext followed by the tag."""
        return self._cipher.encrypt(bytes(data), associated_data or b"", nonce).ciphertext

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Return the plaintext. Raises InvalidTag."""
        if len(data) < _TAG_BYTES:
            raise InvalidTag
        try:
            return self._cipher.decrypt(bytes(data), associated_data or b"", bytes(nonce))
        except CryptoError:
            raise InvalidTag from None
