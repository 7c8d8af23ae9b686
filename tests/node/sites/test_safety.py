"""No sequence of operator actions leaves two writable sites by accident, or repeats a loss report."""

import asyncio

import pytest
from support.harness.raft_node import Body

from strongroom_cluster.shipping.local_keys import SITE_STATE_KEY
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sites import roles
from strongroom_node.sites.link_client import LinkRejected
from strongroom_node.sites.messages import Acknowledgment, Activate, Announce, CopyPart, CopyRequest, Pull
from strongroom_storage.crypto.frame import read_frame_term

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


async def save_snapshot(site):
    return b"".join([chunk async for chunk in (await site.request("read", SNAPSHOT)).stream.pieces])


async def test_a_restore_that_was_uploading_during_a_demotion_is_rejected(pair):
    east, west = pair.east, pair.west
    snapshot = await save_snapshot(east)
    await east.request("update", "kv/data/a", data={"a": "b"})
    await pair.link()
    gate = asyncio.Event()
    restoring = asyncio.create_task(east.request("update", SNAPSHOT, upload=Body(snapshot, gate=gate)))
    await pair.until(lambda: east.core.cluster.snapshot_services.restorer.is_busy)
    await east.dr("primary/demote")
    before = east.read_records()
    gate.set()
    with pytest.raises(BadRequest, match="path disabled"):
        await restoring
    assert east.read_records() == before
    assert (await west.dr("secondary/promote")).data["exact"]
    await pair.converge(west, east)


async def test_a_restore_does_not_undo_an_acknowledged_demotion_or_revocation(pair, monkeypatch):
    east = pair.east
    await pair.link()
    snapshot, target = await save_snapshot(east), east.core.cluster.snapshot_services.restorer._target
    install, is_staged, gate = target.restore, asyncio.Event(), asyncio.Event()

    async def install_later(draft):
        is_staged.set()
        await gate.wait()
        return await install(draft)

    monkeypatch.setattr(target, "restore", install_later)
    restoring = asyncio.create_task(
        east.request("update", SNAPSHOT, upload=Body(snapshot), exact=True)
    )  # others pause all writes
    await is_staged.wait()
    try:
        assert "being restored" in await east.reject_dr("primary/revoke-secondary", id="west")
        assert "being restored" in await east.reject_dr("primary/demote")
    finally:
        gate.set()
        await restoring
    await east.dr("primary/demote")
    assert east.phase == "idle"


async def test_promoting_a_revoked_secondary_needs_force_because_it_cannot_fence_its_primary(pair):
    await pair.link()
    await pair.east.dr("primary/revoke-secondary", id="west")
    assert "cannot be fenced" in await pair.west.reject_dr("secondary/promote")
    assert not (await pair.west.dr("secondary/promote", force=True)).data["exact"]


async def test_promotion_after_a_demotion_is_lossless_even_if_the_primary_responds_slowly(pair, monkeypatch):
    await pair.link()
    await pair.east.dr("primary/demote")
    monkeypatch.setattr(roles, "PROBE_TIMEOUT_SECONDS", 1e-6)
    assert (await pair.west.dr("secondary/promote")).data["exact"]


async def test_merged_loss_report_stays_readable_on_both_sites_and_is_not_resent(pair):
    east, west = pair.east, pair.west
    await pair.link()
    await pair.partition()
    await east.request("update", "kv/data/old", data={"a": "b"})
    await west.dr("secondary/promote")
    pair.is_partitioned = False
    await pair.until(lambda: west.core.replication.store.state.merged_loss_report_id)
    await pair.until(lambda: not east.core.replication.context.build_site_status().offered_loss_report_id)
    for site in pair.sites:
        report = await site.read("sys/replication/dr/lost")
        assert report["changes"] == [{"path": "kv/old", "operation": "written"}]


async def test_a_namespace_that_arrived_in_a_full_copy_is_served(pair):
    await pair.east.request("update", "sys/namespaces/team")
    await pair.east.request("update", "team/sys/mounts/kv", type="kv")
    await pair.east.request("update", "team/kv/a", a="b")
    await pair.link()
    await pair.east.dr("primary/demote")
    await pair.west.dr("secondary/promote")
    assert await pair.west.read("team/kv/a") == {"a": "b"}


async def test_replacing_a_replication_link_invalidates_its_old_keys_and_needs_no_new_full_copy(pair):
    east, west = pair.east, pair.west
    await pair.link()
    [old] = west.core.replication.store.state.links.values()
    await pair.follow("update-primary", west, await pair.issue_token(east, "again"))
    with pytest.raises(LinkRejected, match="unknown replication link"):
        await west.core.replication.client.call(old, Announce(), Acknowledgment)
    await east.request("update", "kv/data/a", data={"a": "b"})
    await pair.converge(east, west)
    assert (await west.read("sys/replication/dr/status"))["copies"] == 1


async def test_primarys_encryption_count_is_not_doubled_when_a_secondary_is_linked_again(pair):
    east, west = pair.east, pair.west
    await pair.link()
    barrier = east.store.barrier
    barrier.keys.ciphers_by_term[barrier.keyring.status().term].encryptions += 1_000_000
    await barrier.keyring.set_rotation(barrier.keyring.rotation)  # stores the count
    await pair.follow("update-primary", west, await pair.issue_token(east, "again"))
    await pair.converge(east, west)
    assert barrier.keyring.status().encryptions < 2_000_000


async def test_following_the_compromised_node_runbook_invalidates_the_old_keys_of_both_sites(pair):
    east, west = pair.east, pair.west
    assert await east.rekey() == []
    await pair.link()
    old_links = {site: site.core.replication.store.state.active_links[0] for site in pair.sites}
    old_term = east.store.barrier.keyring.status().term
    await east.dr("primary/revoke-secondary", id="west")
    await east.rekey()
    [warning] = await west.rekey()
    assert "revoke-secondary" in warning
    await east.request("update", "kv/data/a", data={"a": "b"})
    with pytest.raises(LinkRejected, match="unknown replication link"):
        await west.core.replication.client.call(old_links[west], CopyRequest(b"id"), CopyPart)
    with pytest.raises(LinkRejected, match="already been used"):
        await east.core.replication.client.call(old_links[east], Activate(b""), Acknowledgment)
    assert west.store.barrier.keyring.status().term == old_term

    await pair.follow("update-primary", west, await pair.issue_token(east))
    for site, link in old_links.items():
        assert read_frame_term(site.read_records(is_shared=False)[SITE_STATE_KEY], 1) == old_term + 2
        with pytest.raises(LinkRejected, match="unknown replication link"):
            await site.core.replication.client.call(link, Announce(), Acknowledgment)
    await west.request("update", "sys/storage/raft/authority")
    await pair.converge(east, west)
    assert (await west.read("sys/replication/dr/status"))["copies"] == 1
    assert await east.rekey() == [warning]


async def test_each_replication_mode_rejects_the_operations_of_the_other_modes(pair):
    await pair.link()
    north, token = await pair.add_site("north"), await pair.issue_token(pair.east, "unused")
    of_primary = ("primary/demote", "primary/secondary-token", "primary/revoke-secondary", "primary/disable")
    of_secondary = ("secondary/promote", "secondary/update-primary", "secondary/disable")
    before = [site.core.replication.store.state for site in pair.sites]
    for site, mode, paths in (
        (north, "disabled", (*of_primary, *of_secondary)),
        (pair.east, "primary", (*of_secondary, "secondary/enable")),
        (pair.west, "secondary", (*of_primary, "primary/enable", "secondary/enable")),
    ):
        for path in paths:
            assert f"mode is {mode}" in await site.reject_dr(path, body={"token": token}, id="west", force=True), path
    assert "already enabled" in await pair.east.reject_dr("primary/enable")
    await pair.east.dr("primary/enable", keep_log_bytes=before[0].keep_log_bytes)
    assert [site.core.replication.store.state for site in pair.sites] == before


async def test_secondary_neither_serves_reads_nor_is_promoted_before_its_initial_full_copy(pair):
    east, west = pair.east, pair.west
    await east.dr("primary/enable")
    await west.dr("secondary/config", serve_reads=True)
    with west.hold_responses(CopyRequest) as held:
        await pair.follow("enable", west, await pair.issue_token(east))
        await pair.until(lambda: held)
        assert "path disabled" in str(await west.expect_error("read", "sys/mounts"))
        assert "first copy" in await west.reject_dr("secondary/promote", force=True)
        assert await west.read("sys/key-status"), "its own tokens are still valid"


async def test_full_copy_is_not_installed_if_update_primary_is_called_during_its_download(pair):
    east, west = pair.east, pair.west
    await east.dr("primary/enable")
    with west.hold_responses(CopyRequest) as held:
        await pair.follow("enable", west, await pair.issue_token(east))
        await pair.until(lambda: held)
        await pair.follow("update-primary", west, await pair.issue_token(east, "again"))
        await east.request("update", "kv/data/a", data={"a": "b"})
        pair.is_partitioned = True
    await pair.until(lambda: west.core.replication.context.last_error)
    assert west.phase == "copying"


async def test_promotion_fails_and_applies_no_changes_if_replication_is_disabled_during_its_pull(pair):
    east, west = pair.east, pair.west
    await pair.link()
    with west.hold_responses(Pull) as held:
        await pair.until(lambda: held)
        await east.request("update", "kv/data/late", data={"a": "b"})
        promoting = asyncio.create_task(west.dr("secondary/promote", force=True))
        await pair.until(lambda: len(held) == 2)
        await west.dr("secondary/disable")
    with pytest.raises(BadRequest, match="mode is disabled"):
        await promoting
    assert not any(b"late" in key for key in west.read_records() if key.startswith(b"logical/"))


async def test_promotion_without_the_last_writes_of_a_demoted_primary_needs_force(pair, monkeypatch):
    await pair.link()
    await pair.east.dr("primary/demote")
    monkeypatch.setattr(roles, "CATCH_UP_TIMEOUT_SECONDS", 0)
    with pytest.raises(Unavailable, match="were not received"):
        await pair.west.dr("secondary/promote")
    assert not (await pair.west.dr("secondary/promote", force=True)).data["exact"]


async def test_forced_promotion_while_the_primary_is_writable_is_not_reported_as_lossless(pair):
    await pair.link()
    assert not (await pair.west.dr("secondary/promote", force=True)).data["exact"]
    await pair.until(lambda: pair.east.phase == "fenced")


async def test_demoted_primary_with_unshipped_writes_is_fenced_instead_of_following(pair):
    east, west = pair.east, pair.west
    await pair.link()
    await pair.partition()
    await east.request("update", "kv/data/lost", data={"a": "b"})
    await east.dr("primary/demote")
    await west.dr("secondary/promote", force=True)
    pair.is_partitioned = False
    await pair.until(lambda: east.phase != "idle")
    assert east.phase == "fenced"


async def test_secondary_saves_a_snapshot_and_takes_a_new_full_copy_when_it_follows_another_promoted_secondary(pair):
    east, west = pair.east, pair.west
    await pair.link()
    north = await pair.add_site("north")
    await pair.follow("enable", north, await pair.issue_token(east, "north"))
    north.node.token = east.token
    await pair.converge(east, north)
    await east.dr("primary/demote")
    await west.dr("secondary/promote")
    token = await pair.issue_token(west, "north")
    with north.hold_responses(Pull):
        await pair.follow("update-primary", north, token, dr_operation_token=await north.generate_operation_token())
    await pair.converge(west, north)
    assert (await north.read("sys/replication/dr/status"))["copies"] == 2
    assert (await north.read("sys/replication/dr/lost"))["snapshot"].endswith(".snap")
