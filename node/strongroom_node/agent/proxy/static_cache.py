"""The cache of KV secrets. Each entry is validated by a watch on the server, with the token that read it."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NamedTuple
from urllib.parse import unquote

from strongroom_client.errors import ConnectionFailed, ResponseInvalid
from strongroom_client.response import Response
from strongroom_client.session import Session
from strongroom_client.subscription import Subscription
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.messages import ProxyRequest, add_cache_hit_headers, is_stale, set_headers
from strongroom_node.agent.proxy.outage import OutagePolicy, is_outage
from strongroom_node.agent.proxy.watchers import TokenWatchers

ENTRIES_MAX: Final = 1024
"""The limit on cached secrets. If one token reads them all, they use 4 of the server's 16 watches per token."""

BYTES_MAX: Final = 16 << 20
WATCH_START_TIMEOUT_SECONDS: Final = 2.0
"""How long the first read of a secret waits for the watch, before it returns without caching."""

STALE_TIMEOUT_SECONDS: Final = 2.0
"""How long a read waits for the server if a stale response is available. That is enough for an election."""

_TRANSIENT_STATUSES: Final = frozenset({408, 412, 429, 500})
"""Errors that are no outage, and say nothing about the secret or the token's access."""

_HEADERS_OMITTED_FROM_KEY: Final = frozenset(
    {"accept", "accept-encoding", "content-type", "user-agent", "x-vault-request"}
)
"""Headers that the cache key omits, so that different programs with the same token share an entry."""

_BATCH_TOKEN_PREFIXES: Final = ("hvb.", "b.")
"""The prefixes of batch tokens. Their reads are not cached: a watch does not detect their expiry in time."""

_ACCESS_CHANGING_PATHS: Final = re.compile(
    r"/(sys/(polic|namespaces|mounts|auth|remount|seal|storage|(leases/)?revoke)|identity/(entity|group)|auth/token/revoke)"
)
"""Writes that can change any token's access to any secret."""


class _EntryKey(NamedTuple):
    """The key of an entry. `namespace` comes from the header; `path` may start with child namespaces."""

    token: str
    namespace: str
    path: str


@dataclass(slots=True, eq=False, repr=False)
class _Entry:
    """One token's watch on one secret, and the response that the watch keeps valid."""

    subscription: Subscription = field(init=False)
    cleanup: ExitStack = field(default_factory=ExitStack)
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    generation: int = 0
    """Counts invalidations. A response is cached only if none happened while it was in flight."""
    response: Response | None = None
    request_key: str = ""
    fetched_at: float = 0.0

    def invalidate(self) -> None:
        self.response = None
        self.generation += 1

    def handle_change(self) -> None:
        self.invalidate()
        self.changed.set()


class StaticSecretCache:
    """Caches KV secrets by token, namespace and path.

    `age_seconds_max` limits how long an entry is served after a permission expires, which a watch cannot detect.
    Without an `outage_policy`, no stale response is served.
    """

    def __init__(
        self,
        session: Session,
        watchers: TokenWatchers,
        age_seconds_max: float,
        outage_policy: OutagePolicy | None = None,
    ) -> None:
        self._outage_policy = outage_policy
        self._clock, self._watchers, self._age_seconds_max = session.clock, watchers, age_seconds_max
        self._entries: dict[_EntryKey, _Entry] = {}
        """The entries, least recently used first."""

    def lookup(self, request: ProxyRequest) -> Response | None:
        """Return the response that is cached for this token, provided that the watch on the secret is open."""
        entry_key = _EntryKey(request.token, request.namespace, request.api_path)
        entry = self._entries.get(entry_key)
        if (
            entry is None
            or entry.response is None
            or entry.request_key != request.compute_cache_key(_HEADERS_OMITTED_FROM_KEY)
        ):
            return None
        age_seconds = self._clock.monotonic() - entry.fetched_at
        if not entry.subscription.is_open or age_seconds >= self._age_seconds_max:
            return None
        self._entries[entry_key] = self._entries.pop(entry_key)
        return add_cache_hit_headers(entry.response, age_seconds)

    async def fetch(self, request: ProxyRequest, forward: Callable[[], Awaitable[Response]]) -> Response:
        """Forward a request, and cache the response if it is a KV secret that was watched before the read."""
        if not self._is_cacheable_request(request):
            return await forward()
        entry_key = _EntryKey(request.token, request.namespace, request.api_path)
        if (entry := self._entries.get(entry_key)) is None:
            # Only the response shows whether the path is a KV secret. Read it, start the watch, then read it again.
            response = await forward()
            if not _is_static_secret(response):
                return response
            entry = self._entries.get(entry_key) or self._watch(entry_key)
            with suppress(TimeoutError):
                async with asyncio.timeout(WATCH_START_TIMEOUT_SECONDS):
                    await entry.changed.wait()
            if not entry.subscription.index:
                return response
        refresh = partial(self._refresh, entry, request, forward)
        if self._lookup_stale(entry_key, request) is None:
            return await refresh()
        # Every read tries the server first, so that a denial takes effect as soon as the outage ends.
        with suppress(ConnectionFailed, TimeoutError):
            async with asyncio.timeout(STALE_TIMEOUT_SECONDS):
                response = await refresh()
            if not is_outage(response):
                return response
        return self._lookup_stale(entry_key, request) or await refresh()  # the entry may have expired meanwhile

    def _lookup_stale(self, entry_key: _EntryKey, request: ProxyRequest) -> Response | None:
        entry = self._entries.get(entry_key)
        if self._outage_policy is None or entry is None or entry.response is None:
            return None
        if entry.request_key != request.compute_cache_key(_HEADERS_OMITTED_FROM_KEY):
            return None
        confirmed_at = max(entry.fetched_at, entry.subscription.last_open_at)
        fresh_until = min(confirmed_at, entry.fetched_at + self._age_seconds_max)
        if not self._outage_policy.may_serve(request.token, fresh_until):
            return None
        response = add_cache_hit_headers(entry.response, self._clock.monotonic() - entry.fetched_at)
        return set_headers(response, {"X-Cache": "STALE"})

    async def _refresh(
        self, entry: _Entry, request: ProxyRequest, forward: Callable[[], Awaitable[Response]]
    ) -> Response:
        # A watch index of 0 means that the secret does not exist, and then nothing is cached. If the secret were
        # created, read and deleted between two comparisons of the index, the watch would report no change.
        is_watched, generation, started_at = bool(entry.subscription.index), entry.generation, self._clock.monotonic()
        response = await forward()
        if is_outage(response) or response.status in _TRANSIENT_STATUSES:
            return response
        if response.status >= 400:
            if response.status != 404 and entry.response is not None:
                self.invalidate_unwatched(request.token)
            entry.invalidate()
        entry.fetched_at, entry.response = started_at, None
        if is_watched and entry.generation == generation and _is_static_secret(response):
            entry.response, entry.request_key = response, request.compute_cache_key(_HEADERS_OMITTED_FROM_KEY)
            self._enforce_limits()
        return response

    def invalidate_unwatched(self, token: str) -> None:
        """Invalidate the entries of a token that has lost some access, unless an open watch confirms them."""
        for entry_key, entry in self._entries.items():
            if entry_key.token == token and not entry.subscription.is_open:
                entry.invalidate()

    def invalidate_after_write(self, request: ProxyRequest) -> None:
        """Invalidate the entries that a write may have changed, so that a client always reads its own writes."""
        if self._outage_policy is not None and "/auth/token/renew" in request.path:
            self._outage_policy.refresh_token(str(request.parse_body().get("token") or request.token))
        affects_all = _ACCESS_CHANGING_PATHS.search(request.path) is not None
        written_prefix = _build_mount_prefix(request.namespace, request.api_path)
        for entry_key, entry in self._entries.items():
            cached_prefix = _build_mount_prefix(entry_key.namespace, entry_key.path)
            if affects_all or cached_prefix.startswith(written_prefix) or written_prefix.startswith(cached_prefix):
                entry.invalidate()

    def evict(self, eviction: Eviction) -> None:
        """Evict the selected entries, and close their watches."""
        for entry_key in list(self._entries):
            token, namespace, path = entry_key
            is_path_selected = eviction.namespace == namespace and f"/v1/{path}".startswith(eviction.value)
            if {"all": True, "request_path": is_path_selected, "token": token == eviction.value}.get(eviction.kind):
                self._remove(entry_key)

    def evict_unused(self) -> None:
        """Close the watches of secrets that have not been read again since their response became too old."""
        stale_seconds = 0.0 if self._outage_policy is None else self._outage_policy.stale_seconds_max
        cutoff = self._clock.monotonic() - 2 * self._age_seconds_max - stale_seconds
        for entry_key in [entry_key for entry_key, entry in self._entries.items() if entry.fetched_at < cutoff]:
            self._remove(entry_key)

    def _is_cacheable_request(self, request: ProxyRequest) -> bool:
        """Return whether a request is a plain read that a watch covers, not a listing or a read of a given version."""
        return (
            request.method == "GET"
            and request.path.startswith("/v1/")
            and not (request.query or request.body or request.is_wrapped)
            and unquote(request.target.removesuffix("?")) == request.path
            and bool(request.token)
            and not request.token.startswith(_BATCH_TOKEN_PREFIXES)
        )

    def _watch(self, entry_key: _EntryKey) -> _Entry:
        token, namespace, path = entry_key
        entry = self._entries[entry_key] = _Entry(fetched_at=self._clock.monotonic())
        watcher = entry.cleanup.enter_context(self._watchers.acquire(token, namespace))
        entry.subscription = entry.cleanup.enter_context(watcher.watch_path(path, on_change=entry.handle_change))
        if self._outage_policy is not None:
            self._outage_policy.track_token(token, namespace)
        self._enforce_limits()
        return entry

    def _enforce_limits(self) -> None:
        size = sum(len(entry.response.body) for entry in self._entries.values() if entry.response is not None)
        while len(self._entries) > ENTRIES_MAX or size > BYTES_MAX:
            entry_key, entry = next(iter(self._entries.items()))
            size -= 0 if entry.response is None else len(entry.response.body)
            self._remove(entry_key)

    def _remove(self, entry_key: _EntryKey) -> None:
        entry = self._entries.pop(entry_key)
        entry.handle_change()
        entry.cleanup.close()
        if self._outage_policy is not None and all(other.token != entry_key.token for other in self._entries):
            self._outage_policy.release_token(entry_key.token)


def _build_mount_prefix(namespace: str, path: str) -> str:
    """Join a namespace and a path's first segment, which belongs to either a mount path or a child namespace."""
    return f"{namespace}/{path.partition('/')[0]}/".removeprefix("/")


def _is_static_secret(response: Response) -> bool:
    """Return whether a response is from a KV engine, and changes only with a write."""
    try:
        envelope = response.envelope() if response.status == 200 and not is_stale(response) else None
    except ResponseInvalid:
        return False
    if envelope is None or envelope.mount_type not in ("kv", "generic") or envelope.lease_id or envelope.wrap_info:
        return False
    metadata = (envelope.data or {}).get("metadata")
    return not (isinstance(metadata, dict) and metadata.get("deletion_time"))  # set by `delete_version_after`
