"""A mount that an older node could not load waits for its storage format."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.engines.registry import REQUIRED_FORMATS
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_only_an_engine_with_a_required_format_waits_for_it(monkeypatch, prefix):
    next_format = LATEST_FORMAT + 1
    monkeypatch.setitem(REQUIRED_FORMATS, "totp", next_format)
    async with running_node() as node:
        await create_namespaces(node, "team")
        monkeypatch.setattr(node.core.store.barrier, "is_format_readable", lambda number: number < next_format)
        await node.request("update", f"{prefix}sys/mounts/transit", type="transit")
        with pytest.raises(BadRequest, match=f"the totp engine requires storage format {next_format}"):
            await node.request("update", f"{prefix}sys/mounts/totp", type="totp")
        monkeypatch.setattr(node.core.store.barrier, "is_format_readable", lambda number: number <= next_format)
        await node.request("update", f"{prefix}sys/mounts/totp", type="totp")
