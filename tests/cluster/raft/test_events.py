"""The log tells a failover whole, in order, once; and the manual lists all that it can say."""

import re
from pathlib import Path
from typing import Any

import pytest
import structlog
from sim.calm import calm
from sim.world import World
from structlog.testing import capture_logs

from strongroom_cluster.raft.events import EVENTS, RaftEvent, RaftEventLogger

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "log-events.md"


def settled() -> World:
    world = calm()
    structlog.reset_defaults()  # a world says nothing
    with capture_logs():
        assert world.run_for(5, lambda: any(node.core.raft.is_established_leader for node in world.nodes.values()))
        world.run_for(0.5)
    return world


def leader(world: World) -> str:
    settled = [
        node.core for node in world.nodes.values() if node.core is not None and node.core.raft.is_established_leader
    ]
    return max(settled, key=lambda core: core.raft.term).name


def of(logs: list[Any], node: str) -> list[str]:
    return [entry["event"] for entry in logs if entry["node"] == node]


def test_every_event_is_in_the_manual_and_no_other() -> None:
    section = PAGE.read_text().split("## Raft")[1].split("\n## ")[0]
    rows = re.findall(r"^\| `([a-z, -]+)` \| (.*?) \| (.*?) \|$", section, re.MULTILINE)
    assert [name for name, *_ in rows] == [event.value for event in EVENTS]
    assert list(EVENTS) == list(RaftEvent)
    for (_, meaning, level), told in zip(rows, EVENTS.values(), strict=True):
        assert (meaning, level) == (told.meaning, told.level)


def test_words_are_fixed_and_lower_case() -> None:
    assert all(event.value == event.value.lower() and event.value[-1] != "." for event in RaftEvent)


def test_a_leader_that_dies_is_a_story() -> None:
    world = settled()
    first = leader(world)
    with capture_logs() as logs:
        world.nodes[first].crash(is_power_cut=False)
        world.run_for(2)
    second = leader(world)
    third = next(name for name in world.nodes if name not in {first, second})
    told = of(logs, second)
    assert told == [
        "peer disconnected",
        "no contact with a leader",
        "pre-vote requested",
        "election started",
        "elected leader",
    ]
    assert [event for event in of(logs, third) if event.startswith(("pre-vote g", "vote", "following leader"))] == [
        "pre-vote granted",
        "vote granted",
        "following leader",
    ]
    by_event = {entry["event"]: entry for entry in logs if entry["node"] == second}
    assert 0 < by_event["no contact with a leader"]["seconds"] <= 0.3  # its connection ended
    assert by_event["pre-vote requested"]["peers"] == ",".join(sorted({first, third}))
    assert (
        by_event["elected leader"]["term"]
        == by_event["election started"]["term"]
        == by_event["pre-vote requested"]["term"]
    )
    assert 50 <= by_event["elected leader"]["milliseconds"] <= 2000
    assert by_event["elected leader"]["votes"] == ",".join(sorted({second, third}))
    assert {entry["log_level"] for entry in logs} == {"info"}


def test_a_handover_is_a_story() -> None:
    world = settled()
    first = leader(world)
    second = next(name for name in world.nodes if name != first)
    with capture_logs() as logs:
        world.nodes[first].core.start_leadership_transfer(second)
        world.run_for(1)
    told = [event for event in of(logs, first) if event != "vote granted"]  # the other one's may be enough
    assert told == ["leadership transfer started", "stepped down", "following leader"]
    assert of(logs, second) == ["election started", "elected leader"]
    assert [entry["reason"] for entry in logs if entry["event"] == "stepped down"] == ["leadership transferred"]


def test_why_a_leader_stepped_down() -> None:
    world = settled()
    first = leader(world)
    others = [name for name in world.nodes if name != first]
    with capture_logs() as logs:
        world._cut = {(first, other) for other in others} | {(other, first) for other in others}
        world.run_for(2)
    assert [entry["reason"] for entry in logs if entry["event"] == "stepped down"] == ["no majority responds"]
    with capture_logs() as logs:
        world._cut.clear()
        second = leader(world)
        world.nodes[second].core.abandon_proposal(99)
        world.run_for(2)
        world.nodes[leader(world)].core.withdraw()
    reasons = [entry["reason"] for entry in logs if entry["event"] == "stepped down"]
    assert reasons == ["entry 99 was not decided in time", "takes no part any more"]


@pytest.mark.integration
def test_no_flood_without_a_majority() -> None:
    world = settled()
    first, *rest = sorted(world.nodes, key=lambda name: name != leader(world))
    with capture_logs() as logs:
        for name in rest:
            world.nodes[name].crash(is_power_cut=False)
        world.run_for(100)
    told = of(logs, first)
    assert len(told) < 30
    assert told.count("no contact with a leader") == told.count("pre-vote requested") == 10
    again = [entry for entry in logs if entry["event"] == "pre-vote requested"][-1]
    assert again["suppressed"] > 5
    with capture_logs() as logs:
        for name in rest:
            world.nodes[name].start()
        world.run_for(3)
        world.nodes[leader(world)].crash(is_power_cut=False)
        world.run_for(3)
    assert [entry["event"] for entry in logs].count("no contact with a leader") >= 1  # the next failover is told whole


def test_a_connection_that_comes_and_goes_is_no_flood() -> None:
    moment = [0.0]
    events = RaftEventLogger("n0", lambda: moment[0])
    with capture_logs() as logs:
        for _ in range(600):
            events.log(RaftEvent.CONNECTED, peer="n1")
            events.log(RaftEvent.DISCONNECTED, peer="n1")
            moment[0] += 0.1
        events.log(RaftEvent.CONNECTED, peer="n2")
    assert len(logs) == 25
    assert logs[-1] == {"event": "peer connected", "node": "n0", "peer": "n2", "log_level": "info"}
    assert logs[2]["suppressed"] in {49, 50}


def test_members_and_conflicts_are_told() -> None:
    world = settled()
    first = leader(world)
    others = [name for name in world.nodes if name != first]
    with capture_logs() as logs:
        core = world.nodes[first].core
        core.change_members(core.configuration.members.with_learner("n9", "h:1"), lambda _index: None)
        world.run_for(0.3)
    changed = [entry for entry in logs if entry["event"] == "members changed"]
    assert {entry["node"] for entry in changed} == set(world.nodes)
    assert {(entry["voters"], entry["learners"]) for entry in changed} == {("n0,n1,n2", "n9")}
    with capture_logs() as logs:
        world._cut = {(first, other) for other in others} | {(other, first) for other in others}
        for _ in range(3):
            world.nodes[first].core.propose(b"\x92\xa1r\x01", lambda _index: None)
        world.run_for(2)
        world._cut.clear()
        world.run_for(2)
    (conflict,) = [entry for entry in logs if entry["event"] == "log conflict truncated"]
    assert conflict["node"] == first
    assert conflict["last"] - conflict["first"] == 2
