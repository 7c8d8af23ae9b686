"""A pytest plugin that limits the teardown of a failed test.

pytest-timeout cancels its timer when a test fails, so a fixture that then hangs would block the run forever.
"""

import pytest
from pytest_timeout import Settings

_SETTINGS = pytest.StashKey[Settings]()


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> None:
    item.stash[_SETTINGS] = settings


@pytest.hookimpl(trylast=True)
def pytest_exception_interact(node: pytest.Item | pytest.Collector) -> None:
    if _SETTINGS in node.stash:
        node.config.hook.pytest_timeout_set_timer(item=node, settings=node.stash[_SETTINGS])
