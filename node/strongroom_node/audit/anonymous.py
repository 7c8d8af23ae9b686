"""Size limits for the audit entries of callers without a valid token. No I/O.

Retention deletes a device's oldest files by size, so large entries would let anyone erase the audit history. Whatever
is left out remains in an HMAC. Sizes are those of the JSON encoding, in which a character takes up to six bytes.
"""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from strongroom_node.audit.hashing import Hasher
from strongroom_node.sdk.request import Request
from strongroom_node.tokens.policies import NON_ASSIGNABLE_POLICIES

DATA_BYTES_MAX: Final = 1024
"""Request or response data: about ten hashed fields, which is more than a login has."""

TEXT_BYTES_MAX: Final = 512
"""A path or an error. A storage key has at most 500 bytes."""

SHORT_TEXT_BYTES_MAX: Final = 256
"""A header, the warnings, or an invalid token with `log_raw`. A browser's `User-Agent` has about 130."""

_ELLIPSIS: Final = "..."
_encode: Final = msgspec.json.Encoder(enc_hook=str).encode


def is_anonymous(request: Request) -> bool:
    """Return whether a request lacks a valid token, or was rejected with it, as for a disabled entity.

    A wrapping token does not count, because the recipient of a share link can look it up any number of times.
    """
    caller = request.auth
    return caller is None or request.is_allowed is None or not NON_ASSIGNABLE_POLICIES.isdisjoint(caller.policies)


def fits(value: Any, bytes_max: int) -> bool:
    """Return whether a value's JSON encoding is within a limit."""
    return len(_encode(value)) <= bytes_max


def shorten_text(text: str, hasher: Hasher, bytes_max: int = TEXT_BYTES_MAX) -> str:
    """Return a text that fits unchanged, or else its start, an ellipsis and the HMAC of the whole text."""
    if fits(text[:bytes_max], bytes_max):
        return text
    suffix = _ELLIPSIS + hasher.hash_text(text)
    start = text[: bytes_max - len(_encode(suffix))]
    while not fits(start + suffix, bytes_max):
        start = start[: len(start) // 2]
    return start + suffix


def shorten_list(texts: list[str], hasher: Hasher) -> list[str]:
    """Return a header's values or a response's warnings unchanged if they fit, or else as one shortened text."""
    if fits(texts, SHORT_TEXT_BYTES_MAX):
        return texts
    return [shorten_text(", ".join(texts), hasher, SHORT_TEXT_BYTES_MAX)]


def select_fields(fields: Iterable[tuple[str, Any]], summary: dict[str, str]) -> dict[str, Any]:
    """Return the summary of some data with those of its fields that fit, smallest first.

    Padding therefore cannot hide which role or user a failed login named.
    """
    selected: dict[str, Any] = dict(summary)
    for name, value in sorted(fields, key=lambda field: len(_encode(field))):
        if not fits({name: value, **selected}, DATA_BYTES_MAX):
            break
        selected.setdefault(name, value)
    return selected
