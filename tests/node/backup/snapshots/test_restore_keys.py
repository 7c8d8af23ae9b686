"""A restore keeps the cluster's seals and key holders. A forced one brings the snapshot's, and names what changes."""

import asyncio
import base64
from contextvars import Context

import pytest
from support.harness.polling import wait_until
from support.harness.raft_node import Body, running_raft_node
from support.samples.seal_sets import create_static_seals
from support.takeover.recovery import replace_recovery_keys

from strongroom_node.backup.snapshots.restore_keys import REKEYED_PATHS, SHARE_BACKUP_PREFIX, read_cluster_keys
from strongroom_node.core.ceremonies.bodies import RekeyBody, UnsealBody
from strongroom_node.core.ceremonies.rekey import BACKUP_PREFIX

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "node", seal=create_static_seals("main", "spare")) as node:
        yield node


async def save(node):
    await node.use_kv()
    await node.put("k", "saved")
    response = await node.request("read", SNAPSHOT)
    archive = b"".join([chunk async for chunk in response.stream.pieces])
    await node.put("k", "later")
    return archive


async def rekey(node):
    ceremony = node.core.seal_manager.rekey
    await ceremony.submit_share(base64.b64decode(node.share), (await ceremony.start(RekeyBody()))["nonce"])


async def change_seals(node, *names):
    node.core.seal_manager.stage_seal(create_static_seals(*names))
    ceremony = node.core.seal_manager.seal_change
    await ceremony.submit_share(base64.b64decode(node.share), (await ceremony.start())["nonce"])


async def add_keys(node):
    await change_seals(node, "main", "spare", "third")
    await replace_recovery_keys(node)
    await rekey(node)


async def remove_seal(node):
    await change_seals(node, "main")
    await rekey(node)


async def replace_all_seals(node):
    await change_seals(node, "other")


async def rotate(node):
    await node.request("update", "sys/rotate")


def read_keys(node):
    keys = read_cluster_keys(node.store.barrier)
    return node.store.barrier.keys.root_key(), keys.keyring.active.key, keys.payloads, keys.rekeyed_values


@pytest.mark.parametrize("change", [add_keys, remove_seal, replace_all_seals, replace_recovery_keys, rotate])
async def test_restore_keeps_the_current_keys(node, change):
    archive = await save(node)
    await change(node)
    keys = read_keys(node)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert (await node.get("k"), read_keys(node)) == ("saved", keys)
    key_store = node.core.seal_manager.key_store
    assert await key_store.unwrap_root_key() == keys[0]
    await key_store.check_recovery_key(base64.b64decode(node.share))


async def test_every_record_that_a_rekey_replaces_is_kept(node):
    components = node.core.components
    assert SHARE_BACKUP_PREFIX == BACKUP_PREFIX
    assert set(REKEYED_PATHS) == {*components.tokens.build_rekey_records(), *components.wrapping.build_rekey_records()}


@pytest.mark.parametrize("change", [replace_recovery_keys, rotate])
async def test_restore_does_not_undo_a_key_change_while_it_unpacks(node, change, monkeypatch):
    archive = await save(node)
    await rekey(node)
    key_store = node.core.seal_manager.key_store
    require_restorable = key_store.require_restorable

    async def change_keys_first(get_record):
        await asyncio.create_task(change(node), context=Context())
        return await require_restorable(get_record)

    monkeypatch.setattr(key_store, "require_restorable", change_keys_first)
    assert "rotated meanwhile" in str(await node.expect_error("update", SNAPSHOT, upload=Body(archive)))
    assert await node.get("k") == "later"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (remove_seal, "since the snapshot. The cluster now unseals with main, spare instead of one static seal."),
        (replace_recovery_keys, "The snapshot's recovery keys have replaced the cluster's"),
    ],
)
async def test_forced_restore_names_the_keys_that_change(node, change, message):
    archive = await save(node)
    await change(node)
    assert message in (await node.request("update", SNAPSHOT + "-force", upload=Body(archive))).warnings[-1]


async def test_stopping_node_does_not_auto_unseal_after_a_key_change(node):
    """Such an unseal would run while the node leaves its cluster, and the shutdown would wait for it forever."""
    seal_manager = node.core.seal_manager
    await seal_manager.stop_auto_unseal()
    await seal_manager.seal_after_key_change()
    assert seal_manager.is_sealed


async def test_rejection_of_a_foreign_snapshot_says_that_this_seal_opens_it(node, tmp_path):
    async with running_raft_node(tmp_path / "other", seal=create_static_seals("main")) as other:
        message = str(await node.expect_error("update", SNAPSHOT, upload=Body(await save(other))))
    assert "another cluster, although a seal of this node opens it" in message
    assert "unseal" not in message


async def test_forced_shamir_snapshot_is_migrated_to_the_configured_seal(node, tmp_path):
    async with running_raft_node(tmp_path / "shamir") as shamir:
        archive = await save(shamir)
    assert "unseal -migrate" in str(await node.expect_error("update", SNAPSHOT, upload=Body(archive)))
    assert "unseal -migrate" in (await node.request("update", SNAPSHOT + "-force", upload=Body(archive))).warnings[-1]
    seal_manager = node.core.seal_manager
    await wait_until(lambda: not seal_manager.auto_unsealer.is_finished)
    assert seal_manager.get_seal_status()["migration"]
    await seal_manager.unseal(UnsealBody(key=shamir.share, migrate=True))
    await wait_until(lambda: node.core.active_duties.is_running and seal_manager.key_store.stored.is_multiseal)
    node.token = shamir.token
    assert await node.get("k") == "saved"
