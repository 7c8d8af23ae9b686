"""The cache of KV secrets. Each entry is validated by a watch on the server, with the token that read it."""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError, ConnectionFailed
from strongroom_client.request import TOKEN_HEADER
from strongroom_client.response import Response
from strongroom_client.session import Session
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.messages import ProxyRequest, Send, add_cache_hit_headers, is_stale, set_headers
from strongroom_node.agent.proxy.outage import OutagePolicy, is_locked, is_outage
from strongroom_node.agent.proxy.static_entry import (
    MOUNT_LOOKUP_PREFIX,
    Entry,
    EntryKey,
    MountLookup,
    build_entry_key,
    build_read,
    compute_seconds_until_deletion,
    is_static_secret,
    list_children,
    parse_mount_lookup,
)
from strongroom_node.agent.proxy.watchers import TokenWatchers
from strongroom_node.agent.proxy.write_effects import WriteEffects, join_path, locate_secret

ENTRIES_MAX: Final = 1024
"""The limit on cached secrets. If one token reads them all, they use 4 of the server's 16 watches per token."""

BYTES_MAX: Final = 16 << 20
VARIANTS_MAX: Final = 8
"""The limit on one token's entries for one path, because a header can differ in each request."""

IDLE_TOKENS_MAX: Final = 64
"""How many client tokens retain unused entries for an outage. Each occupies one of a node's 4,096 watches."""

CONCURRENT_REFETCHES_MAX: Final = 8
"""Refills a full cache in three seconds at a round trip of 20 ms, on fewer connections than an agent uses."""

WATCH_START_TIMEOUT_SECONDS: Final = 2.0
"""How long the first read of a secret waits for the watch, before it returns without caching."""

STALE_TIMEOUT_SECONDS: Final = 2.0
"""How long a read waits for the server if a stale response is available. That is enough for an election."""

OUTAGE_TIMEOUT_SECONDS: Final = 0.1
"""The timeout just after a failed read. An application reads its secrets one by one, so the timeouts add up."""

_TRANSIENT_STATUSES: Final = frozenset({408, 412, 429, 500})
"""Errors that are no outage, and say nothing about the secret or the token's access."""

_TOKEN_LOOKUP_PATH: Final = "auth/token/lookup-self"


class StaticSecretCache:
    """Caches KV secrets by token, namespace and path. `age_seconds_max` limits the age of a hit.

    With an `outage_policy`, the cache also serves stale responses, and its owner runs `run_refetches` as a task.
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
        self._entries: dict[EntryKey, Entry] = {}
        """The entries, least recently used first."""
        self._variant_counts: Counter[tuple[str, str, str]] = Counter()
        self._body_bytes = 0
        self._auto_auth_token = ""
        self._refetch_requested = asyncio.Event()

    # --- serving

    def lookup(self, request: ProxyRequest) -> Response | None:
        """Return the response that is cached for this token, provided that the watch on the secret is open."""
        key = build_entry_key(request)
        if key is None or (entry := self._entries.get(key)) is None:
            return None
        self._entries[key] = self._entries.pop(key)
        entry.used_at = self._clock.monotonic()
        age_seconds = entry.used_at - entry.fetched_at
        if entry.response is None or not entry.is_fresh or age_seconds >= self._age_seconds_max:
            return None
        if not entry.subscription.is_open or self._has_access_expired(entry):
            return None
        return add_cache_hit_headers(entry.response, age_seconds)

    async def fetch(self, request: ProxyRequest, forward: Send) -> Response:
        """Forward a request, and cache the response if it is a KV secret that was watched before the read."""
        key = build_entry_key(request)
        if key is None or (key.is_for_outage_only and self._outage_policy is None):
            return await forward(request)
        if key.has_batch_token and key.token != self._auto_auth_token:  # clients use too many to watch each
            return await forward(request)
        if key.path.startswith(MOUNT_LOOKUP_PREFIX) or key.path == _TOKEN_LOOKUP_PATH:
            return await self._read_or_serve_stale(request, forward, partial(self._lookup_stale_preflight, key))
        first_response = None
        if key not in self._entries:
            # Only the response shows whether the path is a KV secret. Read it, start the watch, then read it again.
            first_response = await forward(request)
            if not self._is_cacheable(key, first_response):
                return first_response
        entry = self._entries.get(key) or self._watch(key, request, forward)
        entry.reads_in_flight += 1
        try:
            if first_response is not None and not await _wait_for_index(entry):
                return first_response  # the next read or a refetch fills the entry
            return await self._read_or_serve_stale(
                request, partial(self._refresh, entry), partial(self._lookup_stale, entry)
            )
        finally:
            entry.reads_in_flight -= 1
            if entry.needs_refetch:
                self._refetch_requested.set()

    async def _read_or_serve_stale(
        self, request: ProxyRequest, read: Send, lookup_stale: Callable[[], Response | None]
    ) -> Response:
        policy = self._outage_policy
        if policy is None or lookup_stale() is None:
            return await read(request)
        # Every read tries the server first, so that a denial takes effect as soon as the outage ends.
        is_known_outage = policy.has_recent_failure(request.token)
        with suppress(ConnectionFailed, TimeoutError):
            async with asyncio.timeout(OUTAGE_TIMEOUT_SECONDS if is_known_outage else STALE_TIMEOUT_SECONDS):
                response = await read(replace(request, may_retry=not is_known_outage))
            if not is_outage(response):
                policy.record_read(request.token, has_failed=False)
                return response
        if not is_known_outage:  # a healthy server can miss the short timeout
            policy.record_read(request.token, has_failed=True)
        return lookup_stale() or await read(request)  # the entry may have expired meanwhile

    def _has_access_expired(self, entry: Entry) -> bool:
        expires_at = entry.subscription.access_expires_at
        return expires_at is not None and self._clock.monotonic() >= expires_at

    def _may_serve_stale(self, entry: Entry) -> bool:
        if self._outage_policy is None or entry.response is None or self._has_access_expired(entry):
            return False
        if self._clock.monotonic() >= entry.deleted_at:
            return False
        fresh_until = max(entry.fetched_at, entry.subscription.last_open_at)
        return self._outage_policy.may_serve(entry.key.token, fresh_until)

    def _lookup_stale(self, entry: Entry) -> Response | None:
        return self._mark_stale(entry, entry.response) if self._may_serve_stale(entry) else None

    def _lookup_stale_preflight(self, key: EntryKey) -> Response | None:
        """Return the lookup of a token or a mount, if the caller can get a stale secret with its result."""
        if self._outage_policy is None or key.is_listing:
            return None
        for entry in filter(self._may_serve_stale, self._list_caller_entries(key)):
            if key.path == _TOKEN_LOOKUP_PATH:
                return self._mark_stale(entry, self._outage_policy.build_lookup_response(key.token))
            if entry.mount is not None and entry.mount.contains(key.path.removeprefix(MOUNT_LOOKUP_PREFIX)):
                return self._mark_stale(entry, entry.mount.response)
        return None

    def _mark_stale(self, entry: Entry, response: Response | None) -> Response | None:
        age_seconds = self._clock.monotonic() - entry.fetched_at
        return response and set_headers(add_cache_hit_headers(response, age_seconds), {"X-Cache": "STALE"})

    def _list_caller_entries(self, key: EntryKey) -> list[Entry]:
        return [entry for other, entry in self._entries.items() if other.caller == key.caller]

    # --- filling

    def _is_cacheable(self, key: EntryKey, response: Response) -> bool:
        if response.status == 404 and not is_stale(response):  # a deleted secret is still listed, and therefore read
            return any(key.path in (entry.children or ()) for entry in self._list_caller_entries(key))
        if not is_static_secret(response):
            return False
        return self._outage_policy is not None or math.isinf(compute_seconds_until_deletion(response))

    async def _refresh(self, entry: Entry, request: ProxyRequest) -> Response:
        index = entry.subscription.index
        generation = entry.generation
        write_count = entry.write_count
        started_at = self._clock.monotonic()
        response = await entry.forward(request)
        if entry.is_evicted or _is_inconclusive(response):
            return response
        is_cacheable = self._is_cacheable(entry.key, response)
        if response.status >= 400 and not is_cacheable:
            if response.status != 404 and entry.response is not None:
                self._invalidate_unwatched(lambda key: key.token == request.token)
            is_current = entry.generation == generation
            self._invalidate(entry)
            if is_current and (response.status == 404 or entry.subscription.is_open):
                entry.needs_refetch = False  # the watch reports when the secret or the access returns
        elif entry.generation == generation:
            # A watch index of 0 means that the secret does not exist, and then nothing is cached. If the secret were
            # created, read and deleted between two comparisons of the index, the watch would report no change.
            self._set_response(entry, response if index and is_cacheable else None)
            entry.index = index
            entry.fetched_at = started_at
            entry.deleted_at = started_at + compute_seconds_until_deletion(response)
            is_plain_secret = response.status == 200 and not entry.key.is_for_outage_only
            entry.is_fresh = is_plain_secret and math.isinf(entry.deleted_at) and entry.write_count == write_count
            entry.needs_refetch = entry.response is not None and self._outage_policy is not None
            self._enforce_limits()
            if entry.needs_refetch:
                await self._prepare_for_outage(entry, response)
        return response

    def _set_response(self, entry: Entry, response: Response | None) -> None:
        self._body_bytes -= _measure_body(entry)
        entry.response = response
        self._body_bytes += _measure_body(entry)

    async def _prepare_for_outage(self, entry: Entry, response: Response) -> None:
        """Obtain what a client requests along with an entry: its mount, and the new secrets in its folder."""
        generation = entry.generation
        mount = entry.mount or await self._load_mount(entry)
        if mount is None or entry.generation != generation:
            return
        entry.mount = mount
        entry.needs_refetch = False
        if entry.key.is_listing and mount.path:
            previous = entry.children
            entry.children = list_children(entry.key.path, response, mount)
            # Only a client that has read the whole folder will need its new secrets.
            if previous is not None and all(entry.key._replace(path=path) in self._entries for path in previous):
                self._evict_children(entry.key, previous - entry.children)
                new_paths = sorted(entry.children - previous)
                if len(self._entries) + len(new_paths) > ENTRIES_MAX:
                    self._evict_deleted()
                for path in new_paths[: ENTRIES_MAX - len(self._entries)]:
                    self._prefetch(build_read(entry.request, path), entry.forward, frozenset())

    async def _load_mount(self, entry: Entry) -> MountLookup | None:
        for other in reversed(self._entries.values()):  # the latest entries are filled first
            if (
                other.key.caller == entry.key.caller
                and other.mount is not None
                and other.mount.contains(entry.key.path)
            ):
                return other.mount
        request = build_read(entry.request, MOUNT_LOOKUP_PREFIX + entry.key.path.removesuffix("/"))
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(STALE_TIMEOUT_SECONDS):
                response = await entry.forward(request)
            if not _is_inconclusive(response):
                return parse_mount_lookup(response)
        return None

    def _prefetch(self, request: ProxyRequest, forward: Send, children: frozenset[str] | None) -> None:
        """Start a watch, whose first index triggers the read."""
        if (key := build_entry_key(request)) is not None and key not in self._entries:
            self._watch(key, request, forward).children = children

    def set_auto_auth_token(self, token: str) -> None:
        """Read the previous auto-auth token's secrets with a new one, whose permissions may differ."""
        previous_entries = [entry for key, entry in self._entries.items() if key.token == self._auto_auth_token]
        self._auto_auth_token = token
        for entry in previous_entries:
            self._remove(entry)
        for entry in previous_entries:
            request = entry.request
            if request.bearer_token == entry.key.token:
                request = request.with_header("Authorization", f"Bearer {token}")
            if request.get_header(TOKEN_HEADER):
                request = request.with_header(TOKEN_HEADER, token)
            self._prefetch(request, entry.forward, entry.children)

    def schedule_refetches(self) -> None:
        """Refetch the old responses that can change although their watch reports nothing.

        A policy can deny the `version` parameter or filter a listing, and a version can reach its deletion time.
        """
        now = self._clock.monotonic()
        for key, entry in self._entries.items():
            is_old = entry.response is not None and now >= entry.fetched_at + self._age_seconds_max
            if is_old and entry.subscription.is_open and (key.query or key.is_listing or now >= entry.deleted_at):
                entry.needs_refetch = True
                self._refetch_requested.set()

    def schedule_token_refetches(self, token: str) -> None:
        """Refetch a token's entries after its revocation has failed. The server decides whether it is still valid."""
        for key, entry in self._entries.items():
            if key.token == token:
                entry.needs_refetch = True
                self._refetch_requested.set()

    async def run_refetches(self) -> None:
        """Read invalidated entries again until cancelled, because their clients may not."""
        failures = 0
        while True:
            self._refetch_requested.clear()
            due_entries = filter(_is_refetch_due, list(reversed(self._entries.values())))
            async with asyncio.TaskGroup() as tasks:
                for _ in range(CONCURRENT_REFETCHES_MAX):
                    tasks.create_task(self._refetch(due_entries))
            if any(map(_is_refetch_due, self._entries.values())):
                failures += 1
                delay = REQUEST_BACKOFF.compute_delay(failures, self._clock.random())
                await wait_for_event(self._clock, self._refetch_requested, delay)
            else:
                failures = 0
                await self._refetch_requested.wait()

    async def _refetch(self, entries: Iterator[Entry]) -> None:
        for entry in entries:
            with suppress(ClientError):
                await self._refresh(entry, entry.request)

    def _watch(self, key: EntryKey, request: ProxyRequest, forward: Send) -> Entry:
        location = locate_secret(key.namespace, key.path)
        entry = Entry(key, location, request.without_volatile_headers(), forward, self._clock.monotonic())
        self._entries[key] = entry
        self._variant_counts[key.variant_group] += 1
        watcher = entry.cleanup.enter_context(self._watchers.acquire(key.token, key.namespace))
        subscription = watcher.watch_path(key.path, on_change=partial(self._handle_change, entry))
        entry.subscription = entry.cleanup.enter_context(subscription)
        if self._outage_policy is not None:
            self._outage_policy.track_token(key.token)
        if self._variant_counts[key.variant_group] > VARIANTS_MAX:
            self._remove(
                next(other for other in self._entries.values() if other.key.variant_group == key.variant_group)
            )
        self._enforce_limits()
        return entry

    # --- invalidating

    def _handle_change(self, entry: Entry) -> None:
        # A watch reports an unchanged listing after each reconnection, as while nodes fail one after the other.
        if not (entry.key.is_listing and entry.response is not None and entry.index == entry.subscription.index):
            self._invalidate(entry)
        entry.needs_refetch = True
        entry.changed.set()
        self._refetch_requested.set()

    def _invalidate(self, entry: Entry) -> None:
        if entry.response is not None:
            entry.needs_refetch = True
            self._refetch_requested.set()
        self._set_response(entry, None)
        entry.mount = None
        entry.generation += 1

    def _invalidate_unwatched(self, is_selected: Callable[[EntryKey], bool]) -> None:
        for key, entry in self._entries.items():
            if is_selected(key) and not entry.subscription.is_open:
                self._invalidate(entry)

    def invalidate_after_denial(self, request: ProxyRequest, response: Response) -> None:
        """Invalidate the entries whose access has ended according to any response, unless a watch confirms them."""
        if is_locked(response):
            first_segment = request.api_path.removeprefix(MOUNT_LOOKUP_PREFIX).partition("/")[0]
            tenant = join_path(request.namespace.partition("/")[0] or first_segment, "")
            self._invalidate_unwatched(lambda key: join_path(key.namespace, key.path).startswith(tenant))
        elif response.status == 403 and b"invalid token" in response.body:
            self._invalidate_unwatched(lambda key: key.token == request.token)
        elif response.status == 403 and request.api_path.startswith(MOUNT_LOOKUP_PREFIX):
            # The client stops after this denial, so the secret's own denial would never arrive.
            lookup_key = build_entry_key(request)
            if lookup_key is not None and self._lookup_stale_preflight(lookup_key) is not None:
                self._invalidate_unwatched(lambda key: key.token == request.token)

    def invalidate_after_write(self, request: ProxyRequest, *, is_acknowledged: bool) -> None:
        """Invalidate the entries that a write may have changed, so that a client always reads its own writes.

        During an outage, every write can have an unknown outcome, and nothing can be refetched. Such a write therefore
        discards only the responses that it names, and only if its token is known to be valid.
        """
        policy = self._outage_policy
        if policy is not None and "/auth/token/renew" in request.path:
            policy.refresh_token(str(request.parse_body().get("token") or request.token))
        effects = WriteEffects(request)
        is_credible = is_acknowledged or any(key.token == request.token for key in self._entries)
        for key, entry in self._entries.items():
            if not effects.may_affect(entry.location):
                continue
            entry.is_fresh = False
            entry.write_count += 1
            details = {} if policy is None else policy.get_details(key.token)
            is_named = is_credible and (effects.names_token(details) or effects.names_path(entry.location))
            if is_named or (is_acknowledged and effects.may_end_access(details)):
                self._invalidate(entry)

    # --- evicting

    def evict(self, eviction: Eviction) -> None:
        """Evict the selected entries, and close their watches."""
        for key, entry in list(self._entries.items()):
            if not self._is_selected(key, eviction):
                continue
            if eviction.kind == "token" and key.token == self._auto_auth_token:
                self._invalidate(entry)
                entry.needs_refetch = False  # the next login needs the entry's request
            else:
                self._remove(entry)

    def _is_selected(self, key: EntryKey, eviction: Eviction) -> bool:
        match eviction.kind:
            case "request_path":
                return eviction.namespace == key.namespace and f"/v1/{key.path}".startswith(eviction.value)
            case "token":
                return key.token == eviction.value
            case _:
                return eviction.kind == "all"

    def evict_unused(self) -> None:
        """Close the watches of secrets that no client has read for a while, unless an outage may need them."""
        stale_seconds = 0.0 if self._outage_policy is None else self._outage_policy.stale_seconds_max
        cutoff = self._clock.monotonic() - 2 * self._age_seconds_max - stale_seconds
        unused_entries = [entry for entry in self._entries.values() if entry.used_at < cutoff]
        idle_tokens = list(dict.fromkeys(entry.key.token for entry in reversed(unused_entries)))
        retained_tokens = {self._auto_auth_token, *idle_tokens[:IDLE_TOKENS_MAX]} if stale_seconds else set()
        for entry in unused_entries:
            is_unwatchable = entry.subscription.index is None and entry.subscription.last_open_at < cutoff
            if is_unwatchable or entry.key.token not in retained_tokens:
                self._remove(entry)

    def _evict_children(self, folder: EntryKey, paths: frozenset[str]) -> None:
        """Evict secrets and subfolders that have left a folder. Its listing prefetches them if they return."""
        for path in paths:
            if (entry := self._entries.get(folder._replace(path=path))) is not None:
                self._remove(entry)
                self._evict_children(entry.key, entry.children or frozenset())

    def _evict_deleted(self) -> None:
        """Stop watching for the return of deleted secrets, except those without which a folder would be incomplete."""
        listed = {key._replace(path=path) for key, entry in self._entries.items() for path in entry.children or ()}
        for key, entry in list(self._entries.items()):
            if entry.subscription.index == 0 and not key.is_listing and key not in listed:
                self._remove(entry)

    def _enforce_limits(self) -> None:
        if len(self._entries) > ENTRIES_MAX:
            self._enforce_limit(lambda _: 1, ENTRIES_MAX)
        if self._body_bytes > BYTES_MAX:
            self._enforce_limit(_measure_body, BYTES_MAX)

    def _enforce_limit(self, measure: Callable[[Entry], int], limit: int) -> None:
        """Evict least recently used entries: first of a token with over half of the limit, last of auto-auth."""
        usage: Counter[str] = Counter()
        for key, entry in self._entries.items():
            usage[key.token] += measure(entry)
        while usage.total() > limit:
            key = min(
                self._entries, key=lambda key: (usage[key.token] <= limit / 2, key.token == self._auto_auth_token)
            )
            usage[key.token] -= measure(self._entries[key])
            self._remove(self._entries[key])

    def _remove(self, entry: Entry) -> None:
        del self._entries[entry.key]
        self._variant_counts[entry.key.variant_group] -= 1
        if not self._variant_counts[entry.key.variant_group]:
            del self._variant_counts[entry.key.variant_group]
        self._invalidate(entry)
        entry.is_evicted = True
        entry.changed.set()
        entry.cleanup.close()
        if self._outage_policy is not None and all(other.token != entry.key.token for other in self._entries):
            self._outage_policy.release_token(entry.key.token)


async def _wait_for_index(entry: Entry) -> bool:
    """Wait for a new entry's watch unless it is deferred, and return whether it has reported an existing secret."""
    if entry.subscription.is_deferred:
        return False
    with suppress(TimeoutError):
        async with asyncio.timeout(WATCH_START_TIMEOUT_SECONDS):
            await entry.changed.wait()
    return bool(entry.subscription.index)


def _measure_body(entry: Entry) -> int:
    return 0 if entry.response is None else len(entry.response.body)


def _is_inconclusive(response: Response) -> bool:
    return is_outage(response) or response.status in _TRANSIENT_STATUSES


def _is_refetch_due(entry: Entry) -> bool:
    return entry.needs_refetch and bool(entry.subscription.index) and not (entry.reads_in_flight or entry.is_evicted)
