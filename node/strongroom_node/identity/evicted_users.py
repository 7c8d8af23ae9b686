"""The counters and lockouts that a flood of failed logins has evicted, without their names. No I/O.

Otherwise 50,000 logins with bogus names would reset a real user's counter. Each entry has one slot, which a secret hash
selects, so a client cannot aim at it. An entry is lost only when another one takes its slot. That takes a million
evictions on average, for which a node needs about as long as a counter lasts. A failed login causes at most two.
"""

import hashlib
import secrets
import struct
from typing import Final

_SLOT_COUNT: Final = 1 << 20
_SLOT: Final = struct.Struct("<8sId")
"""A fingerprint, a count and a Unix time. The slots take 20 MiB, from the first eviction on."""


class EvictedUsers:
    """A fixed-size table of a count and a time for each user."""

    def __init__(self) -> None:
        self._hash_key = secrets.token_bytes(16)
        self._slots = bytearray()

    def put(self, namespace_id: str, user: tuple[str, ...], count: int, time: float) -> None:
        """Store a user's entry, replacing any other in its slot."""
        self._slots = self._slots or bytearray(_SLOT_COUNT * _SLOT.size)
        offset, fingerprint = self._locate(namespace_id, user)
        _SLOT.pack_into(self._slots, offset, fingerprint, count, time)

    def pop(self, namespace_id: str, user: tuple[str, ...]) -> tuple[int, float] | None:
        """Remove and return a user's count and time."""
        if not self._slots:
            return None
        offset, fingerprint = self._locate(namespace_id, user)
        stored_fingerprint, count, time = _SLOT.unpack_from(self._slots, offset)
        if stored_fingerprint != fingerprint:
            return None
        _SLOT.pack_into(self._slots, offset, b"", 0, 0)
        return count, time

    def _locate(self, namespace_id: str, user: tuple[str, ...]) -> tuple[int, bytes]:
        digest = hashlib.blake2b(repr((namespace_id, user)).encode(), key=self._hash_key, digest_size=16).digest()
        return int.from_bytes(digest[8:]) % _SLOT_COUNT * _SLOT.size, digest[:8]
