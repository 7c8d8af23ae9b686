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
from guards.confinement import confine
from guards.switch import Switch

TESTS_PER_GUARD_MAX = 8  # for each group of test files
# Without its guard, a test may never finish. The limit allows for fixtures and imports on a busy machine.
TIMEOUT_BASE_SECONDS = 20
TIMEOUT_FACTOR = 5


@dataclass(frozen=True)
class Observation:
    """A test that passes with all guards, and the guards that reject something in it."""

    item: pytest.Item
    seconds: float
    triggered: frozenset[int]


class Trials:
    """Try one group of test files after another, until each guard has a test that fails without it."""

    def __init__(self, switch: Switch, groups: Sequence[set[Path]], directory: Path) -> None:
        self.noticed: set[int] = set()
        self.tried: Counter[int] = Counter()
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
                self._try_guards(self._observe(items))
        return True

    def _observe(self, items: list[pytest.Item]) -> list[Observation]:
        observations = []
        while items:
            results = self._run_in_child(self._record, items)
            for item, (outcome, seconds, triggered, modules) in zip(items, results, strict=False):
                self.outcomes[item.nodeid] = outcome
                if outcome == "passed":
                    observations.append(Observation(item, seconds, frozenset(triggered)))
                _import_all(modules)
            if len(results) < len(items):
                self.outcomes[items[len(results)].nodeid] = "failed"  # it ended the child
            items = items[len(results) + 1 :]
        return observations

    def _record(self, items: list[pytest.Item]) -> Iterator[object]:
        for item, next_item in zip(items, [*items[1:], None], strict=True):
            self._switch.triggered.clear()
            modules = set(sys.modules)
            start = time.monotonic()
            outcome = self._run_test(item, next_item)
            imported = [name for name in sys.modules.keys() - modules if name.startswith("strongroom_")]
            yield outcome, time.monotonic() - start, list(self._switch.triggered), imported

    def _try_guards(self, observations: list[Observation]) -> None:
        for index in sorted(set(range(len(self._switch.guards))) - self.noticed):
            if chosen := choose_tests([observed for observed in observations if index in observed.triggered]):
                self.tried[index] += len(chosen)
                if self._run_in_child(self._run_without_guard, index, chosen) != ["survived"]:
                    self.noticed.add(index)

    def _run_without_guard(self, index: int, chosen: list[Observation]) -> Iterator[object]:
        self._switch.disabled = index
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        items = [observed.item for observed in chosen]
        for observed, next_item in zip(chosen, [*items[1:], None], strict=True):
            observed.item.add_marker(pytest.mark.timeout(0), append=False)  # pytest-timeout would replace the alarm
            signal.alarm(int(TIMEOUT_BASE_SECONDS + TIMEOUT_FACTOR * observed.seconds))
            if self._run_test(observed.item, next_item) == "failed":
                return
        yield "survived"

    def _run_test(self, item: pytest.Item, next_item: pytest.Item | None) -> str:
        self._outcome = "passed"
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=next_item)
        return self._outcome

    def _run_in_child(self, produce: Callable[..., Iterator[object]], *arguments: object) -> list:
        """Return what `produce` yields in a child. This process runs no test, so every child starts from one state."""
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
            os.waitpid(pid, 0)
            results.seek(0)
            return [json.loads(line) for line in results]


def choose_tests(observations: list[Observation]) -> list[Observation]:
    """Return the cheapest tests, and prefer another function to another parameter of the same function."""
    cases: Counter[str] = Counter()
    ranked = []
    for observed in sorted(observations, key=lambda observed: observed.seconds):
        function = observed.item.nodeid.partition("[")[0]
        cases[function] += 1
        ranked.append((cases[function], observed))
    return [observed for _, observed in sorted(ranked, key=lambda pair: pair[0])[:TESTS_PER_GUARD_MAX]]


def _import_all(modules: list[str]) -> None:
    """Import what the node imports on first use, so that not every child has to."""
    for name in modules:
        with suppress(ImportError):  # a test may have invented the module
            importlib.import_module(name)
