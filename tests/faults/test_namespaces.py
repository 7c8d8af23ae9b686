"""Namespaces on a real cluster: through standbys and workers, and across the loss of the leader."""

from pathlib import Path

import pytest
from support.harness.clusters.cluster import running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.suites.namespace_suite import check_namespaces


@pytest.mark.integration
def test_namespaces_work_on_every_node_and_survive_a_leader_failure(tmp_path: Path) -> None:
    with running_cluster(tmp_path, environment={"VAULT_WORKERS": "1"}) as cluster:
        first, second = cluster.standbys()
        in_a = {"X-Vault-Namespace": "a"}
        cluster.root(first, "PUT", "sys/namespaces/a", {})
        cluster.root(second, "PUT", "sys/namespaces/c", {}, headers=in_a)
        cluster.root(first, "PUT", "c/sys/mounts/kv", {"type": "kv"}, headers=in_a)
        cluster.root(second, "PUT", "a/sys/policies/acl/p", {"policy": 'path "c/*" { policy = "write" }'})
        created = cluster.root(first, "PUT", "a/auth/token/create", {"policies": ["p"], "num_uses": 1000})
        token = created.body["auth"]["client_token"]
        for number, node in enumerate(2 * list(cluster)):
            assert node.request("PUT", "c/kv/x", {"n": number}, token, in_a).status == 204
            for other in cluster:
                assert other.request("GET", "a/c/kv/x", token=token).data == {"n": number}
                assert cluster.root(other, "GET", "c/kv/x", headers=in_a).data == {"n": number}
            assert node.request("GET", "auth/token/lookup-self", token=token).data["namespace_path"] == "a/"
            assert cluster.root(node, "PUT", "auth/token/lookup", {"token": token}).data["namespace_path"] == "a/"
        cluster.root(first, "PUT", "a/c/auth/token/create", {"ttl": "3s"})
        cluster.kill(cluster.leader())
        leader = cluster.leader()

        def count_leases() -> int:
            return cluster.root(leader, "GET", "sys/usage/namespace").data["leases"]

        cluster.wait(lambda: count_leases() == 1, "the token expires in a namespace that gets no requests")
        (standby,) = cluster.standbys()
        for path in ("a/sys/namespaces/c", "sys/namespaces/a"):
            cluster.root(standby, "DELETE", path)
            cluster.wait(
                lambda path=path: standby.request("GET", path, token=cluster.token).status == 404, "it is deleted"
            )
        assert standby.request("GET", "auth/token/lookup-self", token=token).status == 403


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_namespaces_survive_a_restore_and_a_failover_when_workers_serve_the_requests(tmp_path: Path) -> None:
    with running_cluster(tmp_path, binary=write_workers_only_command(tmp_path)) as cluster:
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        check_namespaces(cluster)
