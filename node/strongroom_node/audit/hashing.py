"""Hashing of secrets in audit records: a string becomes `hmac-sha256:` and its HMAC, keyed with the device's salt.

HMAC-SHA256 is RFC 2104 over FIPS 180-4. An operator who knows a value can find it in the log through `sys/audit-hash`;
the log alone reveals no values.
"""

import hashlib
import re
from collections.abc import Callable
from typing import Any, Final

import msgspec

from strongroom_node.sdk.parsing.byte_count import count_byte_up_to
from strongroom_storage.crypto.entropy import random_bytes

PREFIX: Final = "hmac-sha256:"
SALT_BYTES: Final = 32
_BLOCK_BYTES: Final = 64
SALT_BYTES_MAX: Final = _BLOCK_BYTES
_UNHASHED_TYPES: Final = frozenset({type(None), bool, int, float})
_SCALAR_TYPES: Final = _UNHASHED_TYPES | {str}
_LIST_TYPES: Final = frozenset({list, tuple})
_RAW: Final = msgspec.Raw
_decode: Final = msgspec.json.Decoder().decode
WHOLE_OBJECT_KEY: Final = "hmac_of_all"
"""The key of the single HMAC that replaces an object that is too large."""

_TIMESTAMP_PATTERN: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)")
_TIMESTAMP_CHARACTERS_MAX: Final = 35


VALUES_MAX: Final = 10_000
"""Maximum number of values per object that are hashed individually. Hashing this many takes 15 ms.

Without this limit, any client could block the event loop with a much larger request.
"""


def generate_salt() -> bytes:
    """Generate a salt. A device keeps its salt for its lifetime."""
    return random_bytes(SALT_BYTES)


class Hasher:
    """A hasher that replaces strings with their HMAC under one salt of at most `SALT_BYTES_MAX`."""

    __slots__ = ("_empty_string_hash", "_inner", "_outer")

    def __init__(self, salt: bytes) -> None:
        # Precompute the two keyed states of RFC 2104 and copy them for each string. `hmac.digest` recomputes them on
        # every call, which takes four times as long as hashing a token.
        block = salt.ljust(_BLOCK_BYTES, b"\x00")
        self._inner = hashlib.sha256(bytes(byte ^ 0x36 for byte in block))
        self._outer = hashlib.sha256(bytes(byte ^ 0x5C for byte in block))
        outer = self._outer.copy()
        outer.update(self._inner.digest())
        self._empty_string_hash = PREFIX + outer.hexdigest()  # the empty string occurs in nearly every KV response

    def hash_text(self, value: str | bytes) -> str:
        """Return the prefixed HMAC of a string, or of bytes. A string and its UTF-8 encoding have the same one."""
        if not value:
            return self._empty_string_hash
        inner, outer = self._inner.copy(), self._outer.copy()
        inner.update(value.encode("utf-8", "surrogatepass") if isinstance(value, str) else value)
        outer.update(inner.digest())
        return PREFIX + outer.hexdigest()

    def hash_data(self, value: Any, unhashed_keys: frozenset[str]) -> Any:
        """Hash like `hash_tree`, but replace an object with too many values or levels by one HMAC of its JSON."""
        if type(value) is dict and len(value) <= VALUES_MAX and _SCALAR_TYPES.issuperset(map(type, value.values())):
            return self.hash_tree(value, unhashed_keys)  # a flat object, as in most requests, needs no counting
        # The length of raw JSON is an upper bound on its number of values, so counting commas is rarely needed.
        if _count_values(value, len) > VALUES_MAX and _count_values(value, _count_commas) > VALUES_MAX:
            return self.hash_whole(value)
        try:
            return self.hash_tree(value, unhashed_keys)
        except RecursionError:  # only a request's depth is limited, not that of a plugin's data or a provider's claims
            return self.hash_whole(value)

    def hash_whole(self, value: Any) -> dict[str, str]:
        """Return the object that replaces data which is too large: one HMAC of its JSON encoding."""
        return {WHOLE_OBJECT_KEY: self.hash_text(msgspec.json.encode(value, enc_hook=str))}

    def hash_tree(self, value: Any, unhashed_keys: frozenset[str]) -> Any:
        """Replace every string with its HMAC, except keys, timestamps and strings under a key in `unhashed_keys`."""
        kind = type(value)
        if kind is _RAW:
            value = _decode(value)
            kind = type(value)
        if kind is dict:
            hash_text = self.hash_text
            hashed = {}
            for name, item in value.items():
                kind = type(item)
                if kind is str:
                    hashed[name] = (
                        item
                        if name in unhashed_keys or (item[10:11] == "T" and is_timestamp(item))
                        else hash_text(item)
                    )
                elif kind in _UNHASHED_TYPES or (
                    name in unhashed_keys and kind in _LIST_TYPES and all(type(element) is str for element in item)
                ):
                    hashed[name] = item
                else:
                    hashed[name] = self.hash_tree(item, unhashed_keys)
            return hashed
        if kind in _UNHASHED_TYPES:
            return value
        if kind in _LIST_TYPES:
            return [self.hash_tree(item, unhashed_keys) for item in value]
        value_text = str(value)
        return value_text if is_timestamp(value_text) else self.hash_text(value_text)


def _count_values(value: Any, count_raw: Callable[[msgspec.Raw], int]) -> int:
    """Count the values in an object, stopping soon after `VALUES_MAX`. `count_raw` counts the values in raw JSON."""
    queue, count = [value], 0
    for item in queue:  # the list grows during iteration
        kind = type(item)
        if kind in _SCALAR_TYPES:
            continue
        if kind is dict:
            count += len(item)
            queue += item.values() if count <= VALUES_MAX else ()
        elif kind is _RAW:
            count += count_raw(item)
        elif kind in _LIST_TYPES:
            count += len(item)
            queue += item if count <= VALUES_MAX else ()
    return count


def _count_commas(raw: msgspec.Raw) -> int:
    return count_byte_up_to(bytes(raw), b",", VALUES_MAX + 1)


def is_timestamp(value: str) -> bool:
    """Return whether a string is an RFC 3339 timestamp. Vault does not hash those either."""
    return len(value) <= _TIMESTAMP_CHARACTERS_MAX and _TIMESTAMP_PATTERN.fullmatch(value) is not None
