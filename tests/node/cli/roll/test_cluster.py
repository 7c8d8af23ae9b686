"""The requests of a rolling restart through a load balancer."""

import time

import pytest
from support.samples.ha_status import describe_node

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.roll.cluster import ClusterClient
from strongroom_node.cli.roll.members import parse_members


@pytest.mark.parametrize(("responding_nodes", "has_uptime"), [("a", True), ("ba", True), ("b", False), ("ab", False)])
def test_uptime_is_discarded_if_the_connection_moves_to_another_node(vault, responding_nodes, has_uptime):
    members = parse_members({"nodes": [describe_node(name, api_address=vault.address) for name in "abc"]})
    for name in responding_nodes:
        vault.add_response("GET", "sys/host-info", {"data": {"host": {"hostname": f"host-{name}"}}})
    vault.add_response("GET", "sys/metrics", b"process_start_time_seconds 1000\n")
    cluster = ClusterClient(SyncClient(Settings(address=vault.address)), members)
    assert bool(cluster.read_uptimes(members["a"], members)) == has_uptime


@pytest.mark.parametrize("restarted", "abc")
def test_round_robin_reaches_the_new_process_among_nodes_on_one_host(vault, restarted):
    nodes = [describe_node(name, api_address=vault.address, hostname="shared") for name in "abc"]
    members = parse_members({"nodes": nodes})
    vault.add_response("GET", "sys/host-info", {"data": {"host": {"hostname": "shared"}}})
    for name in members:
        start_time = time.time() - (0 if name == restarted else 86400)
        vault.add_response("GET", "sys/metrics", f"process_start_time_seconds {start_time}\n".encode())
    cluster = ClusterClient(SyncClient(Settings(address=vault.address)), members)
    assert min(uptime.seconds for uptime in cluster.read_uptimes(members[restarted], members)) < 3600
