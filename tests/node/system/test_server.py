"""`sys/loggers`."""

import pytest
from support.harness.node import running_node

from strongroom_node.runtime.host import HostServices


@pytest.fixture
async def node():
    levels = []
    async with running_node(
        host=HostServices(set_log_level=lambda level, name: levels.append((level, name)))
    ) as running:
        running.levels = levels
        yield running


async def test_log_level_accepts_the_spellings_of_the_configuration(node):
    for level_name in ("warning", "NOTICE", "err", "Debug"):
        await node.request("update", "sys/loggers", level=level_name)
    await node.request("update", "sys/loggers/http", level="warn")
    assert node.levels == [("warn", ""), ("info", ""), ("error", ""), ("debug", ""), ("warn", "http")]


@pytest.mark.parametrize("level_name", ["", "loud"])
async def test_invalid_log_level_is_rejected_with_the_valid_ones(node, level_name):
    error = await node.expect_error("update", "sys/loggers", level=level_name)
    assert "one of trace, debug, info, warn, error" in error.messages[0]
    assert node.levels == []
