"""XChaCha20-Poly1305: ChaCha20-Poly1305 with 192-bit nonces, which can be random without risk of collision.

Specified in draft-irtf-cfrg-xchacha-03. `cryptography` provides only the inner cipher, so HChaCha20 is computed from
its ChaCha20. The block function adds the initial state to the permuted state; subtracting the initial state again gives
the words that HChaCha20 outputs.
"""

from struct import Struct
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.ciphers.algorithms import ChaCha20

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 24

_SIXTEEN_WORDS: Final = Struct("<16I")
_FOUR_WORDS: Final = Struct("<4I")
_EIGHT_WORDS: Final = Struct("<8I")
_CONSTANTS: Final = _FOUR_WORDS.unpack(b"expand 32-byte k")
_ZERO_BLOCK: Final = bytes(64)
_WORD_MASK: Final = 0xFFFFFFFF


def hchacha20(key: bytes, nonce: bytes) -> bytes:
    """Derive a 32-byte subkey from a 32-byte key and a 16-byte nonce."""
    block = Cipher(ChaCha20(key, nonce), mode=None).encryptor().update(_ZERO_BLOCK)
    words = _SIXTEEN_WORDS.unpack(block)
    first = [(word - initial_word) & _WORD_MASK for word, initial_word in zip(words[:4], _CONSTANTS, strict=True)]
    last = [
        (word - initial_word) & _WORD_MASK
        for word, initial_word in zip(words[12:], _FOUR_WORDS.unpack(nonce), strict=True)
    ]
    return _EIGHT_WORDS.pack(*first, *last)


class XChaCha20Poly1305:
    """The cipher for one key, with the interface of the AEAD ciphers in `cryptography`."""

    __slots__ = ("_key",)

    def __init__(self, key: bytes) -> None:
        if len(key) != KEY_BYTES:
            raise ValueError(f"the key must have {KEY_BYTES} bytes")
        self._key = key

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Return the ciphertext followed by the tag."""
        return self._derive_cipher(nonce).encrypt(_build_inner_nonce(nonce), data, associated_data)

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Return the plaintext. Raises InvalidTag."""
        return self._derive_cipher(nonce).decrypt(_build_inner_nonce(nonce), data, associated_data)

    def _derive_cipher(self, nonce: bytes) -> ChaCha20Poly1305:
        if len(nonce) != NONCE_BYTES:
            raise ValueError(f"the nonce must have {NONCE_BYTES} bytes")
        return ChaCha20Poly1305(hchacha20(self._key, nonce[:16]))


def _build_inner_nonce(nonce: bytes) -> bytes:
    return b"\x00\x00\x00\x00" + nonce[16:]
