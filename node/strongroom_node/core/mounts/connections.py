"""Health tracking for the external systems that engines call."""

import os
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from typing import Final

from strongroom_cluster.write_tracker import record_external_call
from strongroom_node.core.mounts.router import Route, Router
from strongroom_node.expiration.reachability import Reachability
from strongroom_node.sdk.errors import (
    ObjectUnusable,
    SystemRejected,
    SystemThrottled,
    SystemUnreachable,
    Unavailable,
    UpstreamFailed,
)
from strongroom_node.sdk.mount import Mount
from strongroom_node.telemetry.metrics import TENANT_MOUNT_LABEL, Metrics

QUEUED_MAX: Final = 256
"""Maximum requests queued for one system. A database creates hundreds of accounts a second, so the wait is short."""

SLOW_RESPONSE_SECONDS: Final = 1.0
"""A response that takes longer marks a system as "slow". Most calls take a few milliseconds."""

PROBE_TIMEOUT_SECONDS: Final = 10.0
"""How long other requests are rejected while one request probes an unreachable system."""

THROTTLED_SECONDS_MAX: Final = 60.0
"""A system that throttles every call for longer is reported as rejecting. Most quotas reset within a minute."""

STATE_UNREACHABLE: Final = "away"
"""The state that `sys/connections` reports for a system that is unreachable."""

STATE_REJECTED: Final = "refused"
"""The state that `sys/connections` reports for a system that rejects the configuration or one of its objects."""

ERROR_CHARACTERS_MAX: Final = 512
OBJECT_ERRORS_SHOWN_MAX: Final = 5
_MILLISECONDS_PER_SECOND: Final = 1000.0


class ExternalSystem:
    """The health tracker of one external system. Implements `sdk.connections.HealthTracker`.

    `state` is "unused", "ok", "slow", `STATE_REJECTED` or `STATE_UNREACHABLE`.
    `state_changed_at` is when the state was entered, in Unix seconds. `error` gives the reason for a failure state.
    `is_tenant` means that the mount is outside the root namespace. All such mounts share one set of metric labels.
    """

    def __init__(
        self, mount: Mount, name: str, metrics: Metrics, now: Callable[[], float], *, is_tenant: bool = False
    ) -> None:
        self.state, self.state_changed_at, self.error = "unused", 0.0, ""
        self.requests_waiting = 0
        kind = "the HSM or KMS" if mount.type == "system" else mount.type  # `sys/` owns the external keys
        self._display_name = f'{kind} "{name or mount.path}"'
        self._labels = (
            {"connection": "", "mount": TENANT_MOUNT_LABEL} if is_tenant else {"connection": name, "mount": mount.path}
        )
        self._reachability = Reachability()
        self._object_errors: dict[str, str] = {}
        self._throttled_since: float | None = None
        self._metrics = metrics
        self._now = now

    @property
    def next_probe_time(self) -> float | None:
        """Return the time of the next probe in Unix seconds, or None if all requests are allowed."""
        return self._reachability.probe_at if self._reachability.is_unreachable else None

    @property
    def is_failing(self) -> bool:
        """Return whether the system was unreachable, or rejected its latest call."""
        return self.state in {STATE_UNREACHABLE, STATE_REJECTED}

    def record_login(self) -> None:
        """Record a successful login. It ends a failure, because a probe can fail while logins work."""
        self._record_response("ok")

    def require_reachable(self) -> None:
        """Raise SystemUnreachable while the system is unreachable. One caller is let through when a probe is due."""
        if not self._reachability.is_unreachable:
            return
        now = self._now()
        if not self._reachability.is_probe_due(now):
            retry_seconds = max(1.0, self._reachability.probe_at - now)
            self._count_rejection()
            raise SystemUnreachable(
                f"{self._display_name} is unreachable ({self.error}), next retry in {retry_seconds:.0f} s"
            )
        self._reachability.probe_at = now + PROBE_TIMEOUT_SECONDS

    def retry(self) -> None:
        """Let the next request probe the system, because an operator may have fixed the problem."""
        self._reachability.probe_at = 0.0

    def list_failed_objects(self) -> list[str]:
        """Return the names of the objects whose last call failed."""
        return list(self._object_errors)

    def clear_object_error(self, object_name: str) -> None:
        """Stop reporting the failure of an object, because it was reconfigured or is no longer used."""
        if self._object_errors.pop(object_name, None) is not None and not self._reachability.is_unreachable:
            self._record_response("unused")

    @contextmanager
    def track_waiting(self) -> Iterator[None]:
        """Count and time a queued request. Raises Unavailable if the queue is full."""
        if self.requests_waiting >= QUEUED_MAX:
            self._count_rejection()
            raise Unavailable(f"{self._display_name} is overloaded: {QUEUED_MAX} requests are queued")
        started_at = time.perf_counter()
        self.requests_waiting += 1
        try:
            yield
        finally:
            self.requests_waiting -= 1
            self._metrics.summary("connections.wait", **self._labels).observe(_measure_elapsed_ms(started_at))

    @contextmanager
    def track_call(self, operation: str, *, object_name: str = "") -> Iterator[None]:
        """Time one call and update the system's health from its outcome."""
        record_external_call()
        started_at = time.perf_counter()
        try:
            yield
        except SystemThrottled as error:
            reason = _describe_error(error)
            self._record_throttling(reason)
            raise SystemThrottled(f"{self._display_name} is throttling requests ({reason})") from None
        except (OSError, SystemUnreachable) as error:
            reason = _describe_error(error)
            self._reachability.record_unreachable(self._now())
            self._set_state(STATE_UNREACHABLE, reason)
            raise SystemUnreachable(f"{self._display_name} is unreachable ({reason})") from None
        except Exception as error:
            self._record_error_response(error, object_name)
            raise
        else:
            self._object_errors.pop(object_name, None)
            self._record_response(
                "slow" if _measure_elapsed_ms(started_at) > SLOW_RESPONSE_SECONDS * _MILLISECONDS_PER_SECOND else "ok"
            )
        finally:
            self._metrics.summary("connections.change", operation=operation, **self._labels).observe(
                _measure_elapsed_ms(started_at)
            )

    def _record_response(self, state: str, error: str = "") -> None:
        self._reachability.record_reachable()
        self._throttled_since = None
        if self._object_errors and state != STATE_REJECTED:
            state = STATE_REJECTED
            error = "; ".join(islice(self._object_errors.values(), OBJECT_ERRORS_SHOWN_MAX))
        self._set_state(state, error)

    def _record_error_response(self, error: Exception, object_name: str) -> None:
        is_rejection = isinstance(error, SystemRejected) or (
            isinstance(error, UpstreamFailed) and error.is_access_denied
        )
        if object_name and (is_rejection or isinstance(error, ObjectUnusable)):  # a permission may concern one object
            self._object_errors[object_name] = f"{object_name}: {_describe_error(error)}"
        if is_rejection:
            self._record_response(STATE_REJECTED, _describe_error(error))
        else:
            self._record_response("ok")

    def _record_throttling(self, reason: str) -> None:
        now = self._now()
        throttled_since = now if self._throttled_since is None else self._throttled_since
        is_persistent = now - throttled_since > THROTTLED_SECONDS_MAX
        self._record_response(STATE_REJECTED if is_persistent else "slow", f"throttled: {reason}")
        self._throttled_since = throttled_since

    def _set_state(self, state: str, error: str) -> None:
        if state != self.state:
            self.state, self.state_changed_at = state, self._now()
        self.error = error

    def _count_rejection(self) -> None:
        self._metrics.counter("connections.refused", **self._labels).add()


@dataclass(frozen=True, slots=True)
class ConfiguredExternalSystem:
    """An external system that a mount is configured for."""

    mount: Mount
    name: str
    system: ExternalSystem


class ExternalSystems:
    """All external systems, by mount and name. `now` returns Unix seconds."""

    def __init__(self, metrics: Metrics, now: Callable[[], float], *, is_tenant: bool = False) -> None:
        self._is_tenant = is_tenant
        self._metrics = metrics
        self._now = now
        self._systems: dict[tuple[str, str, str], ExternalSystem] = {}

    def get_system(self, mount: Mount, name: str) -> ExternalSystem:
        """Return the health tracker of a mount's system, creating it on first use."""
        key = mount.accessor, mount.path, name
        system = self._systems.get(key)
        if system is None:
            system = self._systems[key] = ExternalSystem(
                mount, name, self._metrics, self._now, is_tenant=self._is_tenant
            )
        return system

    def list_configured_systems(self, router: Router) -> list[ConfiguredExternalSystem]:
        """Return the systems that mounts are currently configured for, and discard the trackers of all others."""
        systems = [
            ConfiguredExternalSystem(route.mount, name, self.get_system(route.mount, name))
            for route in router.iter_routes()
            for name in _list_system_names(route)
        ]
        self._systems = {
            (configured.mount.accessor, configured.mount.path, configured.name): configured.system
            for configured in systems
        }
        return systems

    def list_failing_systems(self, router: Router) -> list[ConfiguredExternalSystem]:
        """Return the configured systems that are unreachable or reject calls, without visiting the other mounts."""
        return [
            ConfiguredExternalSystem(route.mount, name, system)
            for (accessor, path, name), system in list(self._systems.items())
            if system.is_failing
            and (route := router.find(path)) is not None
            and route.mount.accessor == accessor
            and name in _list_system_names(route)
        ]

    def clear(self) -> None:
        """Discard all trackers, because this node is no longer the active node."""
        self._systems.clear()


def _list_system_names(route: Route) -> tuple[str, ...]:
    """Return the names of a mount's external systems.

    Return no names if the mount's configuration is unreadable. Requests to the mount report that error.
    """
    try:
        if route.type.create_probe is not None:
            return () if route.type.create_probe(route.engine) is None else ("",)
        return () if route.type.list_external_systems is None else tuple(route.type.list_external_systems(route.engine))
    except Exception:  # noqa: BLE001 -- one engine's failure must not hide the other mounts
        return ()


def _describe_error(error: Exception) -> str:
    """Describe why a call failed or was rejected."""
    if isinstance(error, TimeoutError) and not error.errno:
        return "timed out"
    if isinstance(error, OSError) and not isinstance(error, ssl.SSLError) and (error.errno or 0) > 0:
        return os.strerror(error.errno or 0).lower()
    return (getattr(error, "strerror", None) or str(error) or type(error).__name__)[:ERROR_CHARACTERS_MAX]


def _measure_elapsed_ms(started_at: float) -> float:
    return (time.perf_counter() - started_at) * _MILLISECONDS_PER_SECOND
