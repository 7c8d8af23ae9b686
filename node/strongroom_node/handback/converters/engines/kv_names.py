"""The storage keys of KV version 2 in Vault, which encrypts each segment of a secret's name convergently."""

import base64
import string
from functools import lru_cache
from typing import Any, Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.engines.transit.crypto.derivation import NONCE_KEY_BYTES, derive_convergent_nonce, derive_key_bytes
from strongroom_node.engines.transit.record import HKDF
from strongroom_node.handback.go_values import format_time
from strongroom_storage.crypto.entropy import random_bytes

_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12
_CACHED_SEGMENTS_MAX: Final = 256
"""Secrets arrive in key order, so only the current directories recur."""
_BASE62: Final = string.digits + string.ascii_lowercase + string.ascii_uppercase
"""The digits of Go's `big.Int`."""


class NameCipher:
    """A new key for the names of one mount."""

    def __init__(self, backend_uuid: str) -> None:
        self._backend_uuid = backend_uuid
        self._key = random_bytes(_KEY_BYTES)
        self._encrypt_cached = lru_cache(_CACHED_SEGMENTS_MAX)(self._encrypt_segment)

    def build_records(self, now: float) -> dict[str, Any]:
        """Return the key's policy and archive, in the format of a transit key."""
        version = {
            "key": self._key,
            "hmac_key": random_bytes(_KEY_BYTES),
            "time": format_time(now),
            "creation_time": int(now),
            "convergent_version": 3,
        }
        policy = {
            "name": "metadata",
            "type": 0,  # aes256-gcm96
            "keys": {"1": version},
            "derived": True,
            "kdf": 1,  # HKDF with SHA-256
            "convergent_encryption": True,
            "convergent_version": -1,  # each key version has its own
            "min_decryption_version": 1,
            "latest_version": 1,
            "archive_version": 1,
            "version_template": "{{version}}:",
            "storage_prefix": self._backend_uuid,
        }
        return {"policy/metadata": policy, "archive/metadata": {"keys": [{}, version]}}

    def encrypt_path(self, name: str) -> str:
        """Return the storage key of a secret's metadata. Each segment's context is the plain path before it."""
        context = key = f"{self._backend_uuid}/metadata"
        for segment in name.split("/"):
            # Vault cleans a path first. The file storage rejects these segments, and so omits the secret.
            key += "/" + (segment if segment in {"", "."} else self._encrypt_cached(context, segment))
            context += "/" + segment
        return key

    def _encrypt_segment(self, context: str, segment: str) -> str:
        derived_key = derive_key_bytes(HKDF, self._key, context.encode(), _KEY_BYTES + NONCE_KEY_BYTES)
        nonce = derive_convergent_nonce(derived_key[_KEY_BYTES:], segment.encode(), b"", _NONCE_BYTES)
        ciphertext = nonce + AESGCM(derived_key[:_KEY_BYTES]).encrypt(nonce, segment.encode(), None)
        number = int.from_bytes(b"1:" + base64.b64encode(ciphertext))
        digits = []
        while number:
            number, digit = divmod(number, len(_BASE62))
            digits.append(_BASE62[digit])
        return "".join(reversed(digits))
