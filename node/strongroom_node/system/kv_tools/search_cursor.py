"""Encrypted pagination cursors for scans of secrets and leases.

A scan may stop at a name that the caller must not see. A cursor is therefore encrypted with AES-SIV (RFC 5297), and the
name is padded so that its length is hidden too. The query is the associated data, so that a cursor is valid only for
that query. Otherwise a caller could reuse the cursor with other folders, and discover the name by binary search.
"""

import base64
from typing import Final, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64url

KEY_PURPOSE: Final = b"strongroom search cursor 1"

CURSOR_CHARACTERS_MAX: Final = 1024
"""Length limit of the `after` field, enough for a cursor whose position has no mount path."""

_PADDED_NAME_BYTES: Final = 512
"""The length to which a name is padded with NUL. Every storage key is shorter, and none contains NUL."""


class ScanPosition(NamedTuple):
    """The position of a scan: `name` is the last path that was scanned, relative to `mount`.

    Only the KV undo operation uses `counts`. It holds two values: the number of changes that remain to be undone,
    and a flag that is 1 if any of those changes involves a secret in the trash.
    """

    mount: str = ""
    name: str = ""
    counts: tuple[int, ...] = ()


def encrypt_cursor(key: bytes, associated_data: bytes, position: ScanPosition) -> str:
    """Return the cursor that continues a scan after a position. `associated_data` encodes the query."""
    plaintext = position.name.encode().ljust(_PADDED_NAME_BYTES, b"\0") + position.mount.encode()
    plaintext += b"".join(b"\0%016d" % count for count in position.counts)
    return base64.urlsafe_b64encode(AESSIV(key).encrypt(plaintext, [associated_data])).decode()


def decrypt_cursor(key: bytes, associated_data: bytes, cursor: str) -> ScanPosition:
    """Return a cursor's position. Raises BadRequest."""
    try:
        plaintext = AESSIV(key).decrypt(decode_base64url(cursor.rstrip("=")), [associated_data])
    except InvalidTag, ValueError:
        raise BadRequest('"after" is not a valid cursor for this query and token; restart without it') from None
    mount, *counts = plaintext[_PADDED_NAME_BYTES:].decode().split("\0")
    return ScanPosition(mount, plaintext[:_PADDED_NAME_BYTES].rstrip(b"\0").decode(), tuple(map(int, counts)))
