"""After a recovery with `peers.json`, the lost nodes neither disturb the survivors nor serve their old data."""

import asyncio
import shutil
from contextlib import suppress

import pytest
from cluster.raft.conftest import Cluster
from cluster.raft.disk.test_quorum_recovery import start_quorum_recovery, write_peers_files
from cluster.raft.test_store import fill, read, start_cluster
from sim.paused import PausedCluster
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.membership import Members
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.disk.quorum_recovery import (
    QuorumRecovery,
    load_fence,
    load_quorum_recovery,
    save_fence,
)
from strongroom_cluster.raft.elections import RECOVERY_TERM_STEP
from strongroom_cluster.raft.fence import NODE_OUTDATED, PEER_NOT_LISTED, PEER_OUTDATED, accepts_at_hint
from strongroom_storage.errors import CommitUnknown, NotActive

OLD = wire.GenerationStatus()
RECOVERING = wire.GenerationStatus(is_recovering=True)
RECOVERED = wire.GenerationStatus(1000, 1000)
FENCED = wire.GenerationStatus(0, 1000)


# The rules, in the simulator


def build_fence(status):
    """Return the fence of n0, whose only peer is n1."""
    fence = PausedCluster(1).leader.configuration.fence
    fence.expect_cluster(Members())
    generation = 1001 if status.is_recovering else status.logged_generation
    fence.update(
        Members({"n0": "h:0", "n1": "h:1"}, {}, generation),
        logged_generation=status.logged_generation,
        applied_generation=status.logged_generation,
        is_recovering=status.is_recovering,
    )
    if status == FENCED:
        fence.record_peer_status("n1", RECOVERED, is_dialed=True)
    assert fence.status == status
    return fence


@pytest.mark.parametrize(
    ("own_status", "peer", "peer_status", "is_dialed", "reason"),
    [
        (OLD, "n7", OLD, False, ""),
        (OLD, "n1", RECOVERING, False, ""),
        (OLD, "n1", FENCED, False, NODE_OUTDATED),
        (RECOVERING, "n1", OLD, False, ""),
        (RECOVERING, "n7", OLD, False, PEER_NOT_LISTED),
        (RECOVERING, "n7", RECOVERED, False, ""),
        (RECOVERED, "n1", OLD, False, PEER_OUTDATED),
        (RECOVERED, "n1", OLD, True, ""),
        (RECOVERED, "n1", RECOVERING, False, ""),
        (RECOVERED, "n7", OLD, False, PEER_OUTDATED),
        (RECOVERED, "n7", RECOVERED, False, ""),
        (FENCED, "n1", OLD, True, PEER_OUTDATED),
        (FENCED, "n1", RECOVERED, True, NODE_OUTDATED),
        (FENCED, "n1", RECOVERED, False, ""),
    ],
)
def test_connection_is_rejected_only_across_a_recovery(own_status, peer, peer_status, is_dialed, reason):
    assert build_fence(own_status).find_rejection_reason(peer, peer_status, is_dialed=is_dialed) == reason


@pytest.mark.parametrize(
    ("generation", "peer_status", "reason"),
    [
        pytest.param(1000, RECOVERED, "", id="new member"),
        pytest.param(1000, OLD, PEER_NOT_LISTED, id="lost node"),
        pytest.param(2000, RECOVERED, PEER_NOT_LISTED, id="node lost before a second recovery"),
    ],
)
def test_survivor_that_missed_the_commit_of_its_recovery_accepts_only_new_members(generation, peer_status, reason):
    fence = build_fence(RECOVERING)
    members = Members({"n0": "h:0", "n1": "h:1"}, {}, generation)
    fence.update(members, logged_generation=1000, applied_generation=0, is_recovering=True)
    assert fence.find_rejection_reason("n7", peer_status, is_dialed=False) == reason


def test_joining_node_is_fenced_until_it_has_the_generation_of_its_cluster():
    fence = build_fence(OLD)
    fence.expect_cluster(Members({"n1": "h:1"}, {"n0": "h:0"}, 1000))
    assert fence.is_fenced


@pytest.mark.parametrize(
    ("own_status", "peer_status", "is_accepted"),
    [
        (OLD, OLD, True),
        (OLD, RECOVERED, True),
        (RECOVERED, RECOVERED, True),
        (RECOVERED, OLD, False),
        (RECOVERED, FENCED, False),
        (RECOVERING, OLD, False),
        (OLD, RECOVERING, False),
    ],
)
def test_peer_at_an_address_hint_must_have_the_dialers_generation(own_status, peer_status, is_accepted):
    assert accepts_at_hint(own_status, peer_status) is is_accepted


@pytest.mark.parametrize(
    ("own_status", "peer", "peer_status"),
    [
        pytest.param(OLD, "n1", wire.GenerationStatus(1000, 0, True), id="uncommitted recovery"),
        pytest.param(OLD, "n1", FENCED, id="fenced peer"),
        pytest.param(OLD, "n7", RECOVERED, id="removed peer"),
        pytest.param(RECOVERING, "n1", RECOVERED, id="own peers file"),
        pytest.param(RECOVERED, "n1", wire.GenerationStatus(999, 999), id="earlier recovery"),
    ],
)
def test_node_is_fenced_only_by_a_member_that_committed_a_later_recovery(own_status, peer, peer_status):
    fence = build_fence(own_status)
    fence.record_peer_status(peer, peer_status, is_dialed=True)
    assert fence.status == own_status


@pytest.mark.parametrize("voters", [1, 3])
def test_fenced_leader_steps_down_and_neither_reads_nor_campaigns(voters):
    paused = PausedCluster(voters, learners=1)
    leader = paused.leader
    leader.on_peer_generation(paused.learners[0].name, RECOVERED, is_dialed=True)
    assert not leader.may_propose
    results = []
    leader.request_read_index(results.append)
    assert results == [None]
    paused.world.run_for(2)
    assert (leader.raft.is_leader, leader.raft.term) == (False, paused.term)


@pytest.mark.parametrize("has_peers_file", [False, True])
@pytest.mark.parametrize(("offset", "has_diverged"), [(-1, True), (0, True), (1, False)])
def test_listed_node_stops_only_if_it_applied_entries_that_the_recovery_lost(offset, has_diverged, has_peers_file):
    paused = PausedCluster(3)
    node = paused.followers[0]
    node.journal.evict_before(paused.index)
    if has_peers_file:
        node.configuration.quorum_recovery = QuorumRecovery(Members(node.configuration.members.voters, {}, 1000), 0)
        node.configuration.force_adopt_latest()
    term = paused.term + RECOVERY_TERM_STEP
    node.on_peer_generation(paused.leader.name, RECOVERED, is_dialed=False)
    node.receive(paused.leader.name, wire.AppendEntries(term, 0, paused.index + offset, term, (), 1))
    assert ("let it join again" in str(node.failure)) is has_diverged
    assert bool(paused.take_sent(wire.AppendResponse)) is not has_diverged


def test_survivor_skips_the_terms_of_lost_nodes_and_does_not_reveal_its_own():
    paused = PausedCluster(3)
    node = paused.world.nodes[paused.followers[0].name]
    paused.world.check_promises = bool  # the model knows no recovery
    node.crash(is_power_cut=False)
    node.start(quorum_recovery=QuorumRecovery(Members({node.name: "h:1"}, {}, 1000), 0))
    node.core.run_iteration()
    assert node.core.raft.term > RECOVERY_TERM_STEP
    paused.take_sent(object)
    node.core.receive(paused.leader.name, wire.PreVoteRequest(paused.term + 9, paused.index, paused.term))
    node.core.receive(paused.leader.name, wire.AppendEntries(paused.term + 9, 0, paused.index, paused.term, (), 1))
    assert node.core.raft.is_leader
    assert not paused.take_sent(object)


@pytest.mark.parametrize("content", [b"", b"-1", b"\xff", b"9" * 5000])
def test_corrupt_fence_file_still_fences(tmp_path, content):
    (tmp_path / "fenced").write_bytes(content)
    assert load_fence(tmp_path, Members(generation=7)) == 8


def test_recovery_of_a_fenced_node_gets_a_later_generation_despite_a_slow_clock(tmp_path):
    members = Members({"n0": "h:1"})
    save_fence(tmp_path, 1000)
    (tmp_path / "peers.json").write_text('[{"id": "n0", "address": "h:1"}]')
    start_quorum_recovery(tmp_path, "n0", members, 9, now=5.0)
    assert load_quorum_recovery(tmp_path, members).members.generation == 1001


# Stores with real connections


async def kill(cluster, *names):
    for name in names:
        await cluster.kill(name)


async def start(cluster, *names):
    return [await cluster.start(name) for name in names]


async def write_everywhere(cluster, names, number):
    """Write a record, and wait until the named nodes serve it."""
    while True:
        leader = await cluster.leader(names)
        with suppress(NotActive, CommitUnknown):  # a busy machine can cause an election
            await fill(leader, 1, start=number)
            break
    stores = [cluster.stores[name] for name in names]
    await wait_until(lambda: all(store.applied_index >= leader.applied_index for store in stores))
    assert all(read(store, number) and not store.log.is_excluded for store in stores)
    return leader


async def lose_quorum(cluster):
    for count, name in enumerate(cluster.addresses):  # all handshakes at once would time out on a busy machine
        connected = (await cluster.start(name)).log.core.configuration.connected
        await wait_until(lambda connected=connected, count=count: len(connected) == count)
    await write_everywhere(cluster, list(cluster.stores), 0)
    await kill(cluster, *cluster.stores)


async def recover(cluster, *survivors, **fields):
    write_peers_files(cluster, *survivors, **fields)
    await start(cluster, *survivors)
    return await write_everywhere(cluster, survivors, 1)


async def add_learner(cluster, name):
    await cluster.change_members(lambda members: members.with_learner(name, cluster.addresses[name]))


async def assert_fenced(stores):
    await wait_until(lambda: all(store.log.is_excluded and (store.directory / "fenced").exists() for store in stores))
    for store in stores:
        assert store.log.leader is None
        with pytest.raises(ProposalRejected):
            await store.log.read_index()
        assert read(store, 0)
        assert not read(store, 1)


@pytest.fixture
async def create_cluster(tmp_path):
    clusters = []

    def create(count):
        clusters.append(Cluster(tmp_path / str(len(clusters)), count))
        clusters[-1].ca = clusters[0].ca
        return clusters[-1]

    yield create
    await asyncio.gather(*(cluster.close() for cluster in clusters))


@pytest.mark.integration
@pytest.mark.parametrize(("count", "survivors"), [(3, ["n0"]), (3, ["n2"]), (5, ["n1", "n3"])])
async def test_lost_nodes_are_fenced_and_stay_fenced_after_restarts(create_cluster, count, survivors):
    cluster = create_cluster(count)
    lost = sorted(cluster.addresses.keys() - set(survivors))
    await lose_quorum(cluster)
    await recover(cluster, *survivors)
    await assert_fenced(await start(cluster, *lost))
    await write_everywhere(cluster, survivors, 2)
    await kill(cluster, *cluster.stores)
    await assert_fenced(await start(cluster, *lost))
    await start(cluster, *survivors)
    await write_everywhere(cluster, survivors, 3)


@pytest.mark.integration
async def test_survivor_without_a_leader_fences_a_running_old_cluster_after_a_power_cut(create_cluster):
    cluster = create_cluster(5)
    lost = ["n2", "n3", "n4"]
    await lose_quorum(cluster)
    await recover(cluster, "n0", "n1")
    await kill(cluster, "n0", "n1")
    (cluster.folder / "n0" / "state").unlink()  # the live store is rebuilt from the journal
    lost_stores = await start(cluster, *lost)
    await write_everywhere(cluster, lost, 9)
    await start(cluster, "n0")
    await assert_fenced(lost_stores)
    await start(cluster, "n1")
    assert not read(await write_everywhere(cluster, ["n0", "n1"], 2), 9)


@pytest.mark.integration
async def test_lost_node_is_fenced_although_a_new_member_has_its_id(create_cluster):
    old, new = create_cluster(3), create_cluster(3)
    await lose_quorum(old)
    survivor = await recover(old, "n0")
    await old.change_members(lambda members: members.with_learner("n1", new.addresses["n1"]))
    await assert_fenced(await start(old, "n1", "n2"))
    replacement = await new.start("n1", joins=survivor.log.members)
    await wait_until(lambda: replacement.applied_index == survivor.applied_index)
    assert read(replacement, 1)
    await assert_fenced([old.stores["n1"]])


@pytest.mark.integration
async def test_address_hint_fences_a_lost_node_that_dials_and_never_admits_it(create_cluster):
    cluster = create_cluster(2)
    await lose_quorum(cluster)
    cluster.addresses["n0"] = f"127.0.0.1:{free_port()}"
    survivor = await recover(cluster, "n0")
    await cluster.change_members(lambda members: members.with_learner("n1", f"127.0.0.1:{free_port()}"))
    lost = await cluster.start("n1")
    survivor.set_address_hints({"n1": cluster.addresses["n1"]})
    await wait_until(lambda: survivor.peer_connections.rejection_log.count or lost.log.leader)
    assert lost.log.core.configuration.fence.status == OLD
    lost.set_address_hints({"n0": cluster.addresses["n0"]})
    await assert_fenced([lost])


@pytest.mark.integration
async def test_new_node_with_a_lost_nodes_id_and_address_rejects_the_old_leader(create_cluster):
    cluster = create_cluster(5)
    lost = ["n2", "n3", "n4"]
    await lose_quorum(cluster)
    survivor = await recover(cluster, "n0")
    await add_learner(cluster, "n1")
    await kill(cluster, "n0")
    await start(cluster, *lost)
    await write_everywhere(cluster, lost, 9)
    shutil.rmtree(cluster.folder / "n1")
    replacement = await cluster.start("n1", joins=survivor.log.members)
    await wait_until(lambda: replacement.peer_connections.rejection_log.count >= len(lost))
    assert replacement.log.last_index == 0
    await start(cluster, "n0")
    await write_everywhere(cluster, ["n0", "n1"], 2)
    assert not read(replacement, 9)


@pytest.mark.integration
async def test_listed_node_catches_up_without_the_peers_file_and_may_get_it_later(create_cluster):
    cluster = create_cluster(4)
    survivors = ["n0", "n1", "n2"]
    await lose_quorum(cluster)
    write_peers_files(cluster, *survivors)
    directory = cluster.folder / "n2"
    (directory / "peers.json").rename(directory / "later")
    await start(cluster, "n0", "n1")
    await write_everywhere(cluster, ["n0", "n1"], 1)
    await start(cluster, "n2")
    await write_everywhere(cluster, survivors, 2)
    assert not (directory / "fenced").exists()
    await kill(cluster, "n2")
    (directory / "later").rename(directory / "peers.json")
    await start(cluster, "n2")
    await write_everywhere(cluster, survivors, 3)
    await add_learner(cluster, "n3")
    await write_everywhere(cluster, survivors, 4)
    assert "n3" in cluster.stores["n2"].log.members


@pytest.mark.integration
async def test_peers_file_on_fenced_nodes_undoes_a_mistaken_recovery_without_loss(cluster):
    await start_cluster(cluster)
    await write_everywhere(cluster, list(cluster.stores), 0)
    await kill(cluster, "n0")
    await write_everywhere(cluster, ["n1", "n2"], 9)
    await recover(cluster, "n0", force=True)
    await assert_fenced([cluster.stores["n1"], cluster.stores["n2"]])
    write_peers_files(cluster, "n1", "n2", force=True)  # n0 is still serving
    for name in ("n1", "n2"):
        await kill(cluster, name)
        await start(cluster, name)
    assert read(await write_everywhere(cluster, ["n1", "n2"], 2), 9)
    assert not list(cluster.folder.glob("*/fenced"))


@pytest.mark.integration
async def test_recovered_copy_at_other_addresses_does_not_fence_the_original(create_cluster):
    original, copy = create_cluster(3), create_cluster(3)
    await lose_quorum(original)
    shutil.copytree(original.folder / "n0", copy.folder / "n0")
    await start_cluster(original)
    leader = await recover(copy, "n0")
    await add_learner(copy, "n1")
    await copy.start("n1", joins=leader.log.members)
    await write_everywhere(copy, ["n0", "n1"], 2)
    assert not read(await write_everywhere(original, list(original.stores), 3), 2)


@pytest.mark.integration
async def test_sole_voter_rejects_a_node_that_was_removed_while_down(create_cluster):
    cluster = create_cluster(1)
    voter = await start_cluster(cluster)
    await cluster.start("n1", bootstrap=False)
    await add_learner(cluster, "n1")
    await write_everywhere(cluster, ["n0", "n1"], 0)
    await kill(cluster, "n1")
    await cluster.change_members(lambda members: members.without("n1"))
    voter.log.core.configuration.disconnect_removed_peers(float("inf"))
    removed = await cluster.start("n1")
    await wait_until(lambda: removed.log.is_excluded)
    assert not voter.log.core.configuration.connected
