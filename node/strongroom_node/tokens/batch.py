"""Batch tokens: all data is encrypted in the token itself, and nothing is stored.

`hvb.` | unpadded base64url of: version (1) | salt (16) | nonce (12) | AES-256-GCM of the packed claims | tag (16).
Each token has its own key, the HMAC-SHA256 of the salt under the cluster's batch key, so that the number of tokens does
not count toward the usage limit of an AES-GCM key. The batch key is stored behind the barrier: every unsealed node can
decrypt and create these tokens.
"""

import hmac
from typing import Any, Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.ids import BATCH_PREFIX, TOKEN_CHARACTERS_MAX
from strongroom_node.tokens.policies import ROOT_POLICY
from strongroom_storage.crypto.entropy import random_bytes

KEY_BYTES: Final = 32
_VERSION: Final = b"\x01"
_SALT_BYTES: Final = 16
_NONCE_BYTES: Final = 12
_TAG_BYTES: Final = 16
_HEADER_BYTES: Final = 1 + _SALT_BYTES + _NONCE_BYTES
_CONTEXT: Final = b"strongroom batch token\x01"


class BatchClaims(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a batch token. Times are Unix seconds, durations are seconds, and `parent` is a salted ID."""

    parent: str = ""
    policies: tuple[str, ...] = ()
    path: str = ""
    meta: dict[str, str] = {}
    display_name: str = ""
    creation_time: float = 0.0
    ttl: float = 0.0
    entity_id: str = ""
    role: str = ""
    bound_cidrs: tuple[str, ...] = ()
    no_default_policy: bool = False
    creators: tuple[tuple[str, str], ...] = ()
    entity_generation: int = 0
    internal: dict[str, Any] = {}
    """What `batch_tombstones.py` needs: exemptions, and the name of a role that `meta` lacks."""


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(BatchClaims)


def generate_key() -> bytes:
    """Generate a batch key. A rekey replaces this key, which invalidates all existing batch tokens."""
    return random_bytes(KEY_BYTES)


def encrypt_token(key: bytes, entry: TokenEntry, suffix: str = "") -> str:
    """Encrypt an entry into a batch token. Raise BadRequest if the token would exceed the length limit."""
    claims = BatchClaims(
        parent=entry.parent,
        policies=entry.policies,
        path=entry.path,
        meta=entry.meta,
        display_name=entry.display_name,
        creation_time=entry.creation_time,
        ttl=entry.creation_ttl,
        entity_id=entry.entity_id,
        role=entry.role,
        bound_cidrs=entry.bound_cidrs,
        no_default_policy=entry.no_default_policy,
        creators=entry.creators,
        entity_generation=entry.entity_generation,
        internal=entry.internal,
    )
    header = _VERSION + random_bytes(_SALT_BYTES) + random_bytes(_NONCE_BYTES)
    body = _derive_cipher(key, header).encrypt(header[-_NONCE_BYTES:], _ENCODER.encode(claims), _CONTEXT + header)
    token = BATCH_PREFIX + encode_base64url(header + body) + suffix
    if len(token) > TOKEN_CHARACTERS_MAX:
        raise BadRequest("the batch token would be too long; it carries too much metadata or too many policies")
    return token


def decrypt_token(key: bytes, token: str, token_key: str, namespace_id: str = "") -> TokenEntry | None:
    """Decrypt a batch token, or return None if this cluster did not issue it. The caller must check for expiry.

    `key` is the batch key. `token_key` is the token's salted ID, which becomes the `key` field of the entry.
    `namespace_id` identifies the namespace that owns the batch key, and is "" for the root namespace.
    """
    if len(token) > TOKEN_CHARACTERS_MAX or not token.startswith(BATCH_PREFIX):
        return None
    text = token[len(BATCH_PREFIX) :]
    if namespace_id:
        text, _, suffix = text.rpartition(".")
        if suffix != namespace_id:
            return None
    blob = decode_canonical_base64url(text)
    if len(blob) < _HEADER_BYTES + _TAG_BYTES or blob[:1] != _VERSION:
        return None
    header = blob[:_HEADER_BYTES]
    try:
        packed = _derive_cipher(key, header).decrypt(header[-_NONCE_BYTES:], blob[_HEADER_BYTES:], _CONTEXT + header)
        claims = _DECODER.decode(packed)
    except InvalidTag, msgspec.DecodeError:
        return None
    # Batch tokens are never issued with the root policy, so a token that has it was forged with a stolen key.
    return None if ROOT_POLICY in claims.policies else _build_entry(claims, token_key, namespace_id)


def decode_canonical_base64url(text: str) -> bytes:
    """Decode a batch token's base64url, or return empty bytes if the encoding is invalid or not canonical.

    A batch token has no accessor, so it is identified by its text. If a second encoding were accepted, the audit log
    and per-token limits would treat it as a different token.
    """
    try:
        blob = decode_base64url(text)
    except Base64Invalid:
        return b""
    return blob if encode_base64url(blob) == text else b""


def _derive_cipher(key: bytes, header: bytes) -> AESGCM:
    return AESGCM(hmac.digest(key, _CONTEXT + header[1 : 1 + _SALT_BYTES], "sha256"))


def _build_entry(claims: BatchClaims, token_key: str, namespace_id: str) -> TokenEntry:
    return TokenEntry(
        key=token_key,
        parent=claims.parent,
        policies=claims.policies,
        path=claims.path,
        meta=claims.meta,
        display_name=claims.display_name,
        creation_time=claims.creation_time,
        creation_ttl=claims.ttl,
        expire_time=claims.creation_time + claims.ttl,
        type="batch",
        entity_id=claims.entity_id,
        role=claims.role,
        bound_cidrs=claims.bound_cidrs,
        no_default_policy=claims.no_default_policy,
        ttl=claims.ttl,
        namespace=namespace_id,
        creators=claims.creators,
        entity_generation=claims.entity_generation,
        internal=claims.internal,
    )
