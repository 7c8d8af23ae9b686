"""A pytest plugin that knows which tests start a process, themselves or through a fixture.

`make quick` fails for such a test, and CI reruns no other kind. Nor does it rerun a test that violated an invariant,
such as by losing a write: no stall explains that.
"""

import sys

import pytest
from drills.history import Violation

PROCESS_EVENTS = frozenset({"subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"})
CACHE_KEY = "process_tracker/final_failures"


class ProcessTracker:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self.started = 0
        self._started_before_test = 0
        self._process_fixtures: set[str] = set()
        self._final_failures: list[str] = []
        sys.addaudithook(self._count_process)

    def _count_process(self, event: str, _arguments: tuple) -> None:
        if event in PROCESS_EVENTS:
            self.started += 1

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logstart(self) -> None:
        self._started_before_test = self.started

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        before = self.started
        try:
            return (yield)
        finally:
            if self.started > before and fixturedef.scope != "function":
                self._process_fixtures.add(fixturedef.argname)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        starts_process = self.started > self._started_before_test
        report.uses_process = starts_process or not self._process_fixtures.isdisjoint(item.fixturenames)
        report.is_violation = call.excinfo is not None and call.excinfo.errisinstance(Violation)
        if starts_process and call.when == "call" and self._config.option.quick:
            report.outcome, report.longrepr = "failed", "This test starts a process: mark it `integration`."
        return report

    def pytest_runtest_logreport(self, report) -> None:
        if report.failed and (not getattr(report, "uses_process", False) or report.is_violation):
            self._final_failures.append(report.nodeid)

    def pytest_collectreport(self, report) -> None:
        if report.failed:  # workers continue without the module, and a rerun may not select its tests
            self._final_failures.append(report.nodeid)

    def pytest_sessionfinish(self, exitstatus) -> None:
        if exitstatus not in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}:
            self._final_failures.append("the session was aborted")  # a rerun would skip the tests that never ran
        if not hasattr(self._config, "workerinput"):
            self._config.cache.set(CACHE_KEY, self._final_failures)
