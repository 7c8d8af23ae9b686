"""Sync reads only a secret's current version, and only while that is neither deleted nor destroyed."""

import pytest
from support.harness.node import running_node

from strongroom_node.system.sync.delivery import read_current_version


@pytest.fixture
async def node():
    """A node without a cloud. The secret `app` has two versions, each of which is deleted after a minute."""
    async with running_node() as node:
        await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await node.request("update", "kv/metadata/app", delete_version_after="60s")
        for number in (1, 2):
            await node.request("update", "kv/data/app", data={"n": number})
        yield node


def read_version(node):
    return read_current_version(node.core.components.router.find("kv/").engine, "app")


@pytest.mark.parametrize("action", ["delete", "destroy"])
async def test_deleted_or_destroyed_current_version_is_not_synced(node, action):
    await node.request("update", f"kv/{action}/app", versions=[1])
    assert read_version(node)[0] == b'{"n":2}'
    await node.request("update", f"kv/{action}/app", versions=[2])
    assert read_version(node) == (None, 0.0)


async def test_version_is_synced_only_until_its_scheduled_deletion(node):
    node.time += 59
    assert read_version(node) == (b'{"n":2}', pytest.approx(node.time + 1, abs=0.01))
    node.time += 2
    assert read_version(node) == (None, 0.0)
