"""The application's side of an encrypted sink."""

import base64
import json
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


class Recipient:
    def __init__(self, path: Path) -> None:
        self.path = path
        self._key = X25519PrivateKey.generate()
        self._public_key = self._key.public_key().public_bytes_raw()

    def settings(self, *, derive_key: bool) -> str:
        return f'dh_type = "curve25519"\n dh_path = "{self.path}"\n derive_key = {json.dumps(derive_key)}'

    def publish(self) -> None:
        self.path.write_text(json.dumps({"curve25519_public_key": base64.b64encode(self._public_key).decode()}))

    def decrypt(self, text: str, aad: bytes, *, derive_key: bool) -> str:
        fields = {name: base64.b64decode(value) for name, value in json.loads(text).items()}
        sender = fields["curve25519_public_key"]
        key = self._key.exchange(X25519PublicKey.from_public_bytes(sender))
        if derive_key:
            key = HKDF(SHA256(), 32, min(sender, self._public_key), max(sender, self._public_key)).derive(key)
        return AESGCM(key).decrypt(fields["nonce"], fields["encrypted_payload"], aad).decode()
