"""The current value of everything that templates depend on. One task per dependency keeps its value fresh."""

import asyncio
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

import structlog

from strongroom_client.common.clock import SLEEP_SECONDS_MAX, wait_for_event
from strongroom_client.errors import ClientError, RequestFailed
from strongroom_client.lease_renewer import LeaseRenewer
from strongroom_client.retry_delays import compute_backoff_delay
from strongroom_client.session import Session
from strongroom_client.subscription import Subscription
from strongroom_client.watcher import Watcher
from strongroom_node.agent.auto_auth import AutoAuth
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.fetch import Fetcher, FetchResult
from strongroom_node.agent.runtime import Runtime
from strongroom_node.agent.template import Dependency, DependencyValue, PEMBundle, PKICertificate, SecretWrite
from strongroom_node.agent.template.local import LocalError

LEASE_INTERVAL_SECONDS_MIN: Final = 1.0
"""The minimum time between two fetches of a leased secret. Prevents a busy loop if each lease is revoked at once."""

_log: Final = structlog.get_logger("agent.secret")


@dataclass(slots=True, eq=False)
class _Entry:
    """The state of one dependency."""

    dependency: Dependency
    task: asyncio.Task[None] | None = None
    outdated: asyncio.Event = field(default_factory=asyncio.Event)
    fetch_result: FetchResult | None = None
    watch_path: str = ""
    subscription: Subscription | None = None
    failures: int = 0
    error: str = ""
    expires_at: float = math.inf
    """When the value stops being valid, on the monotonic clock."""

    def stop_watching(self) -> None:
        if self.subscription is not None:
            self.subscription.close()
        self.subscription, self.watch_path = None, ""


class DependencyStore:
    """Holds the values that templates need. A failure never removes a value; only a new value replaces it."""

    def __init__(self, runtime: Runtime, session: Session, auth: AutoAuth, fetcher: Fetcher | None = None) -> None:
        self.values: dict[Dependency, DependencyValue] = {}
        self._runtime = runtime
        self._clock = runtime.clock
        self._session = session
        self._auth = auth
        self._fetcher = fetcher or Fetcher(runtime, session)
        self._watcher = Watcher(session, enabled=runtime.config.template_config.watch, on_error=_log_retry)
        self._entries: dict[Dependency, _Entry] = {}
        self._new_entries: dict[Dependency, _Entry] = {}
        """The entries that have no task yet."""
        self._has_new_entries = asyncio.Event()
        self._on_change: Callable[[Dependency], None] = lambda _: None
        self._on_failure_change: Callable[[Dependency], None] = lambda _: None
        auth.renewer.subscribe(self._handle_login)

    def subscribe(
        self, on_change: Callable[[Dependency], None], on_failure_change: Callable[[Dependency], None]
    ) -> None:
        """Set the callbacks for a new value, and for a dependency that starts or stops failing."""
        self._on_change, self._on_failure_change = on_change, on_failure_change

    def retain(self, dependency: Dependency) -> None:
        """Keep a dependency fresh until it is released."""
        if dependency not in self._entries:
            self._entries[dependency] = self._new_entries[dependency] = _Entry(dependency)
            self._has_new_entries.set()

    def release(self, dependencies: Iterable[Dependency]) -> None:
        """Drop retained dependencies. Their leases are left to expire."""
        for dependency in dependencies:
            self.values.pop(dependency, None)
            self._new_entries.pop(dependency, None)
            if (task := self._entries.pop(dependency).task) is not None:
                task.cancel()

    def refresh(self, dependency: Dependency) -> None:
        """Refetch a dependency now, unless its value has a lease."""
        if dependency in self._entries:
            self._entries[dependency].outdated.set()

    def discard(self, dependency: Dependency) -> None:
        """Evict a value that a template cannot use, and fetch it again."""
        self.values.pop(dependency, None)
        self.refresh(dependency)

    def is_failing(self, dependency: Dependency) -> bool:
        """Return whether the latest attempt to fetch a dependency failed."""
        return dependency in self._entries and self._entries[dependency].failures > 0

    async def run(self) -> None:
        """Keep the values fresh until cancelled. Raises AgentFailed under `exit_on_retry_failure`."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watcher.run())
            while True:
                await self._has_new_entries.wait()
                self._has_new_entries.clear()
                for entry in self._new_entries.values():
                    entry.task = tasks.create_task(self._keep_fresh(entry))
                self._new_entries.clear()

    def _handle_login(self) -> None:
        """Refetch, after a new login, the dependencies that failed or whose values expire with the old token."""
        for entry in self._entries.values():
            if entry.failures or (entry.fetch_result is not None and entry.fetch_result.expires_with_token):
                entry.outdated.set()

    async def _keep_fresh(self, entry: _Entry) -> None:
        try:
            while True:
                token = await self._auth.wait_for_token()
                try:
                    entry.outdated.clear()
                    api_path = await self._fetcher.find_api_path(entry.dependency)
                    await self._watch(entry, api_path)
                    is_first_attempt = entry.fetch_result is None and not entry.failures
                    fetch_result = (
                        await self._fetcher.load_saved_certificate(entry.dependency) if is_first_attempt else None
                    )
                    fetch_result = fetch_result or await self._fetcher.fetch(entry.dependency, token, api_path)
                except (ClientError, LocalError) as error:
                    is_forbidden = isinstance(error, RequestFailed) and error.status == 403
                    if not is_forbidden or await self._auth.renewer.check_token(token):
                        await wait_for_event(self._clock, entry.outdated, self._record_failure(entry, error))
                    continue
                self._publish(entry, fetch_result)
                is_leased = fetch_result.refresh.kind == "lease"
                if (is_leased or fetch_result.expires_with_token) and token != self._auth.renewer.token:
                    continue  # the value expires with the previous token, so fetch it with the new one
                await (self._renew_lease_until_replaced if is_leased else self._wait_until_due)(entry, fetch_result)
        finally:
            entry.stop_watching()

    async def _watch(self, entry: _Entry, path: str) -> None:
        """Start watching before the first read, so that no change can fall between the read and the watch."""
        is_leased = entry.fetch_result is not None and entry.fetch_result.refresh.kind == "lease"
        if path != entry.watch_path and not is_leased:
            entry.stop_watching()
            entry.watch_path, entry.subscription = path, self._watcher.watch_path(path, on_change=entry.outdated.set)
            await entry.outdated.wait()
            entry.outdated.clear()

    def _publish(self, entry: _Entry, fetch_result: FetchResult) -> None:
        previous, entry.fetch_result, entry.expires_at = entry.fetch_result, fetch_result, math.inf
        if isinstance(fetch_result.value, PEMBundle) and fetch_result.value.certificate:
            entry.expires_at = self._clock.monotonic() + fetch_result.value.not_after - self._clock.time()
        if entry.failures:
            _log.info("secret fetch recovered", secret=str(entry.dependency))
            entry.failures, entry.error = 0, ""
            self._on_failure_change(entry.dependency)
        if previous is None or not fetch_result.has_same_value(previous):
            _log.debug("secret changed", secret=str(entry.dependency))
            self.values[entry.dependency] = fetch_result.value
            self._on_change(entry.dependency)

    async def _wait_until_due(self, entry: _Entry, fetch_result: FetchResult) -> None:
        if fetch_result.renew_at is not None:  # wall time, which may jump, so it is checked at intervals
            while (remaining_seconds := fetch_result.renew_at - self._clock.time()) > 0:
                if await wait_for_event(self._clock, entry.outdated, min(remaining_seconds, SLEEP_SECONDS_MAX)):
                    break
            return
        while not await wait_for_event(self._clock, entry.outdated, fetch_result.refresh.delay):
            if fetch_result.refresh.kind != "poll" or entry.subscription is None or not entry.subscription.is_watched:
                return

    async def _renew_lease_until_replaced(self, entry: _Entry, fetch_result: FetchResult) -> None:
        entry.stop_watching()
        earliest_refetch_at = self._clock.monotonic() + min(LEASE_INTERVAL_SECONDS_MIN, fetch_result.refresh.delay / 2)
        renewer = LeaseRenewer(
            self._session,
            fetch_result.envelope.lease_id,
            fetch_result.refresh.delay,
            is_renewable=fetch_result.envelope.renewable,
            watcher=self._watcher,
            threshold=self._runtime.config.template_config.lease_renewal_threshold,
            on_error=_log_retry,
        )
        reason = await renewer.run()
        entry.expires_at = renewer.lifetime.expires_at
        _log.info("replacing a leased secret", secret=str(entry.dependency), reason=reason.value)
        if (remaining_seconds := earliest_refetch_at - self._clock.monotonic()) > 0:
            await self._clock.sleep(remaining_seconds)

    def _record_failure(self, entry: _Entry, error: Exception) -> float:
        """Log a failure unless it repeats the previous one, and return the delay before the next attempt."""
        dependency, config = entry.dependency, self._runtime.config
        arguments = dependency.data if isinstance(dependency, SecretWrite | PKICertificate) else ()
        reason = describe_error(error, (value for _, value in arguments))
        entry.failures += 1
        if config.template_config.exit_on_retry_failure and entry.failures > config.vault.retries_max:
            raise AgentFailed(f"{dependency} failed {entry.failures} times: {reason}")
        if reason != entry.error:
            _log.error("cannot fetch a secret", secret=str(dependency), error=reason)
        entry.error = reason
        if (overdue_seconds := self._clock.monotonic() - entry.expires_at) >= 0:
            expired_at = datetime.fromtimestamp(self._clock.time() - overdue_seconds, UTC).isoformat(timespec="seconds")
            _log.error("the rendered secret has expired", secret=str(dependency), expired_at=expired_at)
            entry.expires_at = math.inf
        self._on_failure_change(dependency)
        return compute_backoff_delay(entry.failures, error, self._clock.random())


def _log_retry(action: str, error: ClientError) -> None:
    _log.warning("request failed", action=action, error=describe_error(error))
