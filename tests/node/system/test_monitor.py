"""Who may keep reading `sys/monitor`."""

import io

import pytest
from support.harness.node import running_node
from support.samples.people import People

from strongroom_node.runtime.host import HostServices
from strongroom_node.telemetry.log import LogSettings, ServerLog
from strongroom_node.telemetry.log_format import format_standard_line
from strongroom_node.telemetry.monitor import LogStream


@pytest.mark.parametrize("event", ["offboarding", "seal"])
async def test_open_stream_ends_with_an_offboarding_but_not_with_a_seal(event):
    log = ServerLog(LogSettings(level="warn"), io.StringIO(), lambda: 0.0)
    host = HostServices(follow_log=lambda level, _format: LogStream(log, level, format_standard_line, lambda: None))
    async with running_node(host=host) as node:
        people = await People(node).set_up()
        body = (await node.request("read", "sys/monitor", people.ann.client_token)).stream.pieces
        chunks = aiter(body)
        assert await anext(chunks) == b""
        if event == "seal":
            await people.write("sys/seal")
        else:
            await people.offboard(people.ann)
            await people.enable(people.ann)
        log.write("info", "core", "later", {})
        assert (b"later" in await anext(chunks, b"")) is (event == "seal")
        body.close()
        await chunks.aclose()
