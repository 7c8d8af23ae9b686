"""Parse the Vault and OpenBao tokens that clients still hold after a takeover (an offline migration). No I/O.

A service token in its signed form is `hvs.` and the base64url of a protobuf message, in which field 1 of field 3 is the
stored token (Vault's inner token ID). A batch token consists of `hvb.` or `b.`, the base64url of a ciphertext from the
old cluster's barrier, and its namespace's suffix.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.sdk.parsing.protobuf import ProtobufInvalid, WireValue, decode_message
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.batch import decode_canonical_base64url
from strongroom_node.tokens.ids import SERVICE_PREFIX, SERVICE_TOKEN_CHARACTERS_MAX
from strongroom_node.tokens.policies import NON_ASSIGNABLE_POLICIES, ROOT_POLICY, deduplicate_names

_LEGACY_BATCH_PREFIX: Final = "b.AA"
BATCH_PREFIXES: Final = ("hvb.AA", _LEGACY_BATCH_PREFIX)
"""The prefixes of the old cluster's batch tokens.

`AA` encodes the first 12 bits of the key term, which are zero. Our batch tokens start with the byte 1 instead.
"""

VAULT_BATCH_KEYS_PATH: Final = "vault-batch-keys"
"""The path of `VaultBatchKeys` below the root namespace's `token/`."""

_SIGNED_CHARACTERS_MAX: Final = 256
"""A signed token has about 130 characters if its integer fields are at their maximum and it has a namespace suffix."""

_VERSION_OFFSET: Final = 4
_NONCE_OFFSET: Final = 5
_CIPHERTEXT_OFFSET: Final = 17
_BATCH_TYPE: Final = 2
_NANOSECONDS_PER_SECOND: Final = 1_000_000_000
_KNOWN_FIELDS: Final = frozenset({3, 4, 5, 6, 7, 9, 10, 12, 14, 15, 16, 18, 19, 20, 21})
_USERINFO_POLICY: Final = re.compile(
    r'\s*path "identity/oidc/provider/([^"/]+)/userinfo" \{\s*capabilities = \["read", "update"\]\s*\}\s*'
)

_Message = dict[int, list[WireValue]]


class VaultBatchKeys(msgspec.Struct, frozen=True):
    """The old cluster's barrier keys by key term, and the expiry of its last batch token, in Unix seconds."""

    keys_by_term: dict[int, bytes] = msgspec.field(name="terms")
    expire_time: float

    def __repr__(self) -> str:
        """Omit the keys."""
        return f"<VaultBatchKeys until {self.expire_time}>"


decode_batch_keys: Final = msgspec.msgpack.Decoder(VaultBatchKeys).decode


class AccessGrant(NamedTuple):
    """What an access token of an OIDC provider grants."""

    provider: str
    client_id: str
    entity_id: str
    scopes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class VaultBatchToken:
    """The contents of a batch token. `entry` has no `key` and no `parent`, because those are salted."""

    entry: TokenEntry
    parent_token: str
    inline_policy: str
    internal_meta: dict[str, str]
    inherits_identity_policies: bool

    def __repr__(self) -> str:
        """Omit the parent token."""
        return f"<VaultBatchToken at {self.entry.path}>"

    @property
    def is_acceptable(self) -> bool:
        """Return whether `entry` can express all of the token's restrictions, and its policies are assignable.

        Vault issues no batch token with the root policy, so such a token was forged with the keys in an old backup.
        """
        is_assignable = ROOT_POLICY not in self.entry.policies and NON_ASSIGNABLE_POLICIES.isdisjoint(
            self.entry.policies
        )
        return is_assignable and self.inherits_identity_policies and not self.inline_policy

    @property
    def access_grant(self) -> AccessGrant | None:
        """Return the grant of an OIDC access token, or None for any other token."""
        policy = _USERINFO_POLICY.fullmatch(self.inline_policy)
        if policy is None:
            return None
        scopes = tuple(self.internal_meta.get("scopes", "").split())
        return AccessGrant(policy[1], self.internal_meta.get("client_id", ""), self.entry.entity_id, scopes)


def extract_stored_token(token: str) -> str:
    """Return the stored token inside a signed service token, and any other input unchanged.

    Vault ignores the signature too: the stored token is the secret.
    """
    if not token.startswith(SERVICE_PREFIX) or not SERVICE_TOKEN_CHARACTERS_MAX < len(token) <= _SIGNED_CHARACTERS_MAX:
        return token
    try:
        signed_message = decode_message(decode_base64url(token[len(SERVICE_PREFIX) :]))
        return _get_string(decode_message(_list_bytes(signed_message, 3)[-1]), 1) or token
    except Base64Invalid, ProtobufInvalid, UnicodeDecodeError, IndexError:
        return token


def normalize_batch_prefix(token: str) -> str:
    """Replace `b.` by `hvb.` in a batch token. The prefix is not authenticated, so both denote the same token."""
    return "hv" + token if token.startswith(_LEGACY_BATCH_PREFIX) else token


def decrypt_batch_token(keys_by_term: Mapping[int, bytes], token: str) -> VaultBatchToken | None:
    """Decrypt a batch token, or return None if the old cluster did not issue it. The caller must check for expiry."""
    if not token.startswith(BATCH_PREFIXES):
        return None
    try:
        frame = decode_canonical_base64url(token.split(".", 2)[1])
        key = keys_by_term.get(int.from_bytes(frame[:_VERSION_OFFSET]))
        # Version 1 frames are stored records, encrypted without associated data. They must not be accepted as tokens.
        if key is None or frame[_VERSION_OFFSET:_NONCE_OFFSET] != b"\x02":
            return None
        claims = AESGCM(key).decrypt(frame[_NONCE_OFFSET:_CIPHERTEXT_OFFSET], frame[_CIPHERTEXT_OFFSET:], None)
        return _parse_claims(decode_message(claims))
    except BadRequest, InvalidTag, ValueError:
        return None


def _parse_claims(claims: _Message) -> VaultBatchToken | None:
    # An unknown field could be a restriction, which must not be ignored.
    if _get_integer(claims, 18) != _BATCH_TYPE or not claims.keys() <= _KNOWN_FIELDS:
        return None
    namespace_id = _get_string(claims, 16) or ROOT_ID
    creation_time = _get_integer(claims, 9)
    ttl = _get_integer(claims, 10) / _NANOSECONDS_PER_SECOND
    if not creation_time:  # `expire_time` could then be 0, which means that the token never expires
        return None
    entry = TokenEntry(
        key="",
        policies=deduplicate_names(_list_strings(claims, 4)),
        path=_get_string(claims, 5),
        meta=_get_map(claims, 6),
        display_name=_get_string(claims, 7),
        creation_time=creation_time,
        creation_ttl=ttl,
        expire_time=creation_time + ttl,
        type="batch",
        entity_id=_get_string(claims, 14),
        role=_get_string(claims, 12),
        bound_cidrs=parse_cidrs(_list_strings(claims, 15)),
        ttl=ttl,
        namespace="" if namespace_id == ROOT_ID else namespace_id,
        is_carried=True,
    )
    return VaultBatchToken(
        entry=entry,
        parent_token=extract_stored_token(_get_string(claims, 3)),
        inline_policy=_get_string(claims, 20),
        internal_meta=_get_map(claims, 19),
        inherits_identity_policies=not _get_integer(claims, 21),
    )


def _list_bytes(message: _Message, field_number: int) -> list[bytes]:
    values = [value for value in message.get(field_number, ()) if isinstance(value, bytes)]
    if len(values) != len(message.get(field_number, ())):
        raise ProtobufInvalid
    return values


def _list_strings(message: _Message, field_number: int) -> list[str]:
    return [value.decode() for value in _list_bytes(message, field_number)]


def _get_string(message: _Message, field_number: int) -> str:
    return _list_strings(message, field_number)[-1] if field_number in message else ""


def _get_map(message: _Message, field_number: int) -> dict[str, str]:
    return {
        _get_string(pair, 1): _get_string(pair, 2) for pair in map(decode_message, _list_bytes(message, field_number))
    }


def _get_integer(message: _Message, field_number: int) -> int:
    value = message.get(field_number, (0,))[-1]
    if not isinstance(value, int) or value >> 63:  # negative
        raise ProtobufInvalid
    return value
