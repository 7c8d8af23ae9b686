"""On real clusters, no acknowledged revocation is undone by a restore: not by a failover during it, nor by a rollback."""

import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.released import PREVIOUS, unpack
from support.servers.server import BINARY

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

SNAPSHOT = "sys/storage/raft/snapshot"
BALANCED = {"Host": "balancer.test"}


@pytest.fixture(params=["raft", "postgresql"])
def storage(request):
    with running_storage(request.param) as stanza:
        yield stanza


def create_token(node, **fields) -> str:
    return node.request("POST", "auth/token/create", {"policies": ["default"], **fields}).body["auth"]["client_token"]


def revoke(node, token: str) -> bool:
    return node.request("POST", "auth/token/revoke", {"token": token}).status == 204


def accepts(node, token: str) -> bool:
    response = node.request("GET", "auth/token/lookup-self", token=token)
    assert response.status in {200, 403}, response
    return response.status == 200


def restart(cluster, binary) -> None:
    for node in cluster:
        cluster.stop(node)
    cluster.binary = binary
    for node in cluster:
        cluster.start(node)
    cluster.eventually(lambda: all(node.get("nothing") is None for node in cluster), "all nodes serve")


def test_restore_through_a_standby_keeps_revocations_unless_it_is_exact(tmp_path, storage):
    with running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, environment=PATIENT) as cluster:
        standby = cluster.standbys()[0]
        token = create_token(standby)
        archive = standby.request("GET", SNAPSHOT).raw
        assert revoke(standby, token)
        for query, is_valid in (("", False), ("?exact=false", False), ("?exact=true", True)):
            assert standby.request("PUT", SNAPSHOT + query, archive, headers=BALANCED).status == 204
            assert [accepts(node, token) for node in cluster] == [is_valid] * 3
        assert standby.request("PUT", SNAPSHOT + "?exact=maybe", archive, headers=BALANCED).status == 400
        cluster.verify_replicas()


@pytest.mark.slow
def test_no_acknowledged_revocation_is_undone_if_the_leader_is_killed_at_any_step(tmp_path, storage):
    def revoke_and_probe(node) -> None:
        """Revoke tokens throughout the restore, and try those whose revocation was acknowledged."""
        while not is_finished.wait(0.005):
            with suppress(OSError):
                if tokens and revoke(node, token := tokens.pop()):
                    revoked.append(token)
                for token in (revoked[0], revoked[-1]):
                    assert node.request("GET", "auth/token/lookup-self", token=token).status != 200

    def restore(node) -> None:
        with suppress(OSError):
            node.request("PUT", SNAPSHOT, archive)

    outcomes = set()
    with running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage) as cluster, ThreadPoolExecutor() as threads:
        for number in range(20):
            cluster.leader().put(f"filler/{number}", value=secrets.token_hex(200_000))
        duration = 0.0
        for fraction in (None, 0.1, 0.3, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0, 2.0):
            leader = cluster.leader()
            standby = cluster.standbys()[0]
            tokens = [create_token(leader) for _ in range(60)]
            leader.put("state", value="saved")
            archive = leader.request("GET", SNAPSHOT).raw
            leader.put("state", value="later")
            revoked = [tokens.pop()]
            assert revoke(leader, revoked[0])
            is_finished = threading.Event()
            client = threads.submit(revoke_and_probe, standby)
            started_at = time.monotonic()
            request = threads.submit(restore, leader)
            if fraction is not None:
                time.sleep(fraction * duration)
                cluster.kill(leader)
                cluster.start(leader)
            request.result()
            duration = duration or time.monotonic() - started_at
            cluster.eventually(lambda: all(node.get("state") for node in cluster), "all nodes serve")
            is_finished.set()
            client.result()
            outcomes.add(standby.get("state")["value"])
            assert not any(accepts(node, token) for node in cluster for token in revoked)
    assert outcomes == {"saved", "later"}


@pytest.mark.slow
def test_previous_release_serves_a_restored_state_with_its_decisions_and_its_hold(tmp_path, storage):
    released = unpack(tmp_path, PREVIOUS)
    seal = STATIC_SEAL.format(key="ab" * 32).replace("{", "{{").replace("}", "}}")
    with running_kv_cluster(tmp_path / "source", 1, seal, binary=released, environment=PATIENT) as source:
        node = source.leader()
        revoked, kept = create_token(node), create_token(node)
        archive = node.request("GET", SNAPSHOT).raw
    with running_kv_cluster(tmp_path / "copy", 3, seal, storage=storage, environment=PATIENT) as cluster:
        assert (
            "on hold" in cluster.leader().request("PUT", f"{SNAPSHOT}-force", archive).headers["X-Strongroom-Warning"]
        )
        cluster.token = source.token
        cluster.eventually(lambda: revoke(cluster.leader(), revoked), "the copy serves")
        cluster.root(cluster.leader(), "POST", "identity/entity", {"name": "discarded"})
        assert cluster.leader().request("PUT", SNAPSHOT, archive).status == 204
        restart(cluster, released)
        leader = cluster.leader()
        assert [accepts(leader, token) for token in (revoked, kept)] == [False, True]
        assert leader.request("GET", "sys/takeover").data["state"] == "held"
        saved = leader.request("GET", SNAPSHOT).raw
        assert leader.request("PUT", f"{SNAPSHOT}-verify", saved).data["result"] == "good"
        assert leader.request("POST", "sys/takeover/activate").status == 204
        restart(cluster, BINARY)
        assert cluster.leader().request("GET", "sys/takeover").data["state"] == "active"


@pytest.mark.slow
def test_snapshots_from_before_an_upgrade_and_a_rollback_keep_credentials(tmp_path, storage):
    released = unpack(tmp_path, PREVIOUS)
    with running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, binary=released, environment=PATIENT) as cluster:
        revoked = create_token(cluster.leader())
        archives = []
        for binary in (BINARY, released, BINARY):
            archives.append(cluster.standbys()[0].request("GET", SNAPSHOT).raw)
            restart(cluster, binary)
        leader = cluster.leader()
        later = create_token(leader)
        assert revoke(leader, revoked)
        for archive in archives:
            assert "on hold" not in cluster.root(leader, "PUT", SNAPSHOT, archive).headers["X-Strongroom-Warning"]
            assert [accepts(leader, token) for token in (revoked, later)] == [False, True]
