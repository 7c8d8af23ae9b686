"""Who is asked before a node reads, and how often."""

import asyncio

import pytest
from sim.calm import calm, elected
from sim.world import SimNode, World

from strongroom_cluster.raft import messages


def rounds_of(core, world: World) -> dict[str, list[int]]:
    """From here on, the rounds that each follower is sent while the test runs."""
    seen: dict[str, list[int]] = {name: [] for name in world.nodes if name != core.name}
    send = core.network.send

    def noting(peer: str, message: messages.Message) -> None:
        if isinstance(message, messages.AppendEntries):
            seen[peer].append(message.round)
        send(peer, message)

    core.network.send = noting
    return seen


def test_a_read_asks_as_few_followers_as_decide_with_the_leader_and_one_proof_at_a_time() -> None:
    world = calm()
    first = elected(world)
    world.run_for(0.1)
    seen, answers = rounds_of(first, world), []
    first.request_read_index(answers.append)
    first.pump()
    assert sorted(map(len, seen.values())) == [0, 1]
    first.request_read_index(answers.append)
    first.pump()
    assert sorted(map(len, seen.values())) == [0, 1]  # it waits for the answer, and shares the next proof
    assert world.run_for(0.04, lambda: len(answers) == 2)
    assert answers == [first.raft.commit_index] * 2


def test_a_read_whose_witness_is_silent_is_proved_by_the_next_heartbeat() -> None:
    world = calm()
    first = elected(world)
    world.run_for(0.1)
    seen, answers = rounds_of(first, world), []
    first.request_read_index(answers.append)
    first.pump()
    (witness,) = [name for name, rounds in seen.items() if rounds]
    world._cut = {(witness, first.name), (first.name, witness)}
    assert world.run_for(0.15, lambda: bool(answers))
    assert answers == [first.raft.commit_index]


def test_five_voters_need_two_witnesses() -> None:
    world = calm(5)
    first = elected(world)
    world.run_for(0.1)
    seen = rounds_of(first, world)
    first.request_read_index([].append)
    first.pump()
    assert sorted(map(len, seen.values())) == [0, 0, 1, 1]


def test_a_heartbeat_that_says_nothing_new_puts_off_an_election_and_is_answered(monkeypatch) -> None:
    woken: list[str] = []
    wake = SimNode.wake

    def noting(node: SimNode) -> None:
        woken.append(node.name)
        wake(node)

    monkeypatch.setattr(SimNode, "wake", noting)
    world = calm()
    first = elected(world)
    world.run_for(0.3)
    seen = rounds_of(first, world)
    assert set(woken) == set(world.nodes)
    woken.clear()
    world.run_for(3)
    assert leader_is(world, first)
    assert all(len(rounds) > 20 for rounds in seen.values())
    assert not woken


def leader_is(world: World, core) -> bool:
    return core.raft.is_leader and core.raft.term == max(node.core.raft.term for node in world.nodes.values())


@pytest.mark.integration
async def test_who_asks_after_the_question_has_left_waits_for_the_next(cluster, until) -> None:
    """What is acknowledged between both must not be missed."""
    for name in list(cluster.addresses):
        await cluster.start(name)
    leader = await cluster.leader()
    standby = next(store for store in cluster.stores.values() if store is not leader)
    questions = []
    send = standby.log.core.network.send
    standby.log.core.network.send = lambda peer, message: (questions.append(message), send(peer, message))
    early = asyncio.ensure_future(standby.log.read_index())
    await until(lambda: any(isinstance(message, messages.ReadRequest) for message in questions))
    late = asyncio.ensure_future(standby.log.read_index())
    await asyncio.gather(early, late)
    assert sum(isinstance(message, messages.ReadRequest) for message in questions) == 2
