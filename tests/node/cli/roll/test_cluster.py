"""The requests of a rolling restart through a load balancer."""

import time

import pytest
from support.samples.ha_status import describe_node

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.roll import runner
from strongroom_node.cli.roll.cluster import ClusterClient
from strongroom_node.cli.roll.decision import Action, Restart, Roll, Step
from strongroom_node.cli.roll.members import RollFailed, parse_members


@pytest.mark.parametrize(("responding_nodes", "has_uptime"), [("a", True), ("ba", True), ("b", False), ("ab", False)])
def test_uptime_is_discarded_if_the_connection_moves_to_another_node(vault, responding_nodes, has_uptime):
    members = parse_members({"nodes": [describe_node(name, api_address=vault.address) for name in "abc"]})
    for name in responding_nodes:
        vault.add_response("GET", "sys/host-info", {"data": {"host": {"hostname": f"host-{name}"}}})
    vault.add_response("GET", "sys/metrics", b"process_start_time_seconds 1000\n")
    cluster = ClusterClient(SyncClient(Settings(address=vault.address)), members)
    assert bool(cluster.read_uptimes(members["a"], members)) == has_uptime


@pytest.mark.parametrize(
    ("hostnames", "restarted", "is_proven", "has_warning"),
    [
        *[("xxx", name, True, True) for name in "abc"],
        ("xxx", "", False, False),
        ("xyz", "a", True, False),
    ],
)
def test_one_poll_finds_the_new_process_at_any_turn_of_round_robin(
    strongroom, vault, monkeypatch, hostnames, restarted, is_proven, has_warning
):
    def poll_once(roll, members, now):
        if roll.restart:
            raise RollFailed(f"proven: {roll.restart.is_proven}")
        roll.restart = Restart(restarted or "a", members, now - 3600)
        return Step(Action.WAIT)

    nodes = []
    for name, hostname in zip("abc", hostnames, strict=True):
        fields = {"api_address": vault.address, "hostname": hostname, "instance_id": None}
        nodes.append(describe_node(name, active_node=name == "a", **fields))
        start_time = time.time() - (10 if name == restarted else 86400)
        vault.add_response("GET", "sys/metrics", f"process_start_time_seconds {start_time}\n".encode())
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    vault.add_response("GET", "sys/seal-status", {"cluster_id": "first", "recovery_seal": True})
    vault.add_response("GET", "sys/host-info", {"data": {"node_id": "a", "host": {"hostname": "x"}}})
    monkeypatch.setattr(Roll, "decide", poll_once)
    monkeypatch.setattr(runner, "POLL_INTERVAL_SECONDS", 0)
    outcome = strongroom("operator", "roll", "-yes", "-lock=false", "/bin/true", "{node}")
    assert f"proven: {is_proven}" in outcome.err
    assert ("have that hostname" in outcome.out) == has_warning


@pytest.mark.parametrize(
    ("before", "after", "is_failing"),
    [("aacb", "acb", False), ("aacb", "ac", True), ("ac", "ac", False), ("b", "a", False), ("b", "", True)],
)
def test_node_must_return_to_a_load_balancer_that_used_it_beside_others(vault, before, after, is_failing):
    def route_to(names):
        vault.responses.clear()
        vault.add_response("GET", "sys/ha-status", {}, status=200 if names else 503)
        for name in names:
            vault.add_response("GET", "sys/host-info", {"data": {"node_id": name}})

    members = parse_members({"nodes": [describe_node(name, api_address=vault.address) for name in "abc"]})
    cluster = ClusterClient(SyncClient(Settings(address=vault.address)), members)
    route_to(before)
    cluster.discover_balanced_nodes(members)
    route_to(after)
    assert cluster.find_failing_address("b", members["b"], members) == (vault.address if is_failing else "")


def test_node_must_return_to_its_own_address(vault):
    members = parse_members({"nodes": [describe_node("b", api_address=vault.address)]})
    vault.add_response("GET", "sys/ha-status", {})
    vault.add_response("GET", "sys/seal-status", {"cluster_id": "first"})
    cluster = ClusterClient(SyncClient(Settings(address=vault.address)), members)
    assert not cluster.find_failing_address("b", members["b"], members)
    del vault.responses["GET", "sys/seal-status"]
    assert cluster.find_failing_address("b", members["b"], members) == vault.address
