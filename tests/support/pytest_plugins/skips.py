"""A pytest plugin that fails a skipped test if `CI=true`, so that a missing program cannot hide what it would test."""

import os
import re
from collections.abc import Generator

import pytest

EXCEPTIONS = {
    "^not applicable: ": "the case does not exist for these parameters or this platform",
    r"\bchart\b": "Vault's Helm chart is in no package registry, and the image tests run its pods",
    "writes per second": "the test has passed, but the machine was too slow to show that it holds at the full rate",
}
"""The skips that CI accepts, by a pattern of their reason."""


def is_skip_allowed(reason: str) -> bool:
    """Return whether a test or drill may be left out. Only root can run those that need root."""
    if os.environ.get("CI") != "true" or (os.geteuid() != 0 and re.search(r"\broot\b", reason)):
        return True
    return any(re.search(pattern, reason) for pattern in EXCEPTIONS)


def reject_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    if report.skipped and isinstance(report.longrepr, tuple):  # an expected failure has another type
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not is_skip_allowed(reason):
            report.outcome = "failed"
            report.longrepr = f"skipped, which CI=true does not allow: {reason}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    reject_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    reject_skip(report)
    return report
