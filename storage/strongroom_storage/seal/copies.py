"""The stored form of a key that several seals have wrapped, each separately.

Layout: "SRK" | version (3) | HMAC-SHA256 (32) | a msgpack list of [name, type, blob, pin].

The HMAC is under a key derived from the root key, so write access to the storage cannot add a seal to the list.
Unsealing does not depend on it, because the keyring shows whether a root key is correct.
"""

import hashlib
import hmac
from collections.abc import Sequence
from typing import Final, NamedTuple

from strongroom_storage import codec
from strongroom_storage.errors import CodecInvalid
from strongroom_storage.seal.errors import CeremonyRejected, UnwrapFailed

MULTISEAL_TYPE: Final = "multiseal"
"""The seal type of a store that has several seals, as in Vault Enterprise."""

COPIES_MAX: Final = 5
"""The most seals of one cluster. It also limits the KMS calls that a forged list can cause."""

_MAGIC: Final = b"SRK\x03"
_LIST_OFFSET: Final = len(_MAGIC) + hashlib.sha256().digest_size
_CONTEXT: Final = b"strongroom seal list v1"


class SealCopy(NamedTuple):
    """One seal's copy of a key. `pin` is a ciphertext by which that seal is recognized: its wrapped join key."""

    name: str
    kind: str
    blob: bytes
    pin: bytes = b""

    @property
    def is_stale(self) -> bool:
        """Return whether the key was replaced while this seal was skipped, so that it has no copy."""
        return not self.blob


def is_copy_list(record: bytes) -> bool:
    """Return whether a record holds the copies of several seals, as opposed to one seal's blob."""
    return record.startswith(_MAGIC)


def encode_copies(copies: Sequence[SealCopy], root_key: bytes) -> bytes:
    """Encode copies, authenticated under the root key. Raises CeremonyRejected for a name that could not be decoded."""
    entries = [list(copy) for copy in copies]
    if not all(map(_is_entry, entries)):
        raise CeremonyRejected(
            "the name and the type of one of several seals must have at most 64 printable characters"
        )
    body = codec.pack(entries)
    return _MAGIC + _compute_tag(body, root_key) + body


def decode_copies(record: bytes) -> tuple[SealCopy, ...]:
    """Decode copies without authenticating them. Raises UnwrapFailed for a malformed record."""
    try:
        entries = codec.unpack(record[_LIST_OFFSET:])
    except CodecInvalid:
        entries = None
    if not isinstance(entries, list) or not 0 < len(entries) <= COPIES_MAX or not all(map(_is_entry, entries)):
        raise UnwrapFailed("the list of seals has an unknown format")
    return tuple(SealCopy(*entry) for entry in entries)


def is_authentic(record: bytes, root_key: bytes) -> bool:
    """Return whether a holder of the root key wrote a list of copies."""
    return hmac.compare_digest(record[len(_MAGIC) : _LIST_OFFSET], _compute_tag(record[_LIST_OFFSET:], root_key))


def _is_entry(entry: object) -> bool:
    if not isinstance(entry, list) or [type(item) for item in entry] != [str, str, bytes, bytes]:
        return False
    return all(text.isprintable() and len(text) <= 64 for text in entry[:2])  # both appear in messages


def _compute_tag(body: bytes, root_key: bytes) -> bytes:
    return hmac.digest(hmac.digest(root_key, _CONTEXT, "sha256"), body, "sha256")
