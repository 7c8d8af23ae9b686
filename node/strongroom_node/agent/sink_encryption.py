"""Encryption of a sink's token for the holder of a Curve25519 key, in the JSON format of Vault's `dhutil`.

Import this module only when a sink needs it: `cryptography` adds several MiB to every agent that loads it.
"""

import base64
import json
import secrets
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12
_PUBLIC_KEY_FIELD: Final = "curve25519_public_key"


class SinkEncryptor:
    """Encrypts tokens for one recipient. As in Vault, both public keys stay the same until the agent restarts."""

    def __init__(self, recipient_json: bytes, *, derive_key: bool) -> None:
        """Agree on a key with the recipient, given the contents of `dh_path`. Raises ValueError."""
        private_key = X25519PrivateKey.generate()
        self._public_key = private_key.public_key().public_bytes_raw()
        try:
            recipient = base64.b64decode(json.loads(recipient_json)[_PUBLIC_KEY_FIELD])
            key = private_key.exchange(X25519PublicKey.from_public_bytes(recipient))
        except ValueError, KeyError, TypeError, RecursionError:
            raise ValueError(f'dh_path must contain JSON with a 32-byte "{_PUBLIC_KEY_FIELD}" in base64') from None
        if derive_key:
            salt, info = sorted((self._public_key, recipient))
            key = HKDF(SHA256(), _KEY_BYTES, salt, info).derive(key)
        self._cipher = AESGCM(key)

    def encrypt(self, plaintext: bytes, aad: bytes) -> bytes:
        """Return the JSON envelope that holds `plaintext`."""
        nonce = secrets.token_bytes(_NONCE_BYTES)
        fields = {
            _PUBLIC_KEY_FIELD: self._public_key,
            "nonce": nonce,
            "encrypted_payload": self._cipher.encrypt(nonce, plaintext, aad),
        }
        envelope = {name: base64.b64encode(value).decode() for name, value in fields.items()}
        return json.dumps(envelope, separators=(",", ":")).encode() + b"\n"
