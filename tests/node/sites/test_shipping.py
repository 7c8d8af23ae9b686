"""A secondary has the primary's shared records under its own seal, and keeps up across restarts and restores."""

import asyncio
import base64
import shutil

import pytest
from support.harness.problems import read_summaries
from support.harness.raft_node import Body

from strongroom_cluster.shipping.timelines import build_position
from strongroom_node.sites import announcer, sender
from strongroom_node.sites.link_client import LinkClient

pytestmark = pytest.mark.integration


async def save_snapshot(site):
    chunks = (await site.request("read", "sys/storage/raft/snapshot")).stream.pieces
    return b"".join([chunk async for chunk in chunks])


async def test_a_restarted_secondary_unseals_with_its_own_shares_after_key_changes_at_both_sites(pair):
    east, west = pair.east, pair.west
    await pair.link()
    await east.request("update", "sys/rotate")
    await east.rekey()
    await east.request("update", "kv/data/a", data={"value": "1"})
    await pair.converge(east, west)
    await west.rekey()
    await west.stop()
    await east.request("update", "sys/rotate")
    await east.request("update", "kv/data/a", data={"value": "2"})
    await west.start()
    await pair.converge(east, west)
    assert (await west.read("kv/data/a"))["data"] == {"value": "2"}
    assert west.store.barrier.keyring.status().term == 4
    assert west.store.barrier.keys.root_key() != east.store.barrier.keys.root_key()
    assert (await west.read("sys/replication/dr/status"))["copies"] == 1


async def test_no_site_local_record_is_replicated_from_the_primary(pair, monkeypatch):
    bodies, call = [], LinkClient.call

    async def record(*arguments):
        response = await call(*arguments)
        bodies.append(b"".join(getattr(response[0], "commands", ())) + getattr(response[0], "data", b""))
        return response

    monkeypatch.setattr(LinkClient, "call", record)
    await pair.link()
    await pair.east.rekey()
    await pair.issue_token(pair.east, "another")
    await pair.converge(pair.east, pair.west)
    shipped = b"".join(bodies)
    assert b"token/batch-key" in shipped
    assert [key for key in pair.east.read_records(is_shared=False) if key in shipped] == []


async def test_full_copy_of_many_chunks_converges_under_writes(pair, monkeypatch):
    monkeypatch.setattr(sender, "COPY_PART_BYTES", 1)
    for number in range(6):
        await pair.east.request("update", f"kv/data/{number}", data={"value": "x" * 200_000})
    linking = asyncio.create_task(pair.link())
    while pair.west.phase != "stream-wals" and not linking.done():
        await pair.east.request("update", "kv/data/changing", data={"value": "y"})
        await asyncio.sleep(0.01)
    await linking
    assert (await pair.west.read("sys/replication/dr/status"))["copies"] == 1


async def test_snapshot_restore_on_the_primary_keeps_replication_enabled_and_resyncs_the_secondary(pair):
    east, west = pair.east, pair.west
    snapshot = await save_snapshot(east)
    await pair.link()
    await east.request("update", "sys/rotate")
    await east.request("update", "kv/data/undone", data={"a": "b"})
    await pair.converge(east, west)
    await east.request("update", "sys/storage/raft/snapshot", upload=Body(snapshot))
    await pair.converge(east, west)
    assert (await west.read("sys/replication/dr/status"))["copies"] == 2
    assert not any(b"undone" in key for key in west.read_records())
    assert "path disabled" in str(await west.expect_error("update", "sys/storage/raft/snapshot", upload=Body(snapshot)))


async def test_snapshot_restore_on_another_cluster_omits_the_replication_links(pair):
    await pair.link()
    north = await pair.add_site("north")
    await north.request("update", "sys/storage/raft/snapshot-force", upload=Body(await save_snapshot(pair.east)))
    assert north.store.backend.get(b"core/config/site") is None


@pytest.mark.parametrize("last_entry", ["write", "election"])
async def test_a_secondary_that_is_ahead_of_its_primary_stops_and_keeps_its_data(pair, monkeypatch, last_entry):
    east, west = pair.east, pair.west
    await pair.link()
    await east.stop()
    end = east.store.applied_index + 8  # beyond the entries of a restart

    async def extend_log(name):
        """Write up to the same index in both histories. An election then adds an entry that is equal in both."""
        while east.store.applied_index < end:
            await east.request("update", f"kv/data/{name}", data={"a": "b"})
        if last_entry == "election":
            await east.core.seal_manager.seal()
            await east.unseal()

    monkeypatch.setattr(announcer, "STARTUP_TIMEOUT_SECONDS", 0)
    shutil.copytree(east.folder, pair.folder / "backup")
    await east.start()
    await pair.converge(east, west)
    await pair.partition()  # sealing would leave a pull waiting for its timeout
    await extend_log("kept")
    pair.is_partitioned = False
    await pair.converge(east, west)
    await pair.partition()
    await east.stop()
    shutil.rmtree(east.folder)
    shutil.move(pair.folder / "backup", east.folder)
    await west.stop()
    await asyncio.gather(east.start(), west.start())
    await extend_log("other")
    pair.is_partitioned, records = False, west.read_records()
    await pair.until(lambda: west.phase == "diverged")
    assert "has lost entries" in (await west.read("sys/replication/dr/status"))["last_error"]
    assert west.read_records() == records
    await pair.follow("update-primary", west, await pair.issue_token(east, "again"))
    await pair.converge(east, west)
    assert (await west.read("sys/replication/dr/lost"))["snapshot"].endswith(".snap")


@pytest.mark.parametrize("source", ["memory", "disk"])
async def test_replication_position_is_valid_only_if_its_last_write_matches_the_log(pair, source):
    east = pair.east
    await east.dr("primary/enable")
    context = east.core.replication.context
    history, start = context.history, east.store.applied_index
    for name in ("a", "b"):
        await east.request("update", f"kv/data/{name}", data={"a": "b"})
    if source == "disk":  # as on a node that has restarted after the last write
        history.retain(0)
        history.retain(1 << 20)
    for _ in range(2):
        await east.core.seal_manager.seal()
        await east.unseal()
    log = await history.read_after(start, 1 << 20)
    *_, earlier, last = (entry for entry in log if entry.command)
    for entry in log[log.index(last) :]:
        for write, expected in ((last, True), (last._replace(command=b"other"), False), (earlier, False)):
            assert await context.has_position(build_position(context.site_id, entry, write)) is expected


async def test_operation_token_from_the_secondarys_key_shares_works_only_on_replication_paths(pair):
    await pair.link()
    west, path = pair.west, "sys/replication/dr/secondary/generate-operation-token/"
    for site in (pair.east, west):
        site.core.seal_manager.access.configure(["generate-operation-token"])
    assert "not a DR secondary" in str(await pair.east.expect_error("update", path + "attempt", token=""))
    attempt = (await west.request("update", path + "attempt", token="")).data
    encoded = (await west.request("update", path + "update", token="", key=west.share, nonce=attempt["nonce"])).data
    masked = base64.b64decode(encoded["encoded_token"] + "==")
    token = bytes(a ^ b for a, b in zip(masked, attempt["otp"].encode(), strict=True)).decode()
    assert (await west.read("sys/storage/raft/configuration", token=token))["config"]["servers"]
    for denied in ("kv/config", "sys/storage/raft/snapshot", "sys/key-status"):
        assert "invalid token" in str(await west.expect_error("read", denied, token=token))
    assert "invalid token" in await west.reject_dr("secondary/promote", token="", dr_operation_token=token + "x")
    await pair.east.dr("primary/demote")
    assert (await west.dr("secondary/promote", token="", dr_operation_token=token)).data["exact"]
    assert "invalid token" in str(await west.expect_error("read", "sys/replication/dr/lost", token=token))


async def test_metrics_show_the_replication_mode_position_and_lag(pair):
    await pair.link()
    east, west = (site.core.components.metrics.render("prometheus", "").body.decode() for site in pair.sites)
    assert "vault_replication_wal_last_dr_wal" in east
    assert "vault_replication_lag_seconds" not in east
    assert "vault_replication_fsm_last_remote_wal" in west
    assert "vault_replication_lag_seconds" in west


async def test_both_sites_report_an_interrupted_replication(pair):
    await pair.link()
    for site in pair.sites:
        assert await read_summaries(site.core, "replication_lag", "not_checked") == []
    assert "problems" in await pair.west.read("sys/problems", token=pair.east.token)
    await pair.partition()  # in both directions, because the primary's announcements count as contact too
    for site in pair.sites:
        for _ in range(3):
            site.skew_seconds += 11
            summaries = await read_summaries(site.core, "replication_lag")
        assert len(summaries) == 1
