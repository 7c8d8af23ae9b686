"""What namespaces must do on a real cluster of three nodes, whichever storage it has."""

from concurrent.futures import ThreadPoolExecutor

from support.harness.clusters.cluster import Cluster
from support.harness.namespaces import EVERYTHING

from strongroom_node.tokens.ids import SALT_BYTES

SNAPSHOT = "sys/storage/raft/snapshot"
IN_A = {"X-Vault-Namespace": "a"}
SECRET = "kv/data/x"


def check_namespaces(cluster: Cluster) -> None:
    """Use namespaces through every node, restore a snapshot, and lose the leader."""
    first, second = cluster.standbys()
    for node, path in ((first, "sys/namespaces/a"), (second, "a/sys/namespaces/c"), (first, "sys/namespaces/b")):
        cluster.root(node, "PUT", path, {})
    for prefix in ("a/c/", "b/"):
        cluster.root(second, "PUT", f"{prefix}sys/mounts/kv", {"type": "kv-v2"})
        cluster.root(first, "PUT", prefix + SECRET, {"data": {"owner": prefix}})
    cluster.root(first, "PUT", "a/sys/policies/acl/admin", {"policy": EVERYTHING})
    token = cluster.root(second, "PUT", "a/auth/token/create", {"policies": ["admin"]}).body["auth"]["client_token"]
    _check_watches(cluster, token)
    _check_restore(cluster, token)
    cluster.root(first, "PUT", "b/auth/token/create", {"policies": ["default"], "ttl": "2s"})
    cluster.kill(cluster.leader())
    leader = cluster.leader()
    cluster.wait(
        lambda: cluster.root(leader, "LIST", "sys/usage/namespace").data["key_info"]["b/"]["leases"] == 0,
        "a token expires in a namespace that gets no requests",
    )
    assert leader.request("GET", f"a/c/{SECRET}", token=token).status == 200


def _check_watches(cluster: Cluster, token: str) -> None:
    for number, node in enumerate(cluster):
        for path, headers in (
            ("a/c/sys/watch", {}),
            ("c/sys/watch", IN_A),
            ("sys/watch", {"X-Vault-Namespace": "a/c"}),
        ):
            indexes = node.request("PUT", path, {"paths": {SECRET: None}}, token, headers).data["changed"]
            assert node.request("PUT", path, {"paths": indexes, "wait": "10ms"}, token, headers).data["changed"] == {}
            with ThreadPoolExecutor() as threads:
                watch = threads.submit(node.request, "PUT", path, {"paths": indexes}, token, headers)
                assert node.request("PUT", f"c/{SECRET}", {"data": {"n": number}}, token, IN_A).status == 200
                assert watch.result().data["changed"][SECRET] > indexes[SECRET]
        for other in cluster:
            assert other.request("GET", f"a/c/{SECRET}", token=token).data["data"] == {"n": number}
            assert other.request("GET", f"b/{SECRET}", token=token).status == 403


def _check_restore(cluster: Cluster, token: str) -> None:
    leader = cluster.leader()
    archive = cluster.root(leader, "GET", SNAPSHOT)
    cluster.root(leader, "PUT", "sys/namespaces/later", {})
    usage = cluster.root(leader, "GET", "sys/usage/namespace")
    cluster.root(leader, "DELETE", "sys/namespaces/b")
    cluster.root(leader, "PUT", "sys/namespaces/api-lock/lock/a", {})
    for node in cluster:
        statuses = [
            node.request("GET", f"{name}/sys/mounts", token=cluster.token).status for name in ("a", "b", "later")
        ]
        assert statuses == [503, 404, 200]
    cluster.root(leader, "PUT", SNAPSHOT, archive.raw, seconds=60)
    assert leader.request("GET", f"a/c/{SECRET}", token=token).status == 503  # a lock survives a restore
    cluster.root(leader, "PUT", "sys/namespaces/api-lock/unlock/a", {})
    restored_bytes = usage.data["bytes"] + len("token/batch-salt") + SALT_BYTES  # which revokes the batch tokens of b
    for node in cluster:
        cluster.wait(
            lambda node=node: node.request("GET", f"a/c/{SECRET}", token=token).status == 200, "it is restored"
        )
        assert cluster.root(node, "GET", f"b/{SECRET}").data["data"] == {"owner": "b/"}
        assert node.request("GET", "later/sys/mounts", token=cluster.token).status == 200  # a younger one stays
        assert cluster.root(node, "GET", "sys/usage/namespace").data == usage.data | {"bytes": restored_bytes}
