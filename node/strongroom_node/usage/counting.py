"""Count the requests of one process in memory. No I/O.

`RequestCounter.count` runs for every request. For a token and path that it has seen since the last flush, it does two
dictionary lookups and reads no clock.
"""

from collections.abc import Awaitable, Callable, Container, Iterator
from typing import Final, NamedTuple

import msgspec

from strongroom_node.expiration.owners import derive_owner, get_token_origin
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.usage.totals import (
    ANCESTOR_NAMESPACE_CALLER,
    ANONYMOUS,
    CHUNK_COUNTERS_MAX,
    HELD_PREFIX,
    LOGIN,
    OVER_QUOTA,
    WATCH,
    Caller,
    Counter,
    CounterKey,
    PathKind,
    Total,
    encode_chunk,
    truncate_path,
)
from strongroom_storage.errors import StorageError

COUNTERS_MAX: Final = 20_000
"""Maximum counters per process between flushes, across namespaces: about 5 MB, or 20 MB with the longest paths."""

PATH_CHARACTERS_MAX: Final = 700
"""The longest path that is counted in full: 500 for the longest storage key, and 200 for the mount path."""

CALLER_BYTES_MAX: Final = 4096
"""Maximum size of an encoded `Caller`, enough for over a hundred policy names. A larger one counts as anonymous.

Counters are encoded in chunks. This limit keeps a chunk small enough even if each counter has a different caller.
"""

CACHED_TOKENS_MAX: Final = 4096
"""Maximum number of tokens whose caller is cached."""

_Counts = dict[tuple[str, str, bool | None, PathKind], list[int]]
"""Request counts by path, operation, `is_allowed` and kind of path. Each is in a list, so one lookup can update it."""

_EXACT: Final = PathKind.EXACT


class CountingCoverage(NamedTuple):
    """When all nodes started counting (Unix seconds; 0 if not yet), and how many nodes missed the latest flush."""

    started_at: int
    missing_nodes: int


class ProcessCounters:
    """The counts of all namespaces since the last flush."""

    def __init__(
        self,
        now: Callable[[], float],
        flush_all_nodes: Callable[[], Awaitable[CountingCoverage]] | None,
        *,
        is_enabled: bool,
    ) -> None:
        """Create empty counters."""
        self.is_enabled = is_enabled
        self._half_full_listeners: list[Callable[[], None]] = []
        self.flush_all_nodes = flush_all_nodes
        """A callback that flushes the counters of all nodes to storage; None in a worker."""
        self.by_token: dict[int, tuple[_Counts, str, TokenEntry]] = {}
        """A token's counts and namespace ID, by `id` of its entry. The entry is retained so its `id` is not reused."""
        self._now = now
        self._by_caller: dict[tuple[str, Caller], _Counts] = {}
        self._size = 0
        self._first_request_time = 0

    def add_half_full_listener(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the number of counters reaches half of `COUNTERS_MAX`."""
        self._half_full_listeners.append(listener)

    def get_counts(self, namespace_id: str, caller: Caller) -> _Counts:
        """Return a caller's counts. Once there are `COUNTERS_MAX` counters, new callers count as anonymous."""
        if self._size >= COUNTERS_MAX and (namespace_id, caller) not in self._by_caller:
            caller = ANONYMOUS
        return self._by_caller.setdefault((namespace_id, caller), {})

    def increment(self, counts: _Counts, key: tuple[str, str, bool | None, PathKind]) -> None:
        """Count a request whose key may be new."""
        if (self._size >= COUNTERS_MAX or len(key[0]) > PATH_CHARACTERS_MAX) and key not in counts:
            kind = PathKind.OVERFLOW if self._size >= COUNTERS_MAX else PathKind.PREFIX
            key = (truncate_path(key[0]), key[1], key[2], kind)
        cell = counts.setdefault(key, [0])
        cell[0] += 1
        if cell[0] > 1:
            return
        self._size += 1
        if self._size == 1:
            self._first_request_time = int(self._now())
        elif self._size == COUNTERS_MAX // 2:
            for listener in self._half_full_listeners:
                listener()

    def iter_counts(self) -> Iterator[tuple[str, CounterKey, int]]:
        """Return the namespace ID, key and requests of each counter. Counting may continue meanwhile."""
        return (
            (namespace_id, CounterKey(caller, str(operation), path, kind, bool(allowed)), count)
            for (namespace_id, caller), counts in list(self._by_caller.items())
            for (path, operation, allowed, kind), (count,) in list(counts.items())
        )

    def drain(self) -> Iterator[tuple[str, Counter]]:
        """Reset the counts immediately, and return them with their namespace IDs.

        Every counter gets the same two times: that of the first request since the last flush, and the current time.
        """
        by_caller = self._by_caller
        first_time = self._first_request_time
        last_time = int(self._now())
        self._by_caller, self._size = {}, 0
        self.by_token.clear()
        return (
            (
                namespace_id,
                (CounterKey(caller, str(operation), path, kind, bool(allowed)), Total(count, first_time, last_time)),
            )
            for (namespace_id, caller), counts in by_caller.items()
            for (path, operation, allowed, kind), (count,) in counts.items()
        )

    def export(self) -> list[tuple[str, bytes]]:
        """Drain the counts into encoded chunks with their namespace IDs, for a worker's report."""
        by_namespace: dict[str, list[Counter]] = {}
        for namespace_id, counter in self.drain():
            by_namespace.setdefault(namespace_id, []).append(counter)
        return [
            (namespace_id, encode_chunk(counters[start : start + CHUNK_COUNTERS_MAX]))
            for namespace_id, counters in by_namespace.items()
            for start in range(0, len(counters), CHUNK_COUNTERS_MAX)
        ]


class RequestCounter:
    """Counts the requests of one namespace. `list_mounts` returns the paths of its mounts."""

    def __init__(self, process: ProcessCounters, namespace_id: str, list_mounts: Callable[[], Container[str]]) -> None:
        """Set up the counter, which holds no counts itself and can be discarded at any time."""
        self._process = process
        self._by_token = process.by_token
        self._namespace_id = namespace_id
        self._list_mounts = list_mounts

    def count(self, request: Request) -> None:
        """Count a request that this process has handled, whether or not it succeeded."""
        cached = self._by_token.get(id(request.auth))
        if cached is not None and cached[1] == self._namespace_id:
            counts, key = cached[0], (request.path, request.operation, request.is_allowed, _EXACT)
            cell = counts.get(key)
            if cell is not None:
                cell[0] += 1
                return
            declaration = request.declaration
            if declaration is not None and not (declaration.usage_omits_path_params or declaration.unauthenticated):
                self._process.increment(counts, key)
                return
        if self._process.is_enabled:
            self._count_uncached(request, request.operation, is_allowed=request.is_allowed)

    def count_over_quota(self, request: Request) -> None:
        """Count a request that a quota has rejected. Call this in place of `count`."""
        if self._process.is_enabled:
            self._count_uncached(request, OVER_QUOTA, is_allowed=False)

    def count_held(self, request: Request) -> None:
        """Count a request that needs approval and has not run. Call this in place of `count`."""
        if self._process.is_enabled:
            self._count_uncached(request, HELD_PREFIX + request.operation, is_allowed=False)

    def count_login(self, entry: TokenEntry) -> None:
        """Count a token that a login has issued."""
        if self._process.is_enabled:
            caller = self._derive_caller(entry)
            counts = self._process.get_counts(self._namespace_id, caller)
            self._process.increment(counts, (caller.auth_mount, LOGIN, True, PathKind.PREFIX))

    def count_watch(self, entry: TokenEntry, path: str) -> None:
        """Count a permitted watch of a KV path."""
        if self._process.is_enabled:
            self._process.increment(self._select_counts(entry, WATCH, is_allowed=True), (path, WATCH, True, _EXACT))

    def _count_uncached(self, request: Request, operation: str, *, is_allowed: bool | None) -> None:
        declaration, entry = request.declaration, request.auth
        if entry is None or (declaration is not None and declaration.unauthenticated):
            entry = None
            counts = self._process.get_counts(self._namespace_id, ANONYMOUS)
        else:
            counts = self._select_counts(entry, operation, is_allowed=is_allowed)
        if entry is not None and declaration is not None and not declaration.usage_omits_path_params:
            path, kind = request.path, _EXACT
        else:  # a mistyped path may contain a credential, and anonymous callers must not be able to fill the table
            path, kind = "" if request.mount is None else request.mount.path, PathKind.PREFIX
            if declaration is not None:
                path += declaration.pattern.partition("{")[0]
        self._process.increment(counts, (path, operation, is_allowed, kind))

    def _select_counts(self, entry: TokenEntry, operation: str, *, is_allowed: bool | None) -> _Counts:
        """Return the counts for a token's request. A guest is a caller whose token belongs to an ancestor namespace.

        A guest's request is also counted, without its path, in the token's own (home) namespace. That namespace needs
        the count to assess its own policies, but must not retain a deleted tenant's path names.
        """
        home_id, process = entry.namespace or ROOT_ID, self._process
        if home_id == self._namespace_id:
            return self._get_token_counts(entry)
        cached = self._by_token.get(-id(entry))  # negated: `id(entry)` is the key for its home namespace
        if cached is None:
            if len(self._by_token) >= CACHED_TOKENS_MAX:
                self._by_token.clear()
            cached = self._by_token[-id(entry)] = process.get_counts(home_id, _build_caller(entry, ())), home_id, entry
        process.increment(cached[0], ("", operation, is_allowed, PathKind.PREFIX))
        return process.get_counts(self._namespace_id, ANCESTOR_NAMESPACE_CALLER)

    def _get_token_counts(self, entry: TokenEntry) -> _Counts:
        cached = self._by_token.get(id(entry))
        if cached is None or cached[1] != self._namespace_id:
            if len(self._by_token) >= CACHED_TOKENS_MAX:
                self._by_token.clear()
            counts = self._process.get_counts(self._namespace_id, self._derive_caller(entry))
            cached = self._by_token[id(entry)] = counts, self._namespace_id, entry
        return cached[0]

    def _derive_caller(self, entry: TokenEntry) -> Caller:
        try:
            mount_paths = self._list_mounts()
        except StorageError:  # the node was sealed during the request, whose result must not be replaced by this error
            mount_paths = ()
        return _build_caller(entry, mount_paths)


def _build_caller(entry: TokenEntry, mount_paths: Container[str]) -> Caller:
    caller = Caller(*derive_owner(get_token_origin(entry), mount_paths), entry.policies)
    return caller if len(msgspec.msgpack.encode(caller)) <= CALLER_BYTES_MAX else ANONYMOUS
