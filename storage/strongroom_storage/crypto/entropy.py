"""Randomness: the only caller of the kernel's generator.

Keys, nonces and tokens never come from a user-space pool, which would have to be safe across forks and threads.
"""

import os
import string
from typing import Final

BASE62: Final = string.digits + string.ascii_uppercase + string.ascii_lowercase

# Four byte values map to each character. The remaining eight are discarded to avoid modulo bias.
_BASE62_BIASED_BYTES: Final = bytes(range(62 * 4, 256))
_BASE62_TRANSLATION_TABLE: Final = BASE62.encode() * 4 + bytes(len(_BASE62_BIASED_BYTES))

random_bytes = os.urandom


def random_base62(length: int) -> str:
    """Generate `length` uniformly distributed letters and digits (5.95 bits per character)."""
    letters = b""
    while len(letters) < length:
        letters += os.urandom(length - len(letters) + 4).translate(_BASE62_TRANSLATION_TABLE, _BASE62_BIASED_BYTES)
    return letters[:length].decode()


class UUIDSource:
    """A source of UUIDs that are unique but not secret, such as request IDs. Two system calls yield 546 of them.

    The UUIDs of one batch share a prefix and differ in 60 random bits, so a client cannot count the UUIDs issued
    between two that it received. Not thread-safe and not fork-safe.
    """

    __slots__ = ("_digits", "_offset", "_prefix")

    def __init__(self) -> None:
        """Start with an empty pool, which the first call fills."""
        self._prefix = self._digits = ""
        self._offset = 0

    def __call__(self) -> str:
        """Return the next UUID (in the format of RFC 9562, version 4)."""
        offset = self._offset
        end = self._offset = offset + 15
        if end > len(self._digits):
            self._prefix, self._digits = random_uuid()[:20], os.urandom(4096).hex()
            offset, end = 0, 15
            self._offset = end
        digits = self._digits
        return f"{self._prefix}{digits[offset : offset + 3]}-{digits[offset + 3 : end]}"


def random_uuid() -> str:
    """Generate a random UUID string (RFC 9562, version 4), three times as fast as the `uuid` module."""
    bits = os.urandom(16)
    digits = bits.hex()
    return f"{digits[:8]}-{digits[8:12]}-4{digits[13:16]}-{'89ab'[bits[8] & 3]}{digits[17:20]}-{digits[20:]}"


def generate_uuid7(now: float) -> str:
    """Generate a UUID from a millisecond timestamp and 74 random bits (RFC 9562, version 7)."""
    digits = random_uuid()
    time = f"{int(now * 1000):012x}"
    return f"{time[:8]}-{time[8:]}-7{digits[15:]}"
