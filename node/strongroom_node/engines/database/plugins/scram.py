"""SCRAM verifiers in PostgreSQL's format, so that the password itself need not be sent (RFC 5802, RFC 7677)."""

import base64
import hashlib
import hmac
from typing import Final

from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.pbkdf2 import PBKDF2HMAC

from strongroom_storage.crypto.entropy import random_bytes

ITERATIONS: Final = 4096
"""The PBKDF2 iteration count: PostgreSQL's default and the minimum of RFC 7677. Random passwords need no more."""
SALT_BYTES: Final = 16


def compute_scram_verifier(password: str) -> str:
    """Compute the SCRAM verifier that PostgreSQL stores, and accepts in place of the password.

    A non-ASCII password is returned unchanged, because only the server knows how it normalizes one.
    """
    if not password.isascii():
        return password
    salt = random_bytes(SALT_BYTES)
    salted_password = PBKDF2HMAC(SHA256(), 32, salt, ITERATIONS).derive(password.encode())  # twice as fast as hashlib's
    client_key, server_key = (hmac.digest(salted_password, name, "sha256") for name in (b"Client Key", b"Server Key"))
    stored_key = hashlib.sha256(client_key).digest()
    return (
        f"SCRAM-SHA-256${ITERATIONS}:{_encode_base64(salt)}${_encode_base64(stored_key)}:{_encode_base64(server_key)}"
    )


def _encode_base64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
