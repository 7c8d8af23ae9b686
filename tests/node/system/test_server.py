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


async def test_sys_loggers_accepts_the_same_level_names_as_the_configuration_file(node):
    for level_name in ("warning", "NOTICE", "err", "Debug"):
        await node.request("update", "sys/loggers", level=level_name)
    await node.request("update", "sys/loggers/http", level="warn")
    assert node.levels == [("warn", ""), ("info", ""), ("error", ""), ("debug", ""), ("warn", "http")]


@pytest.mark.parametrize("level_name", ["", "loud"])
async def test_error_for_an_invalid_log_level_lists_the_valid_levels(node, level_name):
    error = await node.expect_error("update", "sys/loggers", level=level_name)
    assert "one of trace, debug, info, warn, error" in error.messages[0]
    assert node.levels == []
