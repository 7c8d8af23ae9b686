"""A pytest plugin with which the sweep stops at a deadline, and later continues with the tests that have not passed."""

import math
import time
from pathlib import Path

import pytest

POSTPONED = "not applicable: the time of this sweep is over"


class SweepProgress:
    def __init__(self, config: pytest.Config) -> None:
        self._path = Path(config.option.progress).absolute()
        self._deadline = config.option.deadline or math.inf
        self._is_worker = hasattr(config, "workerinput")
        self._unfinished: set[str] = set()

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        passed = set(self._path.read_text().splitlines()) if self._path.exists() else set()
        items[:] = [item for item in items if item.nodeid not in passed]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        if time.time() >= self._deadline:
            pytest.skip(POSTPONED)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed or (report.skipped and POSTPONED in str(report.longrepr)):
            self._unfinished.add(report.nodeid)
        if report.when == "teardown" and report.nodeid not in self._unfinished and not self._is_worker:
            with self._path.open("a") as file:
                print(report.nodeid, file=file)
