"""A pytest plugin that fails a test if it has not run the examples of the manual that the inventory assigns to it."""

from collections.abc import Iterator

import pytest
from support.harness.manual import executed_blocks
from support.pytest_plugins.example_inventory import RUN, list_assigned_examples


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    executed_blocks.clear()
    result = yield
    test = item.nodeid.removeprefix("tests/").partition("[")[0]
    if test in RUN:
        skipped = [str(block) for block in list_assigned_examples(RUN[test]) if block not in executed_blocks]
        assert not skipped, "Run these examples, or list them in tests/support/pytest_plugins/example_inventory.py"
    return result
