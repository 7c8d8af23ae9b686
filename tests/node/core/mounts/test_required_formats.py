"""A mount that an older node could not load waits for its storage format."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.engines.registry import BUILTIN
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_only_the_external_ca_engine_waits_for_format_8(monkeypatch, prefix):
    async with running_node() as node:
        await create_namespaces(node, "team")
        monkeypatch.setattr(node.core.store.barrier, "is_format_readable", lambda number: number <= 7)
        for name in BUILTIN.keys() - {"cubbyhole", "identity", "pki-external-ca"}:
            await node.request("update", f"{prefix}sys/mounts/{name}", type=name)
        with pytest.raises(BadRequest, match="the pki-external-ca engine requires storage format 8"):
            await node.request("update", f"{prefix}sys/mounts/public", type="pki-external-ca")
        monkeypatch.setattr(node.core.store.barrier, "is_format_readable", lambda number: number <= 8)
        await node.request("update", f"{prefix}sys/mounts/public", type="pki-external-ca")
