"""A namespace with a `rate` gets smaller transactions from the KV tools, so that it cannot stall the others."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.system.kv_tools import move, undo


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(move, "RATE_LIMITED_SIZE_MAX", move.MoveSize(2, 100, 1 << 20))
    monkeypatch.setattr(undo, "RATE_LIMITED_SECRETS_MAX", 2)
    async with running_node() as node:
        await create_namespaces(node, "limited", "limited/child", "free")
        await node.request("update", "sys/quotas/namespace/limited", rate=1000)
        node.before = format_micros(seconds_to_micros(node.time))
        node.time += 10
        for prefix in ("limited/child/", "free/"):
            await node.request("update", f"{prefix}sys/mounts/kv", type="kv", options={"version": "2"})
            for name in "abc":
                await node.request("update", f"{prefix}kv/data/old/{name}", data={"key": "value"})
        yield node


async def test_large_move_needs_batches_only_below_a_rate(node):
    body = {"from": "kv/old/", "to": "kv/new/"}
    error = await node.expect_error("update", "limited/child/sys/move", "root", body)
    assert "which holds 2 secrets, 100 copied versions or 1 MiB; use -batched" in str(error)
    assert (await node.request("update", "limited/child/sys/move", "root", body, batched=True)).data["secrets"] == 3
    assert (await node.request("update", "free/sys/move", "root", body)).data["secrets"] == 3


async def test_large_undo_must_be_partial_only_below_a_rate(node):
    body = {"path": "kv/old/", "to": node.before}
    assert "which holds 2 secrets" in str(await node.expect_error("update", "limited/child/sys/undo", "root", body))
    assert (
        len((await node.request("update", "limited/child/sys/undo", "root", body, partial=True)).data["changes"]) == 3
    )
    assert len((await node.request("update", "free/sys/undo", "root", body)).data["changes"]) == 3
