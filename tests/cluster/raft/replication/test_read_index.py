"""Which nodes are contacted to confirm a read index, and how often."""

import asyncio

import pytest
from sim.fault_free import build_fault_free_world, wait_for_leader
from sim.paused import COMMAND, PausedCluster, sync
from sim.world import SimNode, World
from support.harness.polling import wait_until

from strongroom_cluster.network.pipelining import InFlightLimit
from strongroom_cluster.raft import messages


def record_rounds(core, world: World) -> dict[str, list[int]]:
    """Start recording the round numbers sent to each follower."""
    sent_rounds: dict[str, list[int]] = {name: [] for name in world.nodes if name != core.name}
    send = core.network.send

    def record(peer: str, message: messages.Message) -> None:
        if isinstance(message, messages.AppendEntries):
            sent_rounds[peer].append(message.round)
        send(peer, message)

    core.network.send = record
    return sent_rounds


def test_read_contacts_a_minimal_quorum_with_one_round_in_flight() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    world.run_for(0.1)
    sent_rounds, results = record_rounds(leader, world), []
    leader.request_read_index(results.append)
    leader.run_iteration()
    assert sorted(map(len, sent_rounds.values())) == [0, 1]
    leader.request_read_index(results.append)
    leader.run_iteration()
    # The second read waits for the response, and uses the next round.
    assert sorted(map(len, sent_rounds.values())) == [0, 1]
    assert world.run_for(0.04, lambda: len(results) == 2)
    assert results == [leader.raft.commit_index] * 2


def test_read_is_confirmed_by_the_next_heartbeat_if_the_chosen_follower_is_unresponsive() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    world.run_for(0.1)
    sent_rounds, results = record_rounds(leader, world), []
    leader.request_read_index(results.append)
    leader.run_iteration()
    (chosen,) = [name for name, rounds in sent_rounds.items() if rounds]
    world._cut = {(chosen, leader.name), (leader.name, chosen)}
    assert world.run_for(0.15, lambda: bool(results))
    assert results == [leader.raft.commit_index]


def test_read_with_five_voters_contacts_two_followers() -> None:
    world = build_fault_free_world(5)
    leader = wait_for_leader(world)
    world.run_for(0.1)
    sent_rounds = record_rounds(leader, world)
    leader.request_read_index([].append)
    leader.run_iteration()
    assert sorted(map(len, sent_rounds.values())) == [0, 0, 1, 1]


def test_idle_heartbeats_prevent_an_election_without_scheduling_an_extra_raft_step(monkeypatch) -> None:
    woken: list[str] = []
    wake = SimNode.wake

    def record(node: SimNode) -> None:
        woken.append(node.name)
        wake(node)

    monkeypatch.setattr(SimNode, "wake", record)
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    world.run_for(0.3)
    sent_rounds = record_rounds(leader, world)
    assert set(woken) == set(world.nodes)
    woken.clear()
    world.run_for(3)
    assert is_current_leader(world, leader)
    assert all(len(rounds) > 20 for rounds in sent_rounds.values())
    assert not woken


def is_current_leader(world: World, core) -> bool:
    return core.raft.is_leader and core.raft.term == max(node.core.raft.term for node in world.nodes.values())


@pytest.mark.integration
async def test_read_does_not_reuse_a_read_index_request_that_was_already_sent(cluster) -> None:
    """The later read must see writes that were acknowledged after the first request was sent."""
    for name in list(cluster.addresses):
        await cluster.start(name)
    leader = await cluster.leader()
    standby = next(store for store in cluster.stores.values() if store is not leader)
    sent_messages = []
    send = standby.log.core.network.send
    standby.log.core.network.send = lambda peer, message: (sent_messages.append(message), send(peer, message))
    early = asyncio.ensure_future(standby.log.read_index())
    await wait_until(lambda: any(isinstance(message, messages.ReadRequest) for message in sent_messages))
    late = asyncio.ensure_future(standby.log.read_index())
    await asyncio.gather(early, late)
    assert sum(isinstance(message, messages.ReadRequest) for message in sent_messages) == 2


def test_node_that_is_not_a_member_gets_no_read_index() -> None:
    world = build_fault_free_world()
    leader = wait_for_leader(world)
    world.run_for(0.1)
    replies: list[messages.Message] = []
    send = leader.network.send
    leader.network.send = lambda peer, message: replies.append(message) if peer == "n9" else send(peer, message)
    leader.receive("n9", messages.ReadRequest(leader.raft.term, 1))
    world.run_for(0.3)
    assert [reply.read_index for reply in replies if isinstance(reply, messages.ReadReply)] == [0]


@pytest.mark.parametrize(("voters", "needed"), [(2, 1), (3, 1), (4, 2), (5, 2)])
def test_read_needs_a_majority_of_voters_to_acknowledge_its_own_round_and_term(voters, needed) -> None:
    paused = PausedCluster(voters, learners=1)
    results = []
    paused.leader.request_read_index(results.append)
    number = paused.start_round(paused.leader)
    paused.acknowledge(paused.learners[0], paused.index, number)
    for follower in paused.followers:
        paused.acknowledge(follower, paused.index, number - 1)
        paused.acknowledge(follower, paused.index, number, term=paused.term - 1)
    for follower in paused.followers[:needed]:
        assert not results
        paused.acknowledge(follower, paused.index, number)
    assert results == [paused.index]


@pytest.mark.parametrize(
    ("voters", "is_learner", "is_immediate"), [(3, False, True), (3, True, False), (4, False, False)]
)
def test_read_request_skips_the_heartbeat_round_only_if_its_sender_and_the_leader_are_a_quorum(
    voters, is_learner, is_immediate
):
    paused = PausedCluster(voters, learners=1)
    sender = paused.learners[0] if is_learner else paused.followers[0]
    paused.leader.receive(sender.name, messages.ReadRequest(paused.term, 7))
    assert paused.take_sent(messages.ReadReply) == [messages.ReadReply(paused.term, 7, paused.index)] * is_immediate


def test_read_request_of_another_term_or_to_a_follower_gets_no_index() -> None:
    paused = PausedCluster()
    sender, follower = paused.followers
    for core, term in ((paused.leader, paused.term - 1), (paused.leader, paused.term + 1), (follower, paused.term)):
        core.receive(sender.name, messages.ReadRequest(term, 7))
        assert paused.take_sent(messages.ReadReply) == [messages.ReadReply(paused.term, 7, 0)]


def test_new_leader_serves_no_read_before_its_first_entry_is_applied() -> None:
    paused = PausedCluster()
    successor, voter = paused.followers
    term, results = paused.term + 1, []
    successor.receive(paused.leader.name, messages.TimeoutNow(paused.term))
    successor.run_iteration()
    successor.receive(voter.name, messages.Vote(term))
    assert successor.raft.is_leader
    assert not successor.may_propose
    successor.request_read_index(results.append)
    number = paused.start_round(successor)
    successor.receive(voter.name, messages.AppendResponse(term, paused.index + 1, True, number))
    successor.receive(voter.name, messages.ReadRequest(term, 7))
    successor.run_iteration()
    assert not results
    assert not paused.take_sent(messages.ReadReply)


def test_read_index_is_the_commit_index_and_not_the_end_of_the_log() -> None:
    paused = PausedCluster()
    paused.leader.propose(COMMAND, lambda _index: None)
    sync(paused.leader)
    paused.leader.receive(paused.followers[0].name, messages.ReadRequest(paused.term, 7))
    assert paused.take_sent(messages.ReadReply) == [messages.ReadReply(paused.term, 7, paused.index)]


def test_read_reply_commits_only_entries_that_were_verified_in_the_current_term() -> None:
    paused = PausedCluster()
    follower, other = paused.followers
    term, index = paused.term, paused.index
    paused.send_entries(follower, 2)
    for reply_term, step, committed in ((term, 3, 0), (term + 1, 1, 0), (term - 1, 1, 0), (term, 1, 1)):
        follower.receive(paused.leader.name, messages.ReadReply(reply_term, 7, index + step))
        assert follower.raft.commit_index == index + committed
    follower.receive(other.name, messages.AppendResponse(term + 1, 0, False, 1))
    for reply_term in (term, term + 1):
        follower.receive(other.name, messages.ReadReply(reply_term, 7, index + 2))
        assert follower.raft.commit_index == index + 1


def test_follower_read_waits_until_its_index_is_applied_and_not_only_committed() -> None:
    paused = PausedCluster()
    follower, results = paused.followers[0], []
    paused.send_entries(follower, 1)
    follower.request_read_index(results.append)
    follower.send_read_requests()
    (request,) = paused.take_sent(messages.ReadRequest)
    follower.receive(paused.leader.name, messages.ReadReply(paused.term, request.number, paused.index + 1))
    follower.run_iteration()
    assert not results
    sync(follower)
    follower.run_iteration()
    assert results == [paused.index + 1]


def test_pipelined_rounds_are_bounded_and_confirm_only_the_reads_before_them() -> None:
    paused = PausedCluster()
    paused.leader.leader_replication.meter.limit = InFlightLimit(3, 1.0)
    results = []
    for _ in range(5):
        paused.leader.request_read_index(results.append)
        paused.leader.send_read_requests()
    rounds = sorted({message.round for message in paused.take_sent(messages.AppendEntries)})
    assert len(rounds) == 3
    paused.acknowledge(paused.followers[0], paused.index, rounds[1])
    assert results == [paused.index] * 2


def test_pipelined_read_requests_are_bounded_and_a_reply_covers_only_the_reads_before_its_request() -> None:
    paused = PausedCluster()
    follower = paused.followers[0]
    follower._follower_reads.meter.limit = InFlightLimit(3, 1.0)
    results = []
    for _ in range(5):
        follower.request_read_index(results.append)
        follower.send_read_requests()
    requests = paused.take_sent(messages.ReadRequest)
    assert len(requests) == 3
    follower.receive(paused.leader.name, messages.ReadReply(paused.term, requests[1].number, paused.index))
    assert results == [paused.index] * 2


@pytest.mark.parametrize("is_timed", [True, False])
def test_only_a_timed_round_with_entries_is_acknowledged_before_the_follower_syncs(is_timed) -> None:
    """Otherwise a slow disk would be measured as a long round trip."""
    paused = PausedCluster(2)
    paused.leader.leader_replication.meter.next_sample_at = 0.0 if is_timed else float("inf")
    paused.leader.propose(COMMAND, lambda _index: None)
    paused.leader.run_iteration()
    for message in paused.take_sent(messages.AppendEntries):
        paused.followers[0].receive(paused.leader.name, message)
    assert [ack.next_index for ack in paused.take_sent(messages.AppendResponse)] == [paused.index + 1] * is_timed
