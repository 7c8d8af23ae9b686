"""Usage counters: their keys, bounded tables of request totals, and their encoding. No I/O.

A counter's key never contains a token, a request parameter, a secret value or a client address.
"""

import zlib
from collections.abc import Iterable, Iterator
from enum import IntEnum
from itertools import islice
from typing import Final

import msgspec

from strongroom_node.expiration.owners import ANCESTOR_TOKEN_ORIGIN, Owner

LOGIN: Final = "login"
"""The pseudo-operation that counts the tokens that logins issued."""

WATCH: Final = "watch"
"""The pseudo-operation that counts the watches of a KV path. Policies treat a watch as a read."""

OVER_QUOTA: Final = "over-quota"
"""The pseudo-operation that counts the requests that a quota rejected, in place of their own operation.

Its counters are not allowed, so no report takes them for an access.
"""

HELD_PREFIX: Final = "held-"
"""The prefix of the operation of requests that did not run for lack of approval, as in `held-read`.

Their counters are not allowed either. A request that runs after its approval is counted again, without the prefix.
"""

CHUNK_COUNTERS_MAX: Final = 1000
"""Counters per record or message, which take about 2 ms to encode or to merge."""

CHUNK_BYTES_MAX: Final = 8 << 20
"""Limit of a decompressed chunk: several times what its counters take with the longest paths."""

OVERFLOW_COUNTERS_MAX: Final = 2000
"""How many per-mount counters with a caller a full table may add. Beyond this limit, new ones use `ANONYMOUS`."""


class Caller(msgspec.Struct, frozen=True, array_like=True, cache_hash=True, gc=False):
    """The owner of a token (see `Owner`) and the token's own policies. All fields are empty without a valid token."""

    entity_id: str = ""
    auth_mount: str = ""
    role: str = ""
    label: str = ""
    policies: tuple[str, ...] = ()

    @property
    def owner(self) -> Owner:
        """Return the token's owner, without the policies."""
        return Owner(self.entity_id, self.auth_mount, self.role, self.label)


ANONYMOUS: Final = Caller()

ANCESTOR_NAMESPACE_CALLER: Final = Caller(*ANCESTOR_TOKEN_ORIGIN)
"""The placeholder caller for all tokens of ancestor namespaces."""


class PathKind(IntEnum):
    """How the path of a counter relates to the paths of its requests."""

    EXACT = 0
    PREFIX = 1
    """Any path with this prefix: the rest is server-generated, private to a token, or not to be trusted."""
    OVERFLOW = 2
    """Any path with this prefix: a limit was reached, and the rest was dropped."""


class CounterKey(msgspec.Struct, frozen=True, gc=False):
    """The key of a counter within one namespace.

    `operation` is LOGIN, WATCH, OVER_QUOTA, or an `Operation` with or without HELD_PREFIX.
    """

    caller: Caller
    operation: str
    path: str
    kind: PathKind
    is_allowed: bool

    @property
    def is_held(self) -> bool:
        """Return whether policies allowed the requests only with an approval, which they did not have."""
        return self.operation.startswith(HELD_PREFIX)

    @property
    def is_denied(self) -> bool:
        """Return whether the requests were rejected for their token or its policies, and not by a quota."""
        return not (self.is_allowed or self.is_held or self.operation == OVER_QUOTA)

    def without_hold(self) -> CounterKey:
        """Return the key under which the requests would have been counted if they had needed no approval."""
        if not self.is_held:
            return self
        return msgspec.structs.replace(self, operation=self.operation.removeprefix(HELD_PREFIX), is_allowed=True)


class Total(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A number of requests, with the times of the first and the last one in Unix seconds."""

    requests: int
    first_time: int = msgspec.field(name="first")
    last_time: int = msgspec.field(name="last")

    def merge(self, other: Total) -> Total:
        """Return the sum of this total and `other`."""
        return Total(
            self.requests + other.requests, min(self.first_time, other.first_time), max(self.last_time, other.last_time)
        )


Counter = tuple[CounterKey, Total]


class CounterTable:
    """Totals by key. Beyond `size_max` keys, requests are counted by mount, so that none is lost."""

    def __init__(self, size_max: int) -> None:
        """Create an empty table."""
        self.totals: dict[CounterKey, Total] = {}
        self.size_max = size_max

    def add(self, counters: Iterable[Counter]) -> None:
        """Add counters to the totals."""
        totals = self.totals
        for counter_key, total in counters:
            key = counter_key
            current_total = totals.get(counter_key)
            if current_total is None and len(totals) >= self.size_max:
                key = CounterKey(key.caller, key.operation, truncate_path(key.path), PathKind.OVERFLOW, key.is_allowed)
                if key not in totals and len(totals) >= self.size_max + OVERFLOW_COUNTERS_MAX:
                    key = msgspec.structs.replace(key, caller=ANONYMOUS)
                current_total = totals.get(key)
            totals[key] = total if current_total is None else current_total.merge(total)

    def iter_chunks(self) -> Iterator[list[Counter]]:
        """Yield all counters in lists that are small enough to process without blocking the event loop."""
        counters = iter(self.totals.items())
        while chunk := list(islice(counters, CHUNK_COUNTERS_MAX)):
            yield chunk


def truncate_path(path: str) -> str:
    """Return a path's first segment, or the first two below `auth/`. For most mounts, this is the mount path."""
    return path[: path.find("/", len("auth/") if path.startswith("auth/") else 0) + 1]


class ChunkInvalid(ValueError):
    """Encoded counters are malformed."""


class _Chunk(msgspec.Struct, array_like=True):
    """Each row has its caller's position in `callers`, the rest of its key, and its total."""

    callers: list[Caller]
    rows: list[tuple[int, str, str, PathKind, bool, Total]]


_decode_chunk: Final = msgspec.msgpack.Decoder(_Chunk).decode


def encode_chunk(counters: Iterable[Counter]) -> bytes:
    """Encode and compress up to `CHUNK_COUNTERS_MAX` counters."""
    positions: dict[Caller, int] = {}
    rows = [
        (positions.setdefault(key.caller, len(positions)), key.operation, key.path, key.kind, key.is_allowed, total)
        for key, total in counters
    ]
    return zlib.compress(msgspec.msgpack.encode(_Chunk(list(positions), rows)), 1)


def decode_chunk(packed: bytes) -> list[Counter]:
    """Decode the result of `encode_chunk`. Raises ChunkInvalid."""
    try:
        chunk = _decode_chunk(zlib.decompressobj().decompress(packed, CHUNK_BYTES_MAX))
        return [
            (CounterKey(chunk.callers[position], operation, path, kind, is_allowed), total)
            for position, operation, path, kind, is_allowed, total in chunk.rows
        ]
    except (zlib.error, msgspec.DecodeError, IndexError) as error:
        raise ChunkInvalid("malformed usage counters") from error
