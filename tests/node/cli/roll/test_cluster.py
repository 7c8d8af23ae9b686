"""The requests of a rolling restart through a load balancer."""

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
    assert (cluster.read_uptime(members["a"], members) is not None) == has_uptime
