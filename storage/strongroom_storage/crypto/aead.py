"""AES-256-GCM with 96-bit random nonces and an encryption count per key."""

from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import FrameInvalid, KeyTermExhausted

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
TAG_BYTES: Final = 16

# With random 96-bit nonces a key may encrypt at most 2**32 messages (NIST SP 800-38D, section 8.3). Beyond that, the
# probability of a repeated nonce, which reveals the authentication key, exceeds 2**-32.
MESSAGES_MAX: Final = 1 << 32


class AEAD:
    """An AES-GCM key. `encryptions` is the number of messages that it is known to have encrypted."""

    __slots__ = ("_decrypt", "_encrypt", "encryptions")

    def __init__(self, key: bytes, encryptions: int = 0) -> None:
        if len(key) != KEY_BYTES:
            raise ValueError(f"an AES-256 key must be {KEY_BYTES} bytes long")
        cipher = AESGCM(key)
        self._encrypt = cipher.encrypt
        self._decrypt = cipher.decrypt
        self.encryptions = encryptions

    def seal(self, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt and return nonce | ciphertext | tag. Raises KeyTermExhausted after 2**32 messages."""
        if self.encryptions >= MESSAGES_MAX:
            raise KeyTermExhausted("the key has encrypted 2**32 messages and must be rotated")
        self.encryptions += 1
        nonce = random_bytes(NONCE_BYTES)
        return nonce + self._encrypt(nonce, plaintext, associated_data)

    def open(self, sealed: bytes, associated_data: bytes, offset: int = 0) -> bytes:
        """Decrypt the output of `seal`, starting at `offset`. Raises FrameInvalid."""
        body_offset = offset + NONCE_BYTES
        if len(sealed) < body_offset + TAG_BYTES:
            raise FrameInvalid("an encrypted record is truncated")
        try:
            return self._decrypt(sealed[offset:body_offset], sealed[body_offset:], associated_data)
        except InvalidTag:
            raise FrameInvalid(
                "record authentication failed: it was modified or moved to another storage key"
            ) from None

    def __repr__(self) -> str:
        """Return a placeholder that hides the key."""
        return "<AEAD>"
