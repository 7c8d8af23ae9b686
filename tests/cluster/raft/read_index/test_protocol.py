"""Which nodes are contacted to confirm a read index, and how often."""

import asyncio

import pytest
from sim.calm import calm, elected
from sim.world import SimNode, World
from support.harness.polling import wait_until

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
    world = calm()
    leader = elected(world)
    world.run_for(0.1)
    sent_rounds, results = record_rounds(leader, world), []
    leader.request_read_index(results.append)
    leader.pump()
    assert sorted(map(len, sent_rounds.values())) == [0, 1]
    leader.request_read_index(results.append)
    leader.pump()
    # The second read waits for the response, and uses the next round.
    assert sorted(map(len, sent_rounds.values())) == [0, 1]
    assert world.run_for(0.04, lambda: len(results) == 2)
    assert results == [leader.raft.commit_index] * 2


def test_read_is_confirmed_by_the_next_heartbeat_if_the_chosen_follower_is_silent() -> None:
    world = calm()
    leader = elected(world)
    world.run_for(0.1)
    sent_rounds, results = record_rounds(leader, world), []
    leader.request_read_index(results.append)
    leader.pump()
    (chosen,) = [name for name, rounds in sent_rounds.items() if rounds]
    world._cut = {(chosen, leader.name), (leader.name, chosen)}
    assert world.run_for(0.15, lambda: bool(results))
    assert results == [leader.raft.commit_index]


def test_read_with_five_voters_contacts_two_followers() -> None:
    world = calm(5)
    leader = elected(world)
    world.run_for(0.1)
    sent_rounds = record_rounds(leader, world)
    leader.request_read_index([].append)
    leader.pump()
    assert sorted(map(len, sent_rounds.values())) == [0, 0, 1, 1]


def test_idle_heartbeats_prevent_an_election_without_waking_any_node(monkeypatch) -> None:
    woken: list[str] = []
    wake = SimNode.wake

    def record(node: SimNode) -> None:
        woken.append(node.name)
        wake(node)

    monkeypatch.setattr(SimNode, "wake", record)
    world = calm()
    leader = elected(world)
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
async def test_read_does_not_join_a_read_index_request_in_flight(cluster) -> None:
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
    world = calm()
    leader = elected(world)
    world.run_for(0.1)
    replies: list[messages.Message] = []
    send = leader.network.send
    leader.network.send = lambda peer, message: replies.append(message) if peer == "n9" else send(peer, message)
    leader.receive("n9", messages.ReadRequest(leader.raft.term, 1))
    world.run_for(0.3)
    assert [reply.read_index for reply in replies if isinstance(reply, messages.ReadReply)] == [0]
