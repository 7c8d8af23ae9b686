"""The plugin on which the checks of route declarations rely attributes each write to its request."""

import asyncio

from support.pytest_plugins.request_observer import record_requests


async def test_concurrent_requests_are_reported_with_their_own_keys(node):
    await node.request("update", "sys/mounts/kv", type="kv")
    with record_requests() as requests:
        await asyncio.gather(*(node.request("update", f"kv/{name}", value="v") for name in ("a", "b")))
    assert len(requests) == 2
    for observed in requests:
        prefix = observed.route.engine.view.prefix + "unversioned/"
        assert [key for key in observed.written_keys if key.startswith(prefix)] == [prefix + observed.request.relative]


async def test_response_and_failure_are_reported(node):
    with record_requests() as requests:
        response = await node.request("read", "sys/mounts")
        await node.expect_error("read", "sys/mounts", "invalid")
    assert [(observed.response, observed.has_failed) for observed in requests] == [(response, False), (None, True)]
