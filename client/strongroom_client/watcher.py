"""Waits on `sys/watch` for changes of paths and leases, and falls back to polling where the server has no watch."""

import asyncio
import contextlib
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from strongroom_client.common.backoff import REQUEST_BACKOFF
from strongroom_client.common.clock import wait_for_event
from strongroom_client.errors import ClientError, RequestFailed, RequestRejected, ResponseInvalid
from strongroom_client.response import Body
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session, build_error
from strongroom_client.subscription import Subscription, WatchEntry, WatchState
from strongroom_client.token_renewer import ErrorHandler, log_error

WATCH_PATH: Final = "sys/watch"
POLL_SECONDS_DEFAULT: Final = 300.0
"""The poll interval of a path that is not watched; the default of Vault Agent's `static_secret_render_interval`."""

BATCH_ENTRIES_MAX: Final = 256
"""The server's limit on the paths and leases in one watch request."""

WAIT_SECONDS: Final = 600
"""How long the server waits for a change. Also the retry delay for an entry that the server cannot watch."""

IDLE_SECONDS_MAX: Final = 40.0
"""The idle timeout of a watch request. The server sends a space every 15 s as a keepalive."""

START_TIMEOUT_SECONDS: Final = 0.25
"""How long new entries wait for the server's first response to the request in flight, before they replace it.

Replacing a request costs a connection, and the entries that arrive meanwhile share the next one. The limit is for a
node that hangs, and for a load balancer that buffers responses.
"""

IMMEDIATE_ENTRIES_MAX: Final = 32
DEFERRAL_SECONDS: Final = 0.25
"""A cache's further paths join a batch at most once in this time.

A cache learns of its paths one by one, and adding one makes the server check the whole batch twice. For a full batch,
that costs as much as twenty reads.
"""

BACKOFF_RESET_SECONDS: Final = 5.0
"""A watch that lasted this long resets the backoff."""

_DENIED: Final = "permission denied"
_ACCESS_END_REASONS: Final = ("the namespace is locked", "the policies of this token", "a snapshot was restored")
"""The prefixes of `ended` after which the token may have lost its access. The others describe an outage."""

_EXPIRY_MARGIN_SECONDS: Final = 2
"""Covers the rounding of the server's time, and the transfer of its response."""


class Watcher:
    """Watches paths and leases with `token`, or else with the session's token. The caller must start `run` as a task.

    A path that is not watched is polled, at an interval of 0.85 to 0.95 times `poll_seconds`. This happens if the
    server is Vault or OpenBao, during an outage, if the server cannot watch the path, or if `enabled` is false.

    A cache sets `tracks_access`. Subscriptions then have `access_expires_at`, and are notified and lose their index
    whenever the token may have lost its access. The watch of a new path may be deferred.
    """

    def __init__(
        self,
        session: Session,
        *,
        poll_seconds: float = POLL_SECONDS_DEFAULT,
        enabled: bool = True,
        token: str | None = None,
        on_error: ErrorHandler = log_error,
        tracks_access: bool = False,
    ) -> None:
        self._poll_seconds, self._enabled, self._clock = poll_seconds, enabled, session.clock
        self._tokens = session.tokens if token is None else None
        self._create_batch = partial(_WatchBatch, session, token, on_error, tracks_access=tracks_access)
        self._batches: list[_WatchBatch] = []
        self._batch_added = asyncio.Event()

    def watch_path(self, path: str, *, on_change: Callable[[], None] | None = None) -> Subscription:
        """Subscribe to an API path, such as `secret/data/app`. A path that ends in a slash stands for its listing."""
        return self._subscribe(path.lstrip("/"), on_change, is_lease=False)

    def watch_lease(self, lease_id: str, *, on_change: Callable[[], None] | None = None) -> Subscription:
        """Subscribe to the revocation of one of the token's own leases."""
        return self._subscribe(lease_id, on_change, is_lease=True)

    async def run(self) -> None:
        """Keep the watches open until cancelled."""
        unsubscribe = None if self._tokens is None else self._tokens.subscribe(self._handle_login)
        try:
            async with asyncio.TaskGroup() as tasks:
                started = 0
                while True:
                    for batch in self._batches[started:]:
                        tasks.create_task(batch.run())
                        tasks.create_task(batch.include_deferred_entries())
                    started = len(self._batches)
                    self._batch_added.clear()
                    await self._batch_added.wait()
        finally:
            if unsubscribe is not None:
                unsubscribe()

    def _handle_login(self) -> None:
        for batch in self._batches:
            batch.reset()

    def _subscribe(self, name: str, on_change: Callable[[], None] | None, *, is_lease: bool) -> Subscription:
        batch = self._select_batch(name, is_lease=is_lease)
        if (entry := batch.entries.get(name)) is None:
            entry = batch.entries[name] = WatchEntry(name, is_lease)
            batch.add(entry)
        subscription = Subscription(entry, self._clock, self._poll_seconds, on_change, partial(batch.release, entry))
        entry.subscriptions.append(subscription)
        # A late subscriber has missed the lease's revocation or expiry (index 0), or the path's first notification.
        has_missed_notification = entry.index == 0 if is_lease else entry.state is not WatchState.PENDING
        if has_missed_notification:
            subscription.notify()
        return subscription

    def _select_batch(self, name: str, *, is_lease: bool) -> _WatchBatch:
        for batch in self._batches:
            if name in batch.entries and batch.entries[name].is_lease == is_lease:
                return batch
        for batch in self._batches:
            if len(batch.entries) < BATCH_ENTRIES_MAX and name not in batch.entries:
                return batch
        self._batches.append(self._create_batch(enabled=self._enabled))
        self._batch_added.set()
        return self._batches[-1]


class _WatchBatch:
    """The entries that share one watch request."""

    def __init__(
        self, session: Session, token: str | None, on_error: ErrorHandler, *, enabled: bool, tracks_access: bool
    ) -> None:
        self.entries: dict[str, WatchEntry] = {}
        self._session, self._clock, self._token, self._on_error = session, session.clock, token, on_error
        self._enabled = enabled
        self._tracks_access = tracks_access
        self._is_supported = False
        """Whether the server has ever completed a watch."""
        self._request_outdated = asyncio.Event()
        """Set when the request in flight no longer matches the entries or the token."""
        self._request_replaceable = asyncio.Event()
        """Set when the request in flight is waiting for a change, has finished, or is of no more use."""
        self._has_deferred_entries = asyncio.Event()
        self._paused_until = -math.inf if enabled else math.inf
        self._failures = 0

    def add(self, entry: WatchEntry) -> None:
        # A listing is never deferred: a cache needs it at once, to keep the 404 of a deleted secret that it names.
        is_secret = not entry.is_lease and not entry.name.endswith("/")
        if self._paused_until > self._clock.monotonic():
            entry.fall_back()
        elif self._tracks_access and is_secret and len(self.entries) > IMMEDIATE_ENTRIES_MAX:
            entry.is_deferred = True
            self._has_deferred_entries.set()
        else:
            self._request_outdated.set()

    async def include_deferred_entries(self) -> None:
        while await self._has_deferred_entries.wait():
            await self._clock.sleep(DEFERRAL_SECONDS)
            self._has_deferred_entries.clear()
            for entry in self.entries.values():
                entry.is_deferred = False
            self._request_outdated.set()

    def release(self, entry: WatchEntry) -> None:
        if not entry.subscriptions:
            del self.entries[entry.name]
            if not self.entries:  # otherwise the next request simply leaves the entry out
                self._request_replaceable.set()
                self._request_outdated.set()

    def reset(self) -> None:
        """Retry watching every entry at once, because a new token may have other permissions."""
        if self._enabled:
            self._paused_until, self._failures = -math.inf, 0
            for entry in self.entries.values():
                entry.excluded_until, entry.denials = -math.inf, 0
            self._request_replaceable.set()
            self._request_outdated.set()

    async def run(self) -> None:
        while True:
            self._request_outdated.clear()
            self._request_replaceable.clear()
            now = self._clock.monotonic()
            if now < self._paused_until:
                await wait_for_event(self._clock, self._request_outdated, self._paused_until - now)
                continue
            included = [
                entry for entry in self.entries.values() if entry.excluded_until <= now and not entry.is_deferred
            ]
            retry_at = min(
                (entry.excluded_until for entry in self.entries.values() if entry.excluded_until > now),
                default=math.inf,
            )
            async with asyncio.TaskGroup() as tasks:
                watch = tasks.create_task(self._watch(included)) if included else None
                await wait_for_event(self._clock, self._request_outdated, retry_at - now)
                if watch is not None:
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(self._request_replaceable.wait(), START_TIMEOUT_SECONDS)
                    watch.cancel()

    async def _watch(self, entries: Sequence[WatchEntry]) -> None:
        """Send one watch request and apply its result."""
        started_at, tokens = self._clock.monotonic(), self._session.tokens if self._token is None else None
        try:
            token = (self._token or "") if tokens is None else await tokens.get_token()
            try:
                result = await self._send(entries, token)
            except RequestRejected as error:
                if error.status in {403, 404} or "namespace has been locked" in str(error):
                    self._discard_indexes(entries)
                if error.status != 403 or tokens is None or await tokens.check_token(token):
                    raise
            else:
                self._is_supported = True
                if self._tracks_access:  # before the token's lookup, which an outage can delay
                    self._apply_access(entries, result)
                # Check the token before applying the result, because a revoked token would explain all denials.
                if _DENIED not in result["refused"].values() or tokens is None or await tokens.check_token(token):
                    self._apply(entries, result, started_at)
        except ClientError as error:
            self._handle_failure(error, started_at)
        self._request_replaceable.set()
        self._request_outdated.set()

    async def _send(self, entries: Sequence[WatchEntry], token: str) -> Body:
        body: Body = {"wait": WAIT_SECONDS}
        for entry in entries:
            body.setdefault("leases" if entry.is_lease else "paths", {})[entry.name] = entry.index
            if self._tracks_access and not entry.is_lease:
                body.setdefault("expiries", {})[entry.name] = entry.reported_expiry
        try:
            async with self._session.open_long_poll(WATCH_PATH, body, token, IDLE_SECONDS_MAX) as stream:
                # The server sends a first space once it has found all entries unchanged and is waiting for a change.
                first_chunk = await anext(stream, b"")
                if stream.status == 200 and first_chunk.isspace():
                    self._request_replaceable.set()
                    for entry in entries:
                        entry.mark_open()
                response = await stream.read()
        finally:
            for entry in entries:
                if entry.is_open:
                    entry.closed_at = self._clock.monotonic()
                entry.is_open = False
        response = response._replace(body=first_chunk + response.body)
        if response.status >= 300:
            raise build_error("POST", WATCH_PATH, response)
        result = response.data()
        if not isinstance(result.get("changed"), dict) or not isinstance(result.get("refused"), dict):
            raise ResponseInvalid("the response to a watch has an unexpected format")
        return result

    def _discard_indexes(self, entries: Sequence[WatchEntry]) -> None:
        for entry in entries:
            if self._tracks_access and not entry.is_lease and entry.index is not None:
                entry.index = None
                entry.notify()

    def _apply_access(self, entries: Sequence[WatchEntry], result: Body) -> None:
        has_ended = str(result.get("ended")).startswith(_ACCESS_END_REASONS)
        self._discard_indexes([entry for entry in entries if has_ended or result["refused"].get(entry.name) == _DENIED])
        expiries = result.get("expiries")
        server_time = result.get("time")
        if not isinstance(expiries, dict) or not isinstance(server_time, int):  # the request had only leases
            return
        for entry in entries:
            if isinstance(expiry := expiries.get(entry.name), int):
                remaining_seconds = expiry - server_time - _EXPIRY_MARGIN_SECONDS if expiry else math.inf
                entry.reported_expiry = expiry
                entry.access_expires_at = self._clock.monotonic() + remaining_seconds

    def _apply(self, entries: Sequence[WatchEntry], result: Body, started_at: float) -> None:
        now, has_changes = self._clock.monotonic(), bool(result.get("expiries"))
        for entry in entries:
            index, reason = result["changed"].get(entry.name), result["refused"].get(entry.name)
            if isinstance(index, int) and index != entry.index:
                entry.set_index(index)
            elif reason == _DENIED:
                entry.index, entry.denials = None, entry.denials + 1
                entry.excluded_until = now + REQUEST_BACKOFF.compute_delay(entry.denials, self._clock.random())
                entry.fall_back(WatchState.DENIED)
            elif reason is not None:
                self._report_polled_listing(entry)
                # Retry later: the path's mount may be moving, or the server may be upgraded.
                was_watched, entry.index, entry.excluded_until = entry.index is not None, None, now + WAIT_SECONDS
                entry.fall_back()
                if was_watched and not entry.is_lease:
                    entry.notify()
            else:
                continue
            has_changes = True
        is_closed_early_by_server = bool(result.get("ended"))
        if has_changes or (now - started_at >= BACKOFF_RESET_SECONDS and not is_closed_early_by_server):
            self._failures = 0
        else:
            self._back_off(started_at)

    def _report_polled_listing(self, entry: WatchEntry) -> None:
        """Report the first rejection of a listing, whose size can end its watch. A cache does not poll."""
        is_repeated = entry.index is None and entry.excluded_until > -math.inf
        if entry.name.endswith("/") and not is_repeated and not self._tracks_access:
            reason = "it has too many names, or its engine has no watches"
            self._on_error("watch", ClientError(f"{entry.name} cannot be watched, and is polled instead: {reason}"))

    def _handle_failure(self, error: ClientError, started_at: float) -> None:
        if not isinstance(error, RequestFailed) or error.is_transient:
            self._on_error("watch", error)
            self._back_off(started_at, error)
        elif self._tracks_access and self._is_supported:  # access can return without a login
            self._back_off(started_at, error)
        else:
            self._pause(math.inf)  # Vault and OpenBao respond with 403 or 404; try again after the next login

    def _back_off(self, started_at: float, error: ClientError | None = None) -> None:
        now = self._clock.monotonic()
        self._failures = 1 if now - started_at >= BACKOFF_RESET_SECONDS else self._failures + 1
        self._pause(now + compute_backoff_delay(self._failures, error, self._clock.random()))

    def _pause(self, until: float) -> None:
        self._paused_until = until
        for entry in list(self.entries.values()):
            if entry.state is not WatchState.DENIED:
                entry.fall_back()
