"""Raft log events: a failover is logged completely, in order and once, and the manual lists every event."""

import re
from pathlib import Path
from typing import Any

import pytest
import structlog
from sim.fault_free import build_fault_free_world
from sim.world import World
from structlog.testing import capture_logs

from strongroom_cluster.raft.events import EVENTS, RaftEvent, RaftEventLogger

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "raft-events.md"


def start_cluster() -> World:
    world = build_fault_free_world()
    structlog.reset_defaults()  # the simulator disables logging
    with capture_logs():
        assert world.run_for(5, lambda: any(node.core.raft.is_established_leader for node in world.nodes.values()))
        world.run_for(0.5)
    return world


def find_leader_name(world: World) -> str:
    leaders = [
        node.core for node in world.nodes.values() if node.core is not None and node.core.raft.is_established_leader
    ]
    return max(leaders, key=lambda core: core.raft.term).name


def list_events(logs: list[Any], node: str) -> list[str]:
    return [entry["event"] for entry in logs if entry["node"] == node]


def test_documentation_lists_exactly_the_raft_log_events() -> None:
    rows = re.findall(r"^\| `([a-z, -]+)` \| (.*?) \| (.*?) \|$", PAGE.read_text(), re.MULTILINE)
    assert [name for name, *_ in rows] == [event.value for event in EVENTS]
    assert list(EVENTS) == list(RaftEvent)
    for (_, meaning, level), description in zip(rows, EVENTS.values(), strict=True):
        assert (meaning, level) == (description.description, description.level)


def test_event_names_are_lower_case_without_a_period() -> None:
    assert all(event.value == event.value.lower() and event.value[-1] != "." for event in RaftEvent)


def test_leader_crash_logs_every_step_of_the_election() -> None:
    world = start_cluster()
    old_leader = find_leader_name(world)
    with capture_logs() as logs:
        world.nodes[old_leader].crash(is_power_cut=False)
        world.run_for(2)
    new_leader = find_leader_name(world)
    follower = next(name for name in world.nodes if name not in {old_leader, new_leader})
    events = list_events(logs, new_leader)
    assert events == [
        "peer disconnected",
        "no contact with a leader",
        "pre-vote requested",
        "election started",
        "elected leader",
    ]
    assert [
        event for event in list_events(logs, follower) if event.startswith(("pre-vote g", "vote", "following leader"))
    ] == [
        "pre-vote granted",
        "vote granted",
        "following leader",
    ]
    by_event = {entry["event"]: entry for entry in logs if entry["node"] == new_leader}
    assert 0 < by_event["no contact with a leader"]["seconds"] <= 0.3  # shorter, because the connection closed
    assert by_event["pre-vote requested"]["peers"] == ",".join(sorted({old_leader, follower}))
    assert (
        by_event["elected leader"]["term"]
        == by_event["election started"]["term"]
        == by_event["pre-vote requested"]["term"]
    )
    assert 50 <= by_event["elected leader"]["milliseconds"] <= 2000
    assert by_event["elected leader"]["votes"] == ",".join(sorted({new_leader, follower}))
    assert {entry["log_level"] for entry in logs} == {"info"}


def test_leadership_transfer_logs_every_step() -> None:
    world = start_cluster()
    old_leader = find_leader_name(world)
    new_leader = next(name for name in world.nodes if name != old_leader)
    with capture_logs() as logs:
        world.nodes[old_leader].core.start_leadership_transfer(new_leader)
        world.run_for(1)
    # The other follower's vote may be enough, so this node's own vote is optional.
    events = [event for event in list_events(logs, old_leader) if event != "vote granted"]
    assert events == ["leadership transfer started", "stepped down", "following leader"]
    assert list_events(logs, new_leader) == ["election started", "elected leader"]
    assert [entry["reason"] for entry in logs if entry["event"] == "stepped down"] == ["leadership transferred"]


def test_step_down_is_logged_with_its_reason() -> None:
    world = start_cluster()
    old_leader = find_leader_name(world)
    others = [name for name in world.nodes if name != old_leader]
    with capture_logs() as logs:
        world._cut = {(old_leader, other) for other in others} | {(other, old_leader) for other in others}
        world.run_for(2)
    assert [entry["reason"] for entry in logs if entry["event"] == "stepped down"] == ["lost contact with a quorum"]
    with capture_logs() as logs:
        world._cut.clear()
        new_leader = find_leader_name(world)
        world.nodes[new_leader].core.abandon_proposal(99)
        world.run_for(2)
        world.nodes[find_leader_name(world)].core.stop_participating()
    reasons = [entry["reason"] for entry in logs if entry["event"] == "stepped down"]
    assert reasons == ["entry 99 was not committed in time", "withdrawing from the cluster"]


@pytest.mark.integration
def test_events_are_rate_limited_without_a_quorum() -> None:
    world = start_cluster()
    old_leader, *rest = sorted(world.nodes, key=lambda name: name != find_leader_name(world))
    with capture_logs() as logs:
        for name in rest:
            world.nodes[name].crash(is_power_cut=False)
        world.run_for(100)
    events = list_events(logs, old_leader)
    assert len(events) < 30
    assert events.count("no contact with a leader") == events.count("pre-vote requested") == 10
    last_pre_vote = [entry for entry in logs if entry["event"] == "pre-vote requested"][-1]
    assert last_pre_vote["suppressed"] > 5
    with capture_logs() as logs:
        for name in rest:
            world.nodes[name].start()
        world.run_for(3)
        world.nodes[find_leader_name(world)].crash(is_power_cut=False)
        world.run_for(3)
    # the next failover is logged in full
    assert [entry["event"] for entry in logs].count("no contact with a leader") >= 1


def test_events_of_a_flapping_connection_are_rate_limited() -> None:
    now = [0.0]
    events = RaftEventLogger("n0", lambda: now[0])
    with capture_logs() as logs:
        for _ in range(600):
            events.log(RaftEvent.CONNECTED, peer="n1")
            events.log(RaftEvent.DISCONNECTED, peer="n1")
            now[0] += 0.1
        events.log(RaftEvent.CONNECTED, peer="n2")
    assert len(logs) == 25
    assert logs[-1] == {"event": "peer connected", "node": "n0", "peer": "n2", "log_level": "info"}
    assert logs[2]["suppressed"] in {49, 50}


def test_membership_changes_and_log_conflicts_are_logged() -> None:
    world = start_cluster()
    old_leader = find_leader_name(world)
    others = [name for name in world.nodes if name != old_leader]
    with capture_logs() as logs:
        core = world.nodes[old_leader].core
        core.change_members(core.configuration.members.with_learner("n9", "h:1"), lambda _index: None)
        world.run_for(0.3)
    changed = [entry for entry in logs if entry["event"] == "members changed"]
    assert {entry["node"] for entry in changed} == set(world.nodes)
    assert {(entry["voters"], entry["learners"]) for entry in changed} == {("n0,n1,n2", "n9")}
    with capture_logs() as logs:
        world._cut = {(old_leader, other) for other in others} | {(other, old_leader) for other in others}
        for _ in range(3):
            world.nodes[old_leader].core.propose(b"\x92\xa1r\x01", lambda _index: None)
        world.run_for(2)
        world._cut.clear()
        world.run_for(2)
    (conflict,) = [entry for entry in logs if entry["event"] == "log conflict truncated"]
    assert conflict["node"] == old_leader
    assert conflict["last"] - conflict["first"] == 2
