"""Vault's barrier: its keyring, and the frames that it encrypts.

A frame is: key term (4 bytes, big-endian) | version (1) | nonce (12) | AES-GCM ciphertext and tag. Version 2 has the
storage key as associated data, and version 1 has none.
"""

from collections.abc import Mapping
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.fields import JSONFields

KEYRING_KEY: Final = "core/keyring"

_TERM_BYTES: Final = 4
_NONCE_OFFSET: Final = 5
_CIPHERTEXT_OFFSET: Final = 17
_TAG_BYTES: Final = 16
_KEY_SIZES: Final = (16, 24, 32)
_UNREADABLE_MESSAGE: Final = "the record cannot be decrypted"


class SourceKeyring:
    """The barrier keys of the source Vault. `terms` maps key terms to keys. `rotation_config` is a JSON object."""

    def __init__(self, terms: Mapping[int, bytes], rotation_config: object = None) -> None:
        if not terms or any(len(key) not in _KEY_SIZES or not 0 <= term < 1 << 32 for term, key in terms.items()):
            raise FormatInvalid("the keyring has an invalid key")
        self.terms = terms
        self.rotation_config = rotation_config
        self._ciphers = {term.to_bytes(_TERM_BYTES): AESGCM(key) for term, key in terms.items()}

    def decrypt(self, key: bytes, frame: bytes) -> bytes:
        """Decrypt the frame that is stored under a key. Raises FormatInvalid."""
        cipher = self._ciphers.get(frame[:_TERM_BYTES])
        if cipher is None or len(frame) < _CIPHERTEXT_OFFSET + _TAG_BYTES or frame[_TERM_BYTES] not in {1, 2}:
            raise FormatInvalid(_UNREADABLE_MESSAGE)
        associated_data = key if frame[_TERM_BYTES] == 2 else None
        try:
            return cipher.decrypt(frame[_NONCE_OFFSET:_CIPHERTEXT_OFFSET], frame[_CIPHERTEXT_OFFSET:], associated_data)
        except InvalidTag:
            raise FormatInvalid(_UNREADABLE_MESSAGE) from None


def decrypt_keyring(root_key: bytes, frame: bytes) -> SourceKeyring:
    """Decrypt and decode `core/keyring`. Raises FormatInvalid."""
    document = JSONFields.decode(SourceKeyring({1: root_key}).decrypt(KEYRING_KEY.encode(), frame))
    terms = {key.integer("Term"): key.data("Value") for key in document.objects("Keys")}
    return SourceKeyring(terms, document.raw("RotationConfig"))
