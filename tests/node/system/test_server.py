"""What a node tells about itself."""

import pytest
from support.harness.node import running_node

from strongroom_node.runtime.host import HostServices


@pytest.fixture
async def node():
    levels = []
    async with running_node(host=HostServices(set_log_level=lambda level, name: levels.append((level, name)))) as made:
        made.levels = levels
        yield made


async def test_a_level_may_be_written_as_in_the_configuration(node):
    for word in ("warning", "NOTICE", "err", "Debug"):
        await node.request("update", "sys/loggers", level=word)
    await node.request("update", "sys/loggers/http", level="warn")
    assert node.levels == [("warn", ""), ("info", ""), ("error", ""), ("debug", ""), ("warn", "http")]


@pytest.mark.parametrize("word", ["", "loud"])
async def test_a_level_that_is_none_is_refused_with_those_there_are(node, word):
    refused = await node.expect_error("update", "sys/loggers", level=word)
    assert "one of trace, debug, info, warn, error" in refused.messages[0]
    assert node.levels == []
