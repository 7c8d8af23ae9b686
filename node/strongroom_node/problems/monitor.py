"""Run a set of checks, and track since when each of their problems has lasted."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, Final

import structlog
from msgspec.structs import replace

from strongroom_node.problems.declared import TYPES_BY_CODE
from strongroom_node.problems.declared.nodes import NOT_CHECKED
from strongroom_node.problems.problem import Problem
from strongroom_storage.aligned_timers import sleep_aligned

CHECK_INTERVAL_SECONDS: Final = 10.0
"""With an echo and the longest delay of an incident, this names a cause within 30 seconds."""

START_DELAY_SECONDS: Final = 1.0
"""Lets a node serve the requests that waited for its unseal or election first."""

SAMPLE_TIMEOUT_SECONDS: Final = 1.0
"""How long a sampler may wait for a disk, a peer or a scan."""

Check = Callable[[], Iterable[Problem]]

_log = structlog.get_logger("core")


class ProblemMonitor:
    """The checks of one node, or those of the whole cluster. `now` returns Unix seconds.

    `get_node_id` names the node of the problems that name none.
    A check reads only memory and the store. Slow input comes from a sampler, which runs before the checks.
    """

    def __init__(self, now: Callable[[], float], get_node_id: Callable[[], str] = lambda: "") -> None:
        self.checks: dict[str, Check] = {}
        """By the noun that names what a failed check has left unknown."""
        self.samplers: list[Callable[[], Awaitable[None]]] = []
        self.loops: list[Callable[[], Coroutine[Any, Any, None]]] = []
        self.problems: list[Problem] = []
        """The result of the latest evaluation."""
        self._now = now
        self._get_node_id = get_node_id
        self._first_seen: dict[tuple[str, str, str, str], float] = {}
        self._failed_checks: set[str] = set()
        self._sampler_error = ""
        self.is_evaluated = False

    @property
    def is_known_healthy(self) -> bool:
        """Return whether the checks have run, and found no problem, not even one that is not listed yet."""
        return self.is_evaluated and not self._first_seen

    async def run(self) -> None:
        """Refresh the problems periodically, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for loop in self.loops:
                    group.create_task(loop())
                await asyncio.sleep(START_DELAY_SECONDS)
                while True:
                    await self.refresh()
                    await sleep_aligned(CHECK_INTERVAL_SECONDS)
        finally:
            self.problems = []
            self._first_seen = {}
            self.is_evaluated = False

    async def refresh(self) -> list[Problem]:
        """Run the samplers and the checks, and return the problems."""
        self._sampler_error = ""
        for sample in self.samplers:
            try:
                await sample()
            except Exception as error:  # noqa: BLE001 -- a supervisor: the checks must still run
                self._sampler_error = type(error).__name__
        return self.evaluate()

    def evaluate(self) -> list[Problem]:
        """Run the checks on the latest samples, and return the problems that have outlasted their delay."""
        now = self._now()
        first_seen = {}
        self.problems = []
        for name, check in (self.checks | {"the samples": self._check_samplers}).items():
            for problem in self._run_check(name, check):
                key = problem.code, problem.node, problem.mount, problem.subject
                since = first_seen[key] = min(problem.since or self._first_seen.get(key, now), now)
                if now - since >= TYPES_BY_CODE[problem.code].delay_seconds:
                    self.problems.append(replace(problem, since=since, node=problem.node or self._get_node_id()))
        self._first_seen = first_seen
        self.is_evaluated = True
        return self.problems

    def _check_samplers(self) -> list[Problem]:
        subject = "disks, ports or callers"
        return [NOT_CHECKED.report(self._sampler_error, subject=subject)] if self._sampler_error else []

    def _run_check(self, name: str, check: Check) -> list[Problem]:
        try:
            problems = list(check())
        except Exception as error:  # noqa: BLE001 -- a supervisor: one check must not hide the others
            if name not in self._failed_checks:
                _log.warning("health check failed", check=name, error=type(error).__name__)
            self._failed_checks.add(name)
            return [NOT_CHECKED.report(type(error).__name__, subject=name)]
        self._failed_checks.discard(name)
        return problems
