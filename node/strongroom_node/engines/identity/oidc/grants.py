"""Storage of grants: the records behind authorization codes and access tokens, both of which expire.

The key is `grant/<minute of expiry, 8 hexadecimal digits>/<SHA-256>`. A code or token starts with that minute, so it is
found without an index, and expired grants are deleted one minute at a time.
"""

import hashlib
import re
from typing import Final

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc.keyring import get_unix_time
from strongroom_node.engines.identity.oidc.records import Grant
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction

GRANT_PREFIX: Final = "grant/"
CODE_TTL_SECONDS: Final = 300
"""TTL of an authorization code. RFC 6749 recommends at most ten minutes (section 4.1.2); a client needs seconds."""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(tuple[int, Grant]).decode
_SECRET_CHARACTERS: Final = 43  # 256 bits
_TOKEN_PATTERN: Final = re.compile(r"([0-9a-f]{8})[A-Za-z0-9]{43}")
_CLEANUP_MINUTES_MAX: Final = 1500
"""Maximum number of per-minute prefixes that one cleanup deletes: enough to catch up after a day of downtime."""


def issue_grant(tx: Transaction, token_type: str, grant: Grant, expiry: int) -> str:
    """Store a grant until `expiry` and return its code or token.

    `token_type` is hashed into the storage key, so that a code cannot be used as an access token, or vice versa.
    """
    token = f"{-(-expiry // 60):08x}{random_base62(_SECRET_CHARACTERS)}"
    tx.put(_build_grant_key(token_type, token), _encode((expiry, grant)))
    return token


def _build_grant_key(token_type: str, token: str) -> str:
    return f"{GRANT_PREFIX}{token[:8]}/{hashlib.sha256(f'{token_type}:{token}'.encode()).hexdigest()}"


def _decode_if_unexpired(packed: bytes | None, now: int) -> Grant | None:
    if packed is None:
        return None
    expires_at, grant = _decode(packed)
    return grant if expires_at > now else None


def consume_grant(tx: Transaction, token_type: str, token: str, now: int) -> Grant | None:
    """Return an unexpired grant and delete it, so that it can be used only once."""
    if _TOKEN_PATTERN.fullmatch(token) is None:
        return None
    path = _build_grant_key(token_type, token)
    packed = tx.get(path)
    if packed is not None:  # otherwise forged codes would let unauthenticated clients cause writes
        tx.delete(path)
    return _decode_if_unexpired(packed, now)


def find_grant(engine: IdentityEngine, token_type: str, token: str) -> Grant | None:
    """Return an unexpired grant without consuming it."""
    return (
        _decode_if_unexpired(engine.store.oidc.get(_build_grant_key(token_type, token)), get_unix_time(engine))
        if _TOKEN_PATTERN.fullmatch(token)
        else None
    )


async def delete_expired_grants(engine: IdentityEngine) -> None:
    """Delete expired grants."""
    current_minute = f"{get_unix_time(engine) // 60:08x}"
    for minute in engine.store.oidc.list_page(GRANT_PREFIX, limit=_CLEANUP_MINUTES_MAX):
        if minute.rstrip("/") >= current_minute:
            return
        with engine.store.oidc.transaction() as tx:
            tx.delete_tree(GRANT_PREFIX + minute)
        await tx.commit()
