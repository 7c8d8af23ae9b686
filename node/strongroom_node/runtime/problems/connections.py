"""Report the failing external systems of all namespaces, and probe those of auth methods (`sdk/connections.py`)."""

import asyncio
import math
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from strongroom_node.core.mounts.connections import PROBE_TIMEOUT_SECONDS, ConfiguredExternalSystem, ExternalSystem
from strongroom_node.problems.declared import external
from strongroom_node.problems.monitor import SAMPLE_TIMEOUT_SECONDS
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems.members import find_standby_statuses
from strongroom_node.sdk.connections import IS_PROBING, Probe
from strongroom_node.sdk.errors import SystemThrottled
from strongroom_node.sdk.namespace import CURRENT_NAMESPACE_ID

PROBES_IN_FLIGHT_MAX: Final = 32
"""Bounds the sockets that the failing mounts of tenants can occupy. Probes of the root namespace are exempt."""
PROBE_INTERVAL_SECONDS_MIN: Final = 5.0
"""A flood of failing logins and of requests for the problems causes at most twelve probes a minute."""
REJECTED_INTERVAL_SECONDS: Final = 900.0
"""How often a system that rejects the mount's credentials is probed without a login. More could lock its account."""


class ConnectionChecks:
    """Probes an auth mount after a login has failed on any node, and then until its system works again."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._task_group: asyncio.TaskGroup | None = None
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._probed_at: dict[str, float] = {}
        self._handled_failures: dict[str, float] = {}
        """By mount, the time of the failed login that its latest probe has followed, on that login's node."""

    async def run(self) -> None:
        """Own the probes, until cancelled."""
        try:
            async with asyncio.TaskGroup() as self._task_group:
                await asyncio.Event().wait()
        finally:
            self._task_group = None

    async def sample(self) -> None:
        """Start the probes that are due, and wait for them briefly."""
        if self._task_group is None:
            return
        now = self._core.now()
        failures = self._list_failed_logins()
        failing_systems = {
            namespace + each.mount.path: each.system for namespace, each in self._iter_failing() if each.mount.is_auth
        }
        self._handled_failures = {path: time for path, time in self._handled_failures.items() if path in failures}
        self._probed_at = {
            path: at for path, at in self._probed_at.items() if path in failures or path in failing_systems
        }
        self._probes = {path: task for path, task in self._probes.items() if not task.done()}
        started = []
        for path in sorted(
            {*failures, *failing_systems} - self._probes.keys(), key=lambda path: self._probed_at.get(path, 0)
        ):
            age_seconds = abs(now - self._probed_at.get(path, -math.inf))
            is_due = failures.get(path) != self._handled_failures.get(path) or (
                path in failing_systems and _is_retry_due(failing_systems[path], now, age_seconds)
            )
            has_room = path.startswith("auth/") or len(self._probes) < PROBES_IN_FLIGHT_MAX
            if is_due and has_room and age_seconds >= PROBE_INTERVAL_SECONDS_MIN:
                self._probed_at[path] = now
                if path in failures:
                    self._handled_failures[path] = failures[path]
                self._probes[path] = self._task_group.create_task(self._probe_mount(path))
                started.append(self._probes[path])
        if started:
            await asyncio.wait(started, timeout=SAMPLE_TIMEOUT_SECONDS)

    def check(self) -> Iterator[Problem]:
        """Report the systems whose latest call has failed."""
        for namespace, configured in self._iter_failing():
            mount = namespace + configured.mount.path
            yield external.CONNECTION_DOWN.report(
                configured.system.error,
                mount=mount,
                subject=configured.name or mount,
                since=configured.system.state_changed_at,
                is_tenant=bool(namespace),
            )

    def _iter_failing(self) -> Iterator[tuple[str, ConfiguredExternalSystem]]:
        for runtime in self._core.namespaces.list_open():
            components = runtime.components
            for configured in components.connections.list_failing_systems(components.router):
                yield components.namespace.path, configured

    def _list_failed_logins(self) -> dict[str, float]:
        failures = self._core.host.metrics.failed_logins.list_recent()
        for status in find_standby_statuses(self._core).values():
            failures |= {
                path: max(time, failures.get(path, time)) for path, time in (status.failed_logins or {}).items()
            }
        return failures

    async def _probe_mount(self, path: str) -> None:
        IS_PROBING.set(True)
        tree = self._core.namespaces
        with suppress(Exception):  # a supervisor: the tracker has recorded a probe's error, or the mount is gone
            lineage, mount_path = tree.store.resolve("", path)
            CURRENT_NAMESPACE_ID.set(lineage.namespace.id)
            with tree.keep_open(lineage.namespace.id) as runtime:
                route = runtime.components.router.find(mount_path)
                if route is not None and route.type.create_probe and (probe := route.type.create_probe(route.engine)):
                    await _track_probe(runtime.components.connections.get_system(route.mount, ""), probe)


def _is_retry_due(system: ExternalSystem, now: float, age_seconds: float) -> bool:
    return age_seconds >= REJECTED_INTERVAL_SECONDS if system.next_probe_time is None else now >= system.next_probe_time


async def _track_probe(system: ExternalSystem, probe: Probe) -> None:
    with system.track_call("probe"), suppress(SystemThrottled):  # callers without a token can exhaust a rate limit
        async with asyncio.timeout(PROBE_TIMEOUT_SECONDS):
            await probe()
