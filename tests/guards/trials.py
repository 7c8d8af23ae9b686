"""A pytest plugin that runs the collected tests in forked children: once as they are, then without each guard."""

import importlib
import json
import os
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from guards.confinement import BACKGROUND_PROCESS_STATUS, confine
from guards.switch import Switch

# For each guard and group of test files. Only a guard that survives uses it up; most fail their first test.
TRIAL_CPU_SECONDS_MAX = 10
# Without its guard, a test may never finish. The limit allows for fixtures and imports.
TIMEOUT_BASE_SECONDS = 10
TIMEOUT_FACTOR = 5
TIMEOUT_STATUS = -signal.SIGALRM


@dataclass(frozen=True)
class Observation:
    """A test that passes with all guards, and the guards that reject something in it."""

    item: pytest.Item
    seconds: float
    cpu_seconds: float
    triggered: frozenset[int]


class Trials:
    """Try one group of test files after another, until each guard has a test that fails without it."""

    def __init__(self, switch: Switch, groups: Sequence[set[Path]], directory: Path) -> None:
        self.noticed: set[int] = set()
        self.triggering: Counter[int] = Counter()
        self.survived: Counter[int] = Counter()
        self.timeouts: dict[int, str] = {}
        self.outcomes: dict[str, str] = {}
        self._switch = switch
        self._groups = groups
        self._directory = directory
        self._outcome = "passed"

    @pytest.hookimpl(trylast=True)
    def pytest_configure(self) -> None:
        """Generate the same few examples in every run, and do not shrink a failure."""
        import hypothesis  # pytest must be the first to import a plugin

        phases = [hypothesis.Phase.explicit, hypothesis.Phase.generate]
        hypothesis.settings.register_profile(
            "guards", hypothesis.settings(), max_examples=20, derandomize=True, database=None, phases=phases
        )
        hypothesis.settings.load_profile("guards")

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self) -> tuple[str, str, str]:
        return "", "", ""  # print no progress, because failures are expected

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._outcome == "passed":
            self._outcome = report.outcome

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool | None:
        if session.testsfailed:
            return None  # pytest reports the errors of the collection
        for group in self._groups:
            paths = {path.resolve() for path in group}
            items = [item for item in session.items if item.path in paths]
            if items and len(self.noticed) < len(self._switch.guards):
                observations = self._observe(items)
                for index in sorted(set(range(len(self._switch.guards))) - self.noticed):
                    self._try_guard(index, [observed for observed in observations if index in observed.triggered])
        return True

    def _observe(self, items: list[pytest.Item]) -> list[Observation]:
        observations = []
        while items:
            results, status = self._run_in_child(self._record, items)
            for item, (outcome, seconds, cpu_seconds, triggered, modules) in zip(items, results, strict=False):
                self.outcomes[item.nodeid] = outcome
                if outcome == "passed":
                    observations.append(Observation(item, seconds, cpu_seconds, frozenset(triggered)))
                _import_all(modules)
            if len(results) < len(items):  # a test ended the child
                outcome = "skipped" if status == BACKGROUND_PROCESS_STATUS else "failed"
                self.outcomes[items[len(results)].nodeid] = outcome
            items = items[len(results) + 1 :]
        return observations

    def _record(self, items: list[pytest.Item]) -> Iterator[object]:
        for item, next_item in zip(items, [*items[1:], None], strict=True):
            self._switch.triggered.clear()
            modules = set(sys.modules)
            start = time.monotonic()
            cpu_start = time.process_time()
            outcome = self._run_test(item, next_item)
            imported = [name for name in sys.modules.keys() - modules if name.startswith("strongroom_")]
            cpu_seconds = time.process_time() - cpu_start
            yield outcome, time.monotonic() - start, cpu_seconds, list(self._switch.triggered), imported

    def _try_guard(self, index: int, observations: list[Observation]) -> None:
        """Run tests without the guard, until one fails that passes with it."""
        self.triggering[index] += len(observations)
        pending = choose_tests(observations)
        while pending:
            outcomes, status = self._run_in_child(self._run_until_failure, index, pending)
            survived = len(outcomes) - outcomes.count("failed")
            self.survived[index] += survived
            if survived == len(pending):
                return
            suspect, *pending = pending[survived:]
            has_timed_out = status == TIMEOUT_STATUS
            # Load can cause a timeout, so it counts only if it recurs after the test has passed with the guard.
            is_needed = (has_timed_out or "failed" in outcomes) and self._run_alone(None, suspect) == (["passed"], 0)
            if is_needed and (not has_timed_out or self._run_alone(index, suspect)[1] == TIMEOUT_STATUS):
                self.noticed.add(index)
                return
            if has_timed_out:
                self.timeouts[index] = suspect.item.nodeid

    def _run_alone(self, disabled: int | None, observed: Observation) -> tuple[list, int]:
        return self._run_in_child(self._run_until_failure, disabled, [observed])

    def _run_until_failure(self, disabled: int | None, chosen: list[Observation]) -> Iterator[object]:
        self._switch.disabled = disabled
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        items = [observed.item for observed in chosen]
        for observed, next_item in zip(chosen, [*items[1:], None], strict=True):
            observed.item.add_marker(pytest.mark.timeout(0), append=False)  # pytest-timeout would replace the alarm
            signal.alarm(int(TIMEOUT_BASE_SECONDS + TIMEOUT_FACTOR * observed.seconds))
            yield (outcome := self._run_test(observed.item, next_item))
            if outcome == "failed":
                return

    def _run_test(self, item: pytest.Item, next_item: pytest.Item | None) -> str:
        self._outcome = "passed"
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=next_item)
        return self._outcome

    def _run_in_child(self, produce: Callable[..., Iterator[object]], *arguments: object) -> tuple[list, int]:
        """Return what `produce` yields in a child, and the exit status. Every child starts from the same state."""
        with tempfile.TemporaryFile("w+", buffering=1) as results:
            if (pid := os.fork()) == 0:
                try:
                    confine(self._directory)
                    for result in produce(*arguments):
                        print(json.dumps(result), file=results)
                except Exception:
                    traceback.print_exc()
                finally:
                    os._exit(0)
            status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            results.seek(0)
            return [json.loads(line) for line in results], status


def choose_tests(observations: list[Observation]) -> list[Observation]:
    """Return the cheapest tests within the budget, and prefer another function to another case of the same one."""
    cases: Counter[str] = Counter()
    ranked = []
    for observed in sorted(observations, key=lambda observed: observed.cpu_seconds):
        function = observed.item.nodeid.partition("[")[0]
        cases[function] += 1
        ranked.append((cases[function], observed))
    chosen = []
    cpu_seconds = 0.0
    for _, observed in sorted(ranked, key=lambda pair: pair[0]):
        if cpu_seconds < TRIAL_CPU_SECONDS_MAX:
            chosen.append(observed)
            cpu_seconds += observed.cpu_seconds
    return chosen


def _import_all(modules: list[str]) -> None:
    """Import what the node imports on first use, so that not every child has to."""
    for name in modules:
        with suppress(ImportError):  # a test may have invented the module
            importlib.import_module(name)
