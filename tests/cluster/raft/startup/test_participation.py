"""Copies of a member, and a node whose `peers.json` would split a working cluster, stay out. Real members get in."""

import asyncio
import json
import shutil
from dataclasses import replace

import pytest
from cluster.raft.conftest import Cluster
from cluster.raft.disk.test_quorum_recovery import write_peers_files
from cluster.raft.test_fence import kill, write_everywhere
from cluster.raft.test_store import read
from structlog.testing import capture_logs
from support.harness.faults.unexpected_errors import fail_once
from support.harness.polling import wait_until
from support.servers.relay import Relay
from support.servers.server import free_port

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.membership import Members
from strongroom_cluster.network import identity_guard
from strongroom_cluster.network.identity import Verdict
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.raft.disk.quorum_recovery import save_fence
from strongroom_cluster.raft.disk.vote_store import VOTE_FILE
from strongroom_cluster.raft.disk.watermark import WATERMARK_FILE, FileWatermark, LogEnd
from strongroom_cluster.raft.startup import leader_search, participation
from strongroom_cluster.raft.store import open_raft_store
from strongroom_cluster.stalls.supervisor import ReporterSupervisor
from strongroom_cluster.tls.certificates import generate_ca, issue_node_certificate
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def _save_time(monkeypatch):
    monkeypatch.setattr(participation, "CHECK_INTERVAL_SECONDS", 0.25)
    monkeypatch.setattr(identity_guard, "REPORT_CACHE_SECONDS", 0)
    monkeypatch.setattr(ReporterSupervisor, "start", lambda _self: None)


async def start_production(cluster, count):
    """Start one voter, n0, with learners, so that the leader is known and no election is needed."""
    voters = dict(list(cluster.addresses.items())[:1])
    learners = dict(list(cluster.addresses.items())[1:count])
    cluster.initial_members = Members(voters, learners)
    for name in (*voters, *learners):
        await cluster.start(name)
    await wait_until(lambda: cluster.stores["n0"].log.members.format == LATEST_FORMAT)
    return await write_everywhere(cluster, list(cluster.stores), 0)


@pytest.fixture
async def copies(cluster, tmp_path):
    copies = Cluster(tmp_path / "copies")
    copies.ca = cluster.ca
    yield copies
    await copies.close()


def copy_directory(cluster, copies, name):
    shutil.copytree(cluster.folder / name, copies.folder / name)


def count_duplicates(store):
    return store.peer_connections.identity_guard.duplicate_count


async def assert_stays_out(store, conflict="duplicate_node"):
    assert store.participation.conflict == conflict
    assert not store.log.core.configuration.connected
    with pytest.raises(ProposalRejected):
        await store.log.read_index()


# Copies


@pytest.mark.parametrize("name", ["n0", "n1"], ids=["leader", "standby"])
async def test_copy_stays_out_and_keeps_reporting_even_after_its_original_stops(cluster, copies, name):
    await start_production(cluster, 2)
    copy_directory(cluster, copies, name)
    copy = await copies.start(name)
    await assert_stays_out(copy)
    await wait_until(lambda: all(count_duplicates(store) > 1 for store in cluster.stores.values()))
    await write_everywhere(cluster, ["n0", "n1"], 1)
    await kill(cluster, "n0", "n1")
    queries = []
    copy.peer_connections.identity_guard.query = lambda *_args, **_fields: asyncio.sleep(0, queries.append(0))
    await wait_until(lambda: len(queries) > 4)
    copy.connect(copies.credentials(name))
    await assert_stays_out(copy)
    assert not copy.peer_connections.is_open


@pytest.mark.parametrize("trusts_new_ca", [False, True], ids=["before the rotation", "during the rotation"])
async def test_copy_from_before_its_ca_was_retired_stays_out(cluster, copies, trusts_new_ca):
    await start_production(cluster, 2)
    copy_directory(cluster, copies, "n0")
    other_ca = cluster.ca.certificate if trusts_new_ca else b""
    copies.credentials = lambda name: issue_node_certificate(generate_ca(), name, other_ca=other_ca)
    copy = await copies.start("n0")
    await assert_stays_out(copy)
    assert not copy.peer_connections.is_open
    await copies.kill("n0")
    (copies.folder / "n0" / "peers.json").write_text(json.dumps([{"id": "n0", "address": copies.addresses["n0"]}]))
    await copies.start("n0")
    assert read(await copies.leader(), 0)


@pytest.mark.parametrize(("name", "stranger"), [("n1", "n1"), ("n0", "another")])
async def test_node_moves_although_another_cluster_has_its_old_address(cluster, copies, name, stranger):
    await start_production(cluster, 2)
    await kill(cluster, *{name, "n1"})
    copies.ca = generate_ca()
    copies.addresses = {stranger: cluster.addresses.pop(name)}
    await copies.start(stranger, bootstrap=False)
    moved = await cluster.start(name)
    await wait_until(lambda: moved.log.is_running)
    assert moved.participation.conflict is None


async def test_running_copy_of_a_nodes_memory_gets_no_link_and_withdraws(cluster, copies):
    leader = await start_production(cluster, 2)
    original = cluster.stores["n1"]
    copy_directory(cluster, copies, "n1")
    copy = open_raft_store(copies.folder / "n1", replace(original.settings, port=free_port()))
    copies.stores["n1"] = copy
    await copy.log.start()
    await copy.start_raft(original.participation._credentials)
    await assert_stays_out(copy)
    await wait_until(lambda: count_duplicates(original))
    await write_everywhere(cluster, ["n0", "n1"], 1)
    assert not copy.log.is_running
    assert not read(copy, 1)
    assert leader.log.is_active


@pytest.mark.parametrize("name", ["n0", "n1"], ids=["leader", "standby"])
async def test_earlier_copy_of_a_sealed_node_stays_out_and_the_node_returns(cluster, copies, name):
    await start_production(cluster, 2)
    copy_directory(cluster, copies, name)
    await write_everywhere(cluster, ["n0", "n1"], 1)
    await cluster.stores[name].leave()
    await assert_stays_out(await copies.start(name))
    await cluster.stores[name].start_raft(cluster.credentials(name))
    await write_everywhere(cluster, ["n0", "n1"], 2)


async def test_node_with_an_earlier_directory_joins_only_once_its_address_leads_to_it(cluster, copies):
    """A DNS name or a virtual IP address follows a restored machine with a delay."""
    leader = await start_production(cluster, 2)
    copy_directory(cluster, copies, "n1")
    await write_everywhere(cluster, ["n0", "n1"], 1)
    durable_indexes = leader.log.core.configuration.durable_indexes
    await wait_until(lambda: durable_indexes.get("n1") == leader.log.last_index)
    await kill(cluster, "n1")
    restored = await copies.start("n1")
    await assert_stays_out(restored)

    durable_indexes.clear()  # as after a restart of the leader
    guard = restored.peer_connections.identity_guard
    queries, query = [], guard.query
    guard.query = lambda *arguments, **fields: queries.append(0) or query(*arguments, **fields)
    await wait_until(lambda: len(queries) > 2)
    assert not restored.log.is_running

    relay = Relay(restored.settings.port)
    relay.port = int(cluster.addresses["n1"].rpartition(":")[2])
    async with relay:
        await wait_until(lambda: restored.log.has_leader and read(restored, 1))
        assert restored.participation.conflict is None


async def test_copy_keeps_checking_after_an_unexpected_error(cluster, copies, monkeypatch):
    leader = await start_production(cluster, 2)
    copy_directory(cluster, copies, "n1")
    copy = await copies.start("n1")
    errors = fail_once(monkeypatch, copy.participation, "_query_identity")
    await wait_until(lambda: errors)
    count = count_duplicates(leader)
    await wait_until(lambda: count_duplicates(leader) > count + 1)


async def test_only_the_leaders_connection_makes_a_new_process_wait(cluster):
    """A connection between standbys is idle, so it stays open long after a power failure."""
    leader = await start_production(cluster, 3)
    await wait_until(lambda: "n1" in cluster.stores["n2"].log.core.configuration.connected)
    await cluster.stores["n1"].peer_connections._listener.close()
    successor = IdentityGuard("n1", dict, timeout_seconds=60)
    successor.apply_credentials(cluster.credentials("n1"))
    reports = [
        await successor.query(name, cluster.addresses[name], last_index=leader.log.last_index) for name in ("n0", "n2")
    ]
    assert [report.verdict for report in reports] == ["connected", "uncontested"]


async def test_moved_node_joins_although_its_journal_lost_its_tail(cluster):
    leader = await start_production(cluster, 2)
    await kill(cluster, "n1")
    watermark = FileWatermark(cluster.folder / "n1" / WATERMARK_FILE)
    watermark.save_end(LogEnd(leader.log.core.raft.term, leader.log.last_index + 1))
    watermark.close()
    leader.log.core.configuration.durable_indexes["n1"] = leader.log.last_index + 1
    cluster.addresses["n1"] = f"127.0.0.1:{free_port()}"
    await cluster.start("n1")
    await write_everywhere(cluster, ["n0", "n1"], 1)


async def test_node_at_a_new_address_waits_until_its_previous_process_disconnects(cluster, copies):
    await start_production(cluster, 2)
    original = cluster.stores["n1"]
    await original.peer_connections._listener.close()  # like a paused node, it is connected but responds to no query
    copy_directory(cluster, copies, "n1")
    successor = await copies.start("n1")
    await assert_stays_out(successor)
    await kill(cluster, "n1")
    await wait_until(lambda: successor.log.has_leader)
    assert successor.participation.conflict is None


async def test_original_replaces_a_copy_that_joined_while_it_was_down(cluster, copies):
    await start_production(cluster, 2)
    await kill(cluster, "n1")
    copy_directory(cluster, copies, "n1")
    copy = await copies.start("n1")
    await wait_until(lambda: copy.log.has_leader)
    await cluster.start("n1")
    await write_everywhere(cluster, ["n0", "n1"], 1)
    await wait_until(lambda: not copy.log.is_running)
    await assert_stays_out(copy)


async def test_original_whose_copy_became_the_member_says_why_and_returns_only_after_a_restart(cluster, copies):
    await start_production(cluster, 2)
    await kill(cluster, "n1")
    copy_directory(cluster, copies, "n1")
    copy = await copies.start("n1")
    await cluster.change_members(lambda members: members.with_learner("n1", copies.addresses["n1"]))
    await wait_until(lambda: copy.log.members.addresses["n1"] == copies.addresses["n1"])
    original = await cluster.start("n1")
    await wait_until(lambda: original.participation.conflict)
    assert not original.log.core.configuration.connected
    await kill(copies, "n1")
    leader = cluster.stores["n0"]
    rejections = count_duplicates(leader)
    await wait_until(lambda: count_duplicates(leader) > rejections + 2 or original.log.has_leader)
    await assert_stays_out(original)
    await kill(cluster, "n1")
    await cluster.start("n1")
    await write_everywhere(cluster, ["n0", "n1"], 1)


async def test_verdict_is_ignored_if_the_log_has_grown_during_the_query(cluster):
    await start_production(cluster, 2)
    standby = cluster.stores["n1"]

    async def query_identity():
        if not standby.log.has_leader:
            return Verdict.UNCONTESTED, False
        await write_everywhere(cluster, ["n0", "n1"], 1)
        await kill(cluster, "n0")
        await wait_until(lambda: not standby.log.has_leader)
        return Verdict.OUTDATED, False

    standby.participation._query_identity = query_identity
    await standby.participation._check()
    assert standby.log.is_running


async def test_member_that_joins_again_is_not_compared_with_its_former_log(cluster):
    leader = await start_production(cluster, 2)
    await kill(cluster, "n1")
    durable_indexes = leader.log.core.configuration.durable_indexes
    await wait_until(lambda: durable_indexes.get("n1"))
    await cluster.change_members(lambda members: members.without("n1"))
    await cluster.change_members(lambda members: members.with_learner("n1", cluster.addresses["n1"]))
    assert not durable_indexes.get("n1")


async def test_copy_with_peers_file_that_lists_a_production_node_is_rejected(cluster, copies):
    await start_production(cluster, 2)
    copy_directory(cluster, copies, "n0")
    entries = [
        {"id": "n0", "address": copies.addresses["n0"], "force": True},
        {"id": "n1", "address": cluster.addresses["n1"], "non_voter": True},
    ]
    (copies.folder / "n0" / "peers.json").write_text(json.dumps(entries))
    await copies.start("n0")
    await wait_until(lambda: count_duplicates(cluster.stores["n1"]))
    await write_everywhere(cluster, ["n0", "n1"], 1)
    assert not cluster.stores["n1"].log.core.configuration.fence.status.committed_generation


# `peers.json`


def read_raft_files(directory):
    names = ("peers.json", "rescue", "fenced", VOTE_FILE, WATERMARK_FILE)
    return {name: (directory / name).read_bytes() for name in names if (directory / name).exists()}


async def test_peers_file_beside_a_leader_changes_nothing_and_its_removal_lets_the_node_rejoin(cluster):
    await start_production(cluster, 2)
    await kill(cluster, "n1")
    await write_everywhere(cluster, ["n0"], 1)
    write_peers_files(cluster, "n1")
    directory = cluster.folder / "n1"
    save_fence(directory, 7)
    files = read_raft_files(directory)
    with capture_logs() as logs:
        stale = await cluster.start("n1")
    await assert_stays_out(stale, "quorum_not_lost")
    assert [entry["leader"] for entry in logs if entry["event"] == "quorum recovery not started"] == ["n0"]
    assert read_raft_files(directory) == files
    assert stale.log.core.raft.term < 1000

    (directory / "peers.json").unlink()
    await kill(cluster, "n0")
    await stale.leave()
    await stale.start_raft(cluster.credentials("n1"))  # the members from the file are still in memory
    await assert_stays_out(stale, "quorum_not_lost")
    await kill(cluster, "n1")
    save_fence(directory, 0)
    for name in ("n0", "n1"):
        await cluster.start(name)
    await write_everywhere(cluster, ["n0", "n1"], 2)


async def test_recovery_waits_longer_for_a_leader_than_for_a_connection(cluster, monkeypatch):
    leader = await start_production(cluster, 2)
    settings = cluster.stores["n1"].settings
    await kill(cluster, "n1")
    write_peers_files(cluster, "n1")
    stale = cluster.stores["n1"] = open_raft_store(cluster.folder / "n1", settings)
    stale.peer_connections.identity_guard.timeout_seconds = 0.01
    monkeypatch.setattr(leader_search, "RESPONSE_TIMEOUT_SECONDS", 60)
    leader.peer_connections._listener.admit = lambda *_: asyncio.sleep(0.05, result=True)
    await stale.start_raft(cluster.credentials("n1"))
    await assert_stays_out(stale, "quorum_not_lost")


async def test_recovery_waits_for_the_election_of_the_running_members(cluster, monkeypatch):
    monkeypatch.setattr(leader_search, "ELECTION_TIMEOUTS", 100)
    await cluster.start("n0")
    await kill(cluster, "n0")
    write_peers_files(cluster, "n0")
    member = await cluster.start("n1")
    guard = member.peer_connections.identity_guard
    views, get_view = [], guard._get_view
    guard._get_view = lambda: views.append(0) or get_view()
    starting = asyncio.ensure_future(cluster.start("n0"))
    await wait_until(lambda: len(views) > 2 or starting.done())
    await cluster.start("n2")
    await assert_stays_out(await starting, "quorum_not_lost")


async def test_recovery_starts_although_an_omitted_member_runs_without_a_leader(cluster, monkeypatch):
    monkeypatch.setattr(leader_search, "ELECTION_TIMEOUTS", 0)
    await start_production(cluster, 3)
    await kill(cluster, "n0", "n1")
    omitted = cluster.stores["n2"]
    await wait_until(lambda: not omitted.log.has_leader)
    write_peers_files(cluster, "n1")
    await cluster.start("n1")
    await write_everywhere(cluster, ["n1"], 1)


async def test_recovery_that_cannot_be_saved_fails_the_start(cluster):
    await cluster.start("n0")
    await kill(cluster, "n0")
    write_peers_files(cluster, "n0")
    (cluster.folder / "n0" / "peers.json.applied").mkdir()
    with pytest.raises(StorageError, match="cannot be applied"):
        await cluster.start("n0")


async def test_recovered_node_keeps_its_writes_when_a_leader_that_was_cut_off_returns(cluster):
    leader = await start_production(cluster, 2)
    await kill(cluster, "n1")
    await write_everywhere(cluster, ["n0"], 1)
    write_peers_files(cluster, "n1")
    address, cluster.addresses["n1"] = cluster.addresses["n1"], f"127.0.0.1:{free_port()}"
    await leader.peer_connections._listener.close()
    await cluster.start("n1")
    await write_everywhere(cluster, ["n1"], 2)
    await kill(cluster, "n1")

    cluster.addresses["n1"] = address
    recovered = await cluster.start("n1")
    await wait_until(lambda: leader.log.is_excluded or recovered.log.is_excluded)
    assert leader.log.is_excluded
    assert (leader.directory / "fenced").exists()
    await write_everywhere(cluster, ["n1"], 3)
    assert read(leader, 1)
    assert read(recovered, 2)
