"""Which requests a quota counts."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import NotFound, TooManyRequests


@pytest.mark.parametrize("setting", ["rate_limit_exempt_paths", "absolute_rate_limit_exempt_paths"])
async def test_exempt_path_is_a_prefix_only_if_it_ends_in_a_slash_or_a_glob(setting):
    async with running_node() as node:
        await node.request("update", "sys/quotas/config", **{setting: ["cubbyhole/a", "cubbyhole/b/", "cubbyhole/c*"]})
        await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1h", path="cubbyhole/")
        await node.expect_error("read", "cubbyhole/first")
        limited = [
            name
            for name in ("a", "ab", "a/x", "b", "b/x", "bx", "c", "cx")
            if isinstance(await node.expect_error("read", f"cubbyhole/{name}"), TooManyRequests)
        ]
        assert limited == ["ab", "a/x", "b", "bx"]
        assert isinstance(await node.expect_error("read", "cubbyhole/ab", address="10.0.0.2"), NotFound)
