"""Two administrators who read a record, add to it and write it back at the same moment both keep their change."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Barrier

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.harness.usage import rule

pytestmark = pytest.mark.slow

PAIRS = 100
POLICY = "sys/policies/acl/shared"
LIST_FIELDS = {"identity/group/name/shared": "policies", "auth/token/roles/shared": "allowed_policies"}


@pytest.fixture(params=["raft", "postgresql"])
def cluster(request, tmp_path):
    with ExitStack() as stack:
        if request.param == "raft":
            yield stack.enter_context(running_cluster(tmp_path, tls="required"))
        else:
            yield stack.enter_context(running_database_cluster(tmp_path, request.getfixturevalue("postgres").url))


def add_name(cluster, node, path, name, barrier):
    """Add a name to a record, and return how many writes were stale. Both first writes rest on the same read."""
    for stale_count in range(3):
        current = cluster.root(node, "GET", path)
        if path == POLICY:
            body = {"policy": current.data["policy"] + rule(name, "deny"), "cas": current.data["version"]}
            headers = {}
        else:
            body = {LIST_FIELDS[path]: [*current.data[LIST_FIELDS[path]], name]}
            headers = {"If-Match": current.headers["ETag"]}
        if not stale_count:
            barrier.wait(60)
        reply = node.request("POST", path, body, cluster.token, headers)
        if reply.status < 300:
            return stale_count
        assert reply.status == 412 or "check-and-set" in reply.errors, reply
    raise AssertionError("every write was stale")


def test_simultaneous_saves_through_any_two_nodes_lose_nothing_and_a_tag_outlasts_a_failover(cluster):
    leader = cluster.leader()
    nodes = list(cluster)
    cluster.root(leader, "POST", POLICY, {"policy": rule("first", "deny")})
    for path, field in LIST_FIELDS.items():
        cluster.root(leader, "POST", path, {field: ["first"]})
    with ThreadPoolExecutor(2) as pool:
        for path in (POLICY, *LIST_FIELDS):
            for pair in range(PAIRS):
                barrier = Barrier(2)
                sides = {f"a{pair}": nodes[pair % 3], f"b{pair}": nodes[pair // 3 % 3]}
                saves = [pool.submit(add_name, cluster, node, path, name, barrier) for name, node in sides.items()]
                assert sorted(save.result() for save in saves) == [0, 1]
    assert cluster.root(leader, "GET", POLICY).data["policy"].count("deny") == 1 + 2 * PAIRS
    tags = {}
    for path, field in LIST_FIELDS.items():
        assert len(set(cluster.root(leader, "GET", path).data[field])) == 1 + 2 * PAIRS
        (tags[path],) = {cluster.root(node, "GET", path).headers["ETag"] for node in nodes}

    cluster.kill(leader)
    for path, tag in tags.items():
        writes = (cluster.leader().request("POST", path, {}, cluster.token, {"If-Match": tag}) for _ in range(2))
        assert [reply.status for reply in writes] == [204, 412]
