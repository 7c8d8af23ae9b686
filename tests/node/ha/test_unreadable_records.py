"""A record of which no node has a good copy is reported, and blocks snapshots, until the operator removes it."""

import pytest
from support.harness.raft_node import RaftNode, running_raft_node

from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.errors import FrameInvalid

pytestmark = pytest.mark.integration


def corrupt_record(node, key):
    """Corrupt a record as an earlier release has left it: the store's digest includes the corruption."""
    barrier = node.store.barrier
    barrier.backend.apply([(key, barrier.backend.get(b"sys/policy/acl/default"))])
    with pytest.raises(FrameInvalid):
        barrier.read(key)


@pytest.mark.parametrize("key", ["logical/café", "core/raft/lost"])
async def test_unreadable_record_is_reported_after_a_restart_until_it_is_deleted(tmp_path, key):
    async with running_raft_node(tmp_path) as old:
        corrupt_record(old, key.encode())
        assert await old.verify() == "unreadable"
    node = RaftNode(tmp_path, raw_endpoint=True)
    node.token, node.share = old.token, old.share
    await node.core.start()
    try:
        await node.unseal()
        assert await node.verify() == "unreadable"
        with pytest.raises(Unavailable, match=key):
            await node.request("read", "sys/storage/raft/snapshot")
        await node.request("delete", f"sys/raw/{key}")
        assert await node.verify() == "match"
        await node.request("read", "sys/storage/raft/snapshot")
    finally:
        await node.core.stop()


async def test_unreadable_record_permits_no_other_access_to_protected_keys(tmp_path):
    async with running_raft_node(tmp_path, raw_endpoint=True) as node:
        corrupt_record(node, b"core/raft/lost")
        for operation, key in [("update", "core/raft/lost"), ("delete", "token/salt"), ("delete", "core/keyring")]:
            with pytest.raises(BadRequest, match="cannot access"):
                await node.request(operation, f"sys/raw/{key}")
