"""A pytest plugin that reports the CPU time and the started processes of each test file (`--costs FILE`).

A shared server's start is charged to the first test that uses it, and its work to the test that runs meanwhile.
"""

import os
import time
from collections import Counter
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest
from support.pytest_plugins.process_tracker import ProcessTracker

FILES_SHOWN = 15
CPU_FIELDS = slice(11, 15)  # utime, stime, cutime and cstime of proc_pid_stat(5), counted after the command name


def measure_cpu_seconds() -> float:
    """Return the CPU time of this process and its descendants. Running descendants count only on Linux."""
    times = os.times()
    running_seconds = _count_descendant_ticks("self") / os.sysconf("SC_CLK_TCK")
    return time.process_time() + times.children_user + times.children_system + running_seconds


def _count_descendant_ticks(pid: str) -> int:
    ticks = 0
    with suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError):  # a thread or process may exit at any time
                for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split():
                    fields = Path(f"/proc/{child}/stat").read_text().rpartition(")")[2].split()
                    ticks += sum(map(int, fields[CPU_FIELDS])) + _count_descendant_ticks(child)
    return ticks


class CostReport:
    """Append each test's CPU seconds, wall seconds, started processes and ID to a file, and summarize by test file."""

    def __init__(self, config: pytest.Config, tracker: ProcessTracker) -> None:
        self._path = Path(config.option.costs).absolute()
        self._is_worker = hasattr(config, "workerinput")
        self._tracker = tracker
        self._before = (0.0, 0.0, 0)
        self._cpu_seconds: Counter[str] = Counter()
        self._processes: Counter[str] = Counter()

    def _measure(self) -> tuple[float, float, int]:
        return measure_cpu_seconds(), time.monotonic(), self._tracker.started

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self) -> None:
        self._before = self._measure()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if call.when == "teardown":
            after = self._measure()
            report.cost = [end - start for start, end in zip(self._before, after, strict=True)]
            self._before = after
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._is_worker or not hasattr(report, "cost"):
            return
        cpu_seconds, wall_seconds, processes = report.cost
        self._cpu_seconds[report.fspath] += cpu_seconds
        self._processes[report.fspath] += processes
        with self._path.open("a") as file:
            file.write(f"{cpu_seconds:.3f}\t{wall_seconds:.3f}\t{processes}\t{report.nodeid}\n")

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(
            f"{self._cpu_seconds.total():.0f} s of CPU time in tests; each test is in {self._path}"
        )
        for file, seconds in self._cpu_seconds.most_common(FILES_SHOWN):
            terminalreporter.line(f"{seconds:7.1f} s {self._processes[file]:5} processes  {file}")
