"""Encode and decode token records."""

import msgspec

from strongroom_node.sdk.token import TokenEntry

_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(TokenEntry)

LAST_USE = -1
"""Value of `num_uses` while the last use is in progress. No other request may use the token."""

REVOKE_CHILDREN = "tree"
"""Stored value of `TokenEntry.revoked` while a token is being revoked together with its children."""

ORPHAN_CHILDREN = "spare"
"""Stored value of `TokenEntry.revoked` during `revoke-orphan`, which turns the token's children into orphans."""

KEEP_LEASES = "keep"
"""Stored value of `TokenEntry.revoked` while a deleted role's token is being removed without revoking its leases."""

SHADOW = "shadow"
"""The type of an entry that stands for a token of an ancestor namespace. See `namespaces/tokens.py`."""

ANCESTORS_MAX = 32
"""How many ancestors of a token a request reads. A chain can have any length; real ones have a few."""


class AccessorEntry(msgspec.Struct, frozen=True):
    """An entry of the accessor index: the accessor itself, for listing, and the salted ID of its token (`key`)."""

    accessor: str
    key: str


_ACCESSOR_DECODER = msgspec.msgpack.Decoder(AccessorEntry)


def encode_entry(entry: TokenEntry) -> bytes:
    """Encode a token entry for storage."""
    return _ENCODER.encode(entry)


def decode_entry(packed: bytes) -> TokenEntry:
    """Decode a stored token entry."""
    return _DECODER.decode(packed)


def encode_accessor(entry: AccessorEntry) -> bytes:
    """Encode an accessor index entry for storage."""
    return _ENCODER.encode(entry)


def decode_accessor(packed: bytes) -> AccessorEntry:
    """Decode a stored accessor index entry."""
    return _ACCESSOR_DECODER.decode(packed)


def is_alive(entry: TokenEntry, now: float) -> bool:
    """Return whether a token is usable: not expired, not being revoked, and not in its last use."""
    return not entry.revoked and entry.num_uses >= 0 and (not entry.expire_time or now < entry.expire_time)


def is_alive_or_in_last_use(entry: TokenEntry, now: float) -> bool:
    """Return whether a token is neither expired nor being revoked. Its remaining uses are ignored."""
    return not entry.revoked and (not entry.expire_time or now < entry.expire_time)


def build_expiration_index_id(entry: TokenEntry) -> str:
    """Return a token's ID in the expiration index: its lease ID or, without a lease, its path and salted ID (`key`)."""
    return entry.lease_id or f"{entry.path}/{entry.key}"
