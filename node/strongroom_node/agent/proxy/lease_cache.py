"""The cache of logins and leased secrets, each of which is renewed for as long as the server allows."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import structlog

from strongroom_client.lease_renewer import LeaseRenewer
from strongroom_client.lifetime import Lifetime
from strongroom_client.response import Response
from strongroom_client.session import Session
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.jobs import JobGroup
from strongroom_node.agent.proxy.lease_record import LeaseRecord, build_record
from strongroom_node.agent.proxy.messages import NAMESPACE_HEADER, ProxyRequest, add_cache_hit_headers, build_response
from strongroom_node.agent.proxy.watchers import TokenWatchers, log_retry

ENTRIES_MAX: Final = 4096
BYTES_MAX: Final = 16 << 20
"""The two limits keep the cache within a sidecar's 128 MiB. Further responses are forwarded, not cached or renewed."""

_EXACT_EVICTION_KINDS: Final = frozenset({"lease", "token", "token_accessor"})

_log: Final = structlog.get_logger("agent.cache")


class _RecordRenewer(LeaseRenewer):
    """Renews a record's token or lease in the client's namespace, and keeps the record's expiry current."""

    def __init__(self, session: Session, record: LeaseRecord, on_renewal: Callable[[], None]) -> None:
        super().__init__(session, "", record.ttl_seconds, is_renewable=True, on_error=log_retry)
        age_seconds = max(session.clock.time() - record.renewed_at, 0)
        self.lifetime = Lifetime(session.clock.monotonic() - age_seconds, record.ttl_seconds, is_renewable=True)
        self._record, self._on_renewal = record, on_renewal

    async def send_renewal(self) -> tuple[float, bool]:
        record, started_at = self._record, self._clock.time()
        path, body = "auth/token/renew-self", {}
        if record.lease_id:
            path, body = "sys/leases/renew", {"lease_id": record.lease_id, "increment": int(record.ttl_seconds)}
        headers = {NAMESPACE_HEADER: record.namespace}
        response = await self._session.request(
            "PUT", path, body, token=record.token or record.owner, headers=headers, idempotent=True, retries=0
        )
        result = response.json()
        lease = result if record.lease_id else result.get("auth")
        if not isinstance(lease, dict) or not isinstance(ttl := lease.get("lease_duration"), int):
            return 0, False
        record.renewed_at, record.ttl_seconds = started_at, ttl
        self._on_renewal()
        return ttl, lease.get("renewable") is True


@dataclass(slots=True, eq=False)
class _Entry:
    record: LeaseRecord
    renewer: LeaseRenewer
    identifiers: frozenset[str]
    """The lease ID, tokens and accessor that the record had when it was added."""
    cleanup: ExitStack = field(default_factory=ExitStack)


class LeaseCache:
    """Caches orphan tokens, and the leases and child tokens of cached tokens and of the auto-auth token.

    A record's `owner` is the token that holds its lease, or the parent of its token; it is empty for an orphan token.
    Its `creator` is the token that created its token, even if that token is an orphan.
    """

    def __init__(self, session: Session, jobs: JobGroup, watchers: TokenWatchers) -> None:
        self.changed = asyncio.Event()
        """Set after a record was added, renewed or evicted."""
        self._session, self._clock, self._jobs, self._watchers = session, session.clock, jobs, watchers
        self._entries: dict[_Entry, None] = {}
        """All entries, oldest first."""
        self._entries_by_key: dict[str, _Entry] = {}
        self._entries_by_identifier: dict[str, set[_Entry]] = {}
        """The entries that a revocation can affect, so that it need not scan the others."""
        self._tokens: set[str] = set()
        self._auto_auth_token = ""
        self._bytes = 0
        self._is_full = False
        self._evictions_by_request: dict[object, list[Eviction]] = {}
        """For each request in flight, the evictions since it was sent."""

    def list_records(self) -> list[LeaseRecord]:
        """Return the records, with each token before its leases and children."""
        return [entry.record for entry in self._entries]

    def restore(self, records: Iterable[LeaseRecord]) -> None:
        """Add the records of an earlier process, except those that have expired."""
        for record in records:
            if record.renewed_at + record.ttl_seconds > self._clock.time():
                self._add(record)

    def set_auto_auth_token(self, token: str) -> None:
        """Cache the leases of this token from now on.

        The leases of the previous auto-auth token are evicted, because they expire when that token does.
        """
        previous, self._auto_auth_token = self._auto_auth_token, token
        if previous not in ("", token):
            self.evict(Eviction("token", previous))

    async def check_creator_token(self, key: str) -> None:
        """Look up the token that created a cached orphan token, to detect that the creator expired or was revoked."""
        record = entry.record if (entry := self._entries_by_key.get(key)) else None
        if record is not None and record.creator and not record.owner:
            await self._watchers.check_token(record.creator, record.namespace)

    def lookup(self, key: str) -> Response | None:
        """Return the cached response for a request's key, or None."""
        if (entry := self._entries_by_key.get(key)) is None:
            return None
        record = entry.record
        if self._clock.monotonic() >= entry.renewer.lifetime.expires_at:
            self._remove([entry])
            return None
        return add_cache_hit_headers(
            build_response(200, record.headers, record.body), self._clock.time() - record.cached_at
        )

    async def fetch(self, key: str, request: ProxyRequest, forward: Callable[[], Awaitable[Response]]) -> Response:
        """Forward a request, and cache the response if it issues a renewable token or lease."""
        request_id, started_at = object(), self._clock.time()
        evictions = self._evictions_by_request[request_id] = []
        try:
            response = await forward()
        finally:
            del self._evictions_by_request[request_id]
        if response.status == 403 and request.token in self._tokens:
            # Otherwise the client's next login would return the revoked token again.
            await self._watchers.check_token(request.token, request.namespace)
        record = build_record(key, request, response, started_at)
        if record is not None and not any(
            record.matches(eviction) or eviction.value == record.owner != "" for eviction in evictions
        ):
            if any(eviction.value == record.creator != "" for eviction in evictions):
                record.stop_serving()
            self._add(record)
        return response

    def evict(self, eviction: Eviction) -> None:
        """Evict the selected records and stop renewing them. Nothing is revoked."""
        for evictions in self._evictions_by_request.values():
            evictions.append(eviction)
        is_exact = eviction.kind in _EXACT_EVICTION_KINDS
        candidates = self._entries_by_identifier.get(eviction.value, ()) if is_exact else self._entries
        entries = [entry for entry in candidates if entry.record.matches(eviction)]
        if eviction.kind == "token":
            for entry in candidates:
                record = entry.record
                if record.creator == eviction.value:
                    del self._entries_by_key[record.key]
                    record.stop_serving()
                if record.owner == eviction.value and record.token and eviction.orphan_children:
                    record.owner = ""
                elif record.owner == eviction.value:
                    entries.append(entry)
        self._remove(entries)

    def _add(self, record: LeaseRecord) -> None:
        is_cacheable = record.owner in ("", self._auto_auth_token) or record.owner in self._tokens
        if not is_cacheable or record.key in self._entries_by_key or not self._has_capacity(record):
            return
        identifiers = frozenset({record.lease_id, record.token, record.accessor, record.owner, record.creator} - {""})
        entry = _Entry(record, _RecordRenewer(self._session, record, self.changed.set), identifiers)
        self._entries[entry] = None
        self._entries_by_key[record.key] = entry
        for identifier in identifiers:
            self._entries_by_identifier.setdefault(identifier, set()).add(entry)
        self._bytes += len(record.body)
        entry.cleanup.callback(self._jobs.start(partial(self._renew, entry)))
        if record.token:
            self._tokens.add(record.token)
        else:
            watcher = entry.cleanup.enter_context(self._watchers.acquire(record.owner, record.namespace))
            subscription = watcher.watch_lease(record.lease_id, on_change=partial(self._remove, [entry]))
            entry.cleanup.enter_context(subscription)
        self.changed.set()

    def _has_capacity(self, record: LeaseRecord) -> bool:
        was_full = self._is_full
        self._is_full = len(self._entries) >= ENTRIES_MAX or self._bytes + len(record.body) > BYTES_MAX
        if self._is_full and not was_full:
            _log.warning("the cache is full; new tokens and leases are not renewed", entries=len(self._entries))
        return not self._is_full

    async def _renew(self, entry: _Entry) -> None:
        reason = await entry.renewer.run()
        _log.debug("evicting a cache entry", path=entry.record.path, reason=reason.value)
        self._remove([entry])

    def _remove(self, entries: Iterable[_Entry]) -> None:
        """Remove entries, with all the leases and descendants of their tokens."""
        pending = list(entries)
        while pending:
            entry = pending.pop()
            if entry not in self._entries:
                continue
            record = entry.record
            del self._entries[entry]
            self._entries_by_key.pop(record.key, None)  # absent after `stop_serving`
            for identifier in entry.identifiers:
                self._entries_by_identifier[identifier].remove(entry)
                if not self._entries_by_identifier[identifier]:
                    del self._entries_by_identifier[identifier]
            self._bytes -= len(record.body)
            self._tokens.discard(record.token)
            entry.cleanup.close()
            related_entries = self._entries_by_identifier.get(record.token, ())
            pending += [other for other in related_entries if other.record.owner == record.token]
        self.changed.set()
