"""Nonces that any node can issue and verify: a timestamp, random bytes and a MAC under the mount's key. No I/O."""

import hmac
from typing import Final

from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url
from strongroom_storage.crypto.entropy import random_bytes

NONCE_TTL_SECONDS: Final = 3600
"""How long a nonce is valid. A used nonce is remembered for twice as long, to allow for clock skew."""

_TIME_BYTES: Final = 5
_RANDOM_BYTES: Final = 12
_MAC_BYTES: Final = 16
_BODY_BYTES: Final = _TIME_BYTES + _RANDOM_BYTES


def generate_nonce(key: bytes, now: int) -> str:
    """Generate a nonce."""
    body = now.to_bytes(_TIME_BYTES) + random_bytes(_RANDOM_BYTES)
    return encode_base64url(body + _compute_mac(key, body))


def verify_nonce(key: bytes, nonce: str, now: int) -> int | None:
    """Return when a nonce was issued, or None if it is invalid or expired."""
    try:
        raw = decode_base64url(nonce)
    except Base64Invalid:
        return None
    body, mac = raw[:_BODY_BYTES], raw[_BODY_BYTES:]
    if len(raw) != _BODY_BYTES + _MAC_BYTES or not hmac.compare_digest(mac, _compute_mac(key, body)):
        return None
    if encode_base64url(raw) != nonce:  # a non-canonical encoding would bypass replay detection
        return None
    issued_at = int.from_bytes(body[:_TIME_BYTES])
    return issued_at if now - NONCE_TTL_SECONDS <= issued_at <= now + NONCE_TTL_SECONDS else None


def _compute_mac(key: bytes, body: bytes) -> bytes:
    return hmac.digest(key, b"acme nonce" + body, "sha256")[:_MAC_BYTES]
