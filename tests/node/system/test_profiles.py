"""`sys/pprof`."""

import asyncio

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, Unavailable


@pytest.mark.integration
async def test_one_profile_at_a_time_and_none_that_nobody_waits_for():
    async with running_node() as node, asyncio.timeout(30):
        both = [asyncio.create_task(node.request("read", "sys/pprof/profile", seconds=60)) for _ in range(2)]
        (refused,), (long,) = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        assert isinstance(refused.exception(), Unavailable)
        assert isinstance(await node.expect_error("read", "sys/pprof/profile", seconds=61), BadRequest)
        long.cancel()
        await asyncio.wait([long])
        assert (await node.request("read", "sys/pprof/profile", seconds=1, debug=1)).raw.body.startswith(
            b"samples/count"
        )
        await asyncio.get_running_loop().shutdown_default_executor()  # as a node that stops: the long one has ended
