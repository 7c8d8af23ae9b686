"""`sys/pprof`."""

import asyncio

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, Unavailable


@pytest.mark.integration
async def test_only_one_profile_runs_at_a_time_and_a_canceled_one_stops():
    async with running_node() as node, asyncio.timeout(30):
        tasks = [asyncio.create_task(node.request("read", "sys/pprof/profile", seconds=60)) for _ in range(2)]
        (rejected,), (running,) = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        assert isinstance(rejected.exception(), Unavailable)
        assert isinstance(await node.expect_error("read", "sys/pprof/profile", seconds=61), BadRequest)
        running.cancel()
        await asyncio.wait([running])
        assert (await node.request("read", "sys/pprof/profile", seconds=1, debug=1)).raw.body.startswith(
            b"samples/count"
        )
        # As at shutdown; this would hang if the canceled profile still ran.
        await asyncio.get_running_loop().shutdown_default_executor()
