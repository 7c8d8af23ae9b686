"""Snapshots of clusters of real processes: saved under load, restored everywhere or nowhere."""

import base64
import contextlib
import gzip
import http.client
import io
import json
import secrets
import subprocess
import tarfile
import threading
import time
import zlib
from pathlib import Path
from typing import Any

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.kv_cluster import KVCluster, running_kv_cluster
from support.servers.server import BINARY, clean_environment

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"
BALANCED = {"Host": "balancer.test"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory):
    with running_kv_cluster(tmp_path_factory.mktemp("trio"), 3, environment=PATIENT) as nodes:
        yield nodes


def save(node) -> bytes:
    response = node.request("GET", SNAPSHOT)
    assert response.status == 200, response
    assert response.headers["Content-Type"] == "application/gzip"
    return response.raw


def read_metadata(archive: bytes) -> dict:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return json.load(opened.extractfile("meta.json"))


def test_snapshot_from_any_node_is_restored_on_all_nodes(cluster: KVCluster) -> None:
    leader = cluster.leader()
    leader.put("a", value="saved")
    old = leader.request("POST", "auth/token/create", {"policies": ["root"]}).body["auth"]["client_token"]
    archives = [save(node) for node in cluster]
    assert all(read_metadata(archive)["configuration"]["servers"] for archive in archives)
    leader.put("a", value="later")
    leader.put("b", value="later")
    newer = leader.request("POST", "auth/token/create", {"policies": ["root"]}).body["auth"]["client_token"]
    leader.request("POST", "sys/mounts/more", {"type": "kv"})
    leader.request("POST", "more/x", {"value": "later"})
    for archive in archives:
        response = cluster.leader().request("PUT", SNAPSHOT, archive)
        assert (response.status, response.raw) == (204, b"")
        for node in cluster:
            assert node.get("a") == {"value": "saved"}
            assert node.get("b") is None
            assert node.get("a", token=old) == {"value": "saved"}
            assert node.request("GET", "kv/data/a", token=newer).status == 200  # a restore logs nobody out
            assert node.request("GET", "more/x").data == {"value": "later"}
        assert not any(node.is_sealed for node in cluster)
    cluster.leader().put("a", value="after")
    assert {node.get("a")["value"] for node in cluster} == {"after"}
    assert cluster.voters() == {node.name for node in cluster}


def test_watch_on_any_node_returns_after_a_write_restore_or_step_down(cluster: KVCluster) -> None:
    leader = cluster.leader()
    leader.put("watched", value="1")
    archive = save(leader)

    def watch(node, read_index: int | None) -> http.client.HTTPResponse:
        """Start a watch. The response headers arrive as soon as the node has registered it."""
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        body = json.dumps({"paths": {"kv/data/watched": read_index}, "wait": "60s"})
        headers = {"X-Vault-Token": cluster.token, "Connection": "close"}
        connection.request("POST", "/v1/sys/watch", body, headers)
        response = connection.getresponse()
        assert response.status == 200
        return response

    def read_results(waiting: list[http.client.HTTPResponse]) -> list[dict[str, Any]]:
        return [json.loads(pending.read())["data"] for pending in waiting]

    def read_index(node, waiting: http.client.HTTPResponse, known_index: int | None) -> int:
        """Return the new index. Retry if the node ended the watch because it briefly lost contact with the others."""
        (result,) = read_results([waiting])
        return (
            result["changed"]["kv/data/watched"]
            if "ended" not in result
            else read_index(node, watch(node, known_index), known_index)
        )

    (known_index,) = {read_index(node, watch(node, None), None) for node in cluster}
    waiting = [watch(node, known_index) for node in cluster]
    leader.put("watched", value="2")
    (newer,) = {read_index(node, pending, known_index) for node, pending in zip(cluster, waiting, strict=True)}
    assert newer > known_index
    waiting = [watch(node, newer) for node in cluster]
    assert leader.request("PUT", SNAPSHOT, archive).status == 204
    assert all("ended" in pending or pending["changed"] for pending in read_results(waiting))
    leader = cluster.leader()
    ((restored,),) = (pending["changed"].values() for pending in read_results([watch(leader, None)]))
    waiting = [watch(leader, restored)]
    assert leader.request("PUT", "sys/step-down").status == 204
    reason = "this node is no longer the active node; retry"
    assert read_results(waiting) == [{"changed": {}, "refused": {}, "ended": reason}]


def test_standby_redirects_a_restore_to_the_active_node(cluster: KVCluster) -> None:
    leader, standby = cluster.leader(), cluster.standbys()[0]
    archive = save(standby)
    response = standby.request("PUT", SNAPSHOT, archive)
    assert response.status == 307
    assert response.headers["Location"] == f"{leader.address}/v1/{SNAPSHOT}"
    large = standby.request("PUT", SNAPSHOT, io.BytesIO(bytes(64 << 20)), headers={"Content-Length": str(64 << 20)})
    assert large.status == 307


def test_standby_behind_a_load_balancer_forwards_every_kind_of_upload(cluster: KVCluster) -> None:
    leader, standby = cluster.leader(), cluster.standbys()[0]
    for number in range(3):  # several chunks
        leader.put(f"large/{number}", value=secrets.token_hex(400_000))
    leader.put("forwarded/a", value="saved")
    archive = save(leader)
    for path in (SNAPSHOT, f"{SNAPSHOT}-force", "sys/undo/snapshot?path=kv/forwarded/"):
        leader.put("forwarded/a", value="later")
        response = standby.request("PUT", path, archive, headers=BALANCED)
        assert response.status in {200, 204}, response
        assert standby.get("forwarded/a") == {"value": "saved"}
    for path in (SNAPSHOT, "sys/takeover/catch-up", "sys/takeover/catch-up/plan"):
        response = standby.request("PUT", path, b"invalid", headers=BALANCED)
        assert (response.status, response.errors) == (400, leader.request("PUT", path, b"invalid").errors)
    endless = BALANCED | {"Content-Length": str(1 << 40)}
    assert standby.request("PUT", SNAPSHOT, io.BytesIO(b"x"), token="", headers=endless).status == 403
    unforwarded = BALANCED | {"X-Vault-No-Request-Forwarding": "true"}
    assert standby.request("PUT", SNAPSHOT, b"x", headers=unforwarded).status == 307
    for number in range(3):
        leader.request("DELETE", f"kv/metadata/large/{number}")


def test_unauthorized_restore_is_rejected_before_the_body_is_read(cluster: KVCluster) -> None:
    for node in cluster:
        for token in ("", "hvs.unknown"):
            size = str(1 << 40)
            response = node.request("PUT", SNAPSHOT, io.BytesIO(b"x"), token=token, headers={"Content-Length": size})
            assert response.status == 403
        assert node.request("GET", SNAPSHOT, token="").status == 403
    leader = cluster.leader()
    leader.request("POST", "sys/policies/acl/saver", {"policy": f'path "{SNAPSHOT}" {{ capabilities = ["read"] }}'})
    saver = leader.request("POST", "auth/token/create", {"policies": ["saver"]}).body["auth"]["client_token"]
    archive = save(leader)
    assert leader.request("GET", SNAPSHOT, token=saver).status == 200
    assert leader.request("PUT", SNAPSHOT, archive, token=saver).status == 403
    assert leader.request("PUT", f"{SNAPSHOT}-force", archive, token=saver).status == 403


def test_body_size_limit_applies_to_paths_other_than_snapshot(cluster: KVCluster) -> None:
    leader = cluster.leader()
    for path in ("kv/data/a", f"{SNAPSHOT}/x", "sys/storage/raft/%73napshot"):
        size = str(1 << 40)
        assert leader.request("PUT", path, io.BytesIO(b"x"), headers={"Content-Length": size}).status == 413


@pytest.mark.parametrize("body", [b"", b"{}", b"no snapshot", b"\x1f\x8b" + bytes(100)])
def test_restore_of_an_invalid_archive_is_rejected(cluster: KVCluster, body: bytes) -> None:
    for path in (SNAPSHOT, f"{SNAPSHOT}-force"):
        response = cluster.leader().request("PUT", path, body)
        assert response.status == 400, response
        assert response.errors


def corrupt_content(archive: bytes, offset: int) -> bytes:
    """Flip the first bit at or after an offset that matters. One flip in 500 decompresses to the same content."""
    flipped = archive[:offset] + bytes([archive[offset] ^ 1]) + archive[offset + 1 :]
    with contextlib.suppress(gzip.BadGzipFile, EOFError, zlib.error):
        if gzip.decompress(flipped) == gzip.decompress(archive):
            return corrupt_content(archive, offset + 1)
    return flipped


def test_corrupt_snapshot_is_rejected_and_changes_nothing(cluster: KVCluster) -> None:
    leader = cluster.leader()
    leader.put("edited", value="before")
    archive = save(leader)
    leader.put("edited", value="now")
    for part in range(0, 50, 7):
        at = len(archive) * part // 50 + 20
        for bad in (archive[:at], corrupt_content(archive, at)):
            response = leader.request("PUT", SNAPSHOT, bad)
            assert response.status == 400, (part, response)
    assert leader.get("edited") == {"value": "now"}
    assert not list(leader.data.glob("staged/*"))


def test_a_snapshot_of_another_cluster_needs_force(cluster: KVCluster, tmp_path: Path) -> None:
    """After a forced restore, the members are unchanged, and the nodes need the snapshot's unseal keys."""
    first = cluster.leader()
    first.put("moved", value="from the first")
    archive = save(first)
    with running_kv_cluster(tmp_path / "other", 3) as other:
        leader = other.leader()
        leader.put("moved", value="of the other")
        response = leader.request("PUT", SNAPSHOT, archive)
        assert response.status == 400
        assert "snapshot-force" in response.errors
        assert leader.get("moved") == {"value": "of the other"}
        # The response must pass through a standby that the restore seals.
        assert other.standbys()[0].request("PUT", f"{SNAPSHOT}-force", archive, headers=BALANCED).status == 204
        other.eventually(lambda: all(node.is_sealed for node in other), "all are sealed")
        assert leader.request("GET", "kv/data/moved").status == 503
        old = other.shares[0]
        other.token, other.shares[0] = cluster.token, cluster.shares[0]
        assert leader.request("PUT", "sys/unseal", {"key": old}, token="").status == 400
        for node in other:
            other.unseal(node)
        other.eventually(lambda: other.leader() is not None, "one is active again")
        for node in other:
            assert node.get("moved") == {"value": "from the first"}
        assert other.voters() == {node.name for node in other}
        other.leader().put("moved", value="after")
        assert {node.get("moved")["value"] for node in other} == {"after"}
        # The restored state survives a restart.
        for node in other:
            other.stop(node)
        for node in other:
            other.start(node)
            other.unseal(node)
        assert other.leader().get("moved") == {"value": "after"}
    assert first.get("moved") == {"value": "from the first"}


def create_static_seal(tmp_path: Path) -> str:
    (tmp_path / "seal.key").write_bytes(secrets.token_bytes(32))
    return STATIC_SEAL.replace("{key}", f"file://{tmp_path}/seal.key")


@pytest.mark.slow
def test_snapshot_of_another_cluster_with_the_same_seal_needs_force_and_is_auto_unsealed(tmp_path: Path) -> None:
    seal = create_static_seal(tmp_path)
    with running_kv_cluster(tmp_path / "a", 1, seal) as first, running_kv_cluster(tmp_path / "b", 3, seal) as second:
        first.leader().put("moved", value="from a")
        archive = save(first.leader())
        leader = second.leader()
        assert leader.request("PUT", SNAPSHOT, archive).status == 400
        assert leader.request("PUT", SNAPSHOT + "-force", archive).status == 204
        second.token = first.token
        second.eventually(lambda: all(node.get("moved") == {"value": "from a"} for node in second), "all have it")
        assert second.voters() == {node.name for node in second}
        second.leader().put("moved", value="after")
        assert {node.get("moved")["value"] for node in second} == {"after"}


@pytest.mark.slow
def test_forced_shamir_snapshot_is_migrated_on_every_node(cluster: KVCluster, tmp_path: Path) -> None:
    cluster.leader().put("moved", value="shamir")
    with running_kv_cluster(tmp_path / "b", 3, create_static_seal(tmp_path)) as other:
        assert other.leader().request("PUT", SNAPSHOT + "-force", save(cluster.leader())).status == 204
        other.eventually(lambda: all(node.is_sealed for node in other), "all are sealed")
        other.token = cluster.token
        *quorum, last = other
        for node in quorum:
            assert node.request("PUT", "sys/unseal", {"key": cluster.shares[0], "migrate": True}).status == 200
        other.eventually(lambda: all(node.get("moved") == {"value": "shamir"} for node in quorum), "two serve")
        if last.is_sealed:
            last.request("PUT", "sys/unseal", {"key": cluster.shares[0], "migrate": True})
        other.eventually(lambda: last.get("moved") == {"value": "shamir"}, "the last one serves")
        other.stop(last)
        other.start(last)
        other.eventually(lambda: last.get("moved") == {"value": "shamir"}, "it auto-unseals")


def test_snapshot_taken_with_another_seal_is_rejected_even_with_force(cluster: KVCluster, tmp_path: Path) -> None:
    with running_kv_cluster(tmp_path / "c", 1, create_static_seal(tmp_path)) as other:
        archive = save(other.leader())
        response = cluster.leader().request("PUT", f"{SNAPSHOT}-force", archive)
        assert response.status == 400
        assert "static" in response.errors
        response = other.leader().request("PUT", SNAPSHOT, save(cluster.leader()))
        assert (response.status, "unseal -migrate" in response.errors) == (400, True)
        (tmp_path / "d").mkdir()
        with running_kv_cluster(tmp_path / "d" / "n", 1, create_static_seal(tmp_path / "d")) as other_key_cluster:
            response = other_key_cluster.leader().request("PUT", f"{SNAPSHOT}-force", archive)
            assert response.status == 400
            assert "cannot unwrap" in response.errors
        assert not cluster.leader().is_sealed


def test_snapshot_from_before_a_rekey_needs_force_and_the_old_shares(cluster: KVCluster) -> None:
    leader = cluster.leader()
    leader.put("rekeyed", value="before")
    archive, share = save(leader), cluster.shares[0]
    attempt = leader.request("PUT", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}).body
    result = leader.request("PUT", "sys/rekey/update", {"key": share, "nonce": attempt["nonce"]}).body
    cluster.shares[0] = result["keys_base64"][0]
    leader.put("rekeyed", value="after")
    assert leader.request("PUT", SNAPSHOT, archive).status == 400
    assert leader.request("PUT", f"{SNAPSHOT}-force", archive).status == 204
    cluster.shares[0] = share
    cluster.eventually(lambda: all(node.is_sealed for node in cluster), "all are sealed")
    for node in cluster:
        cluster.unseal(node)
    cluster.leader()
    cluster.eventually(lambda: all(node.get("rekeyed") == {"value": "before"} for node in cluster), "all have it")


def test_restore_replaces_a_barrier_key_that_has_the_same_term_as_the_key_in_the_snapshot(cluster: KVCluster) -> None:
    """Two rotations from the same snapshot create different keys with the same term."""
    leader = cluster.leader()
    leader.put("term", value="base")
    base = save(leader)
    leader.request("PUT", "sys/rotate")
    leader.put("term", value="first")
    first = save(leader)
    assert leader.request("PUT", SNAPSHOT + "-force", base).status == 204
    leader = cluster.leader()
    leader.request("PUT", "sys/rotate")
    leader.put("term", value="second")
    assert leader.request("PUT", SNAPSHOT, first).status == 204
    cluster.eventually(lambda: all(node.get("term") == {"value": "first"} for node in cluster), "all read the first")
    cluster.leader().put("term", value="third")
    assert {node.get("term")["value"] for node in cluster} == {"third"}


def test_hvac_saves_and_restores_snapshots(cluster: KVCluster) -> None:
    import hvac

    leader = cluster.leader()
    client = hvac.Client(url=leader.address, token=cluster.token)
    leader.put("hvac", value="saved")
    taken = client.sys.take_raft_snapshot()
    assert taken.status_code == 200
    archive = b"".join(taken.iter_content(1 << 16))
    leader.put("hvac", value="later")
    assert client.sys.restore_raft_snapshot(archive).status_code == 204
    assert leader.get("hvac") == {"value": "saved"}
    leader = cluster.leader()
    leader.put("hvac", value="later")
    assert client.sys.force_restore_raft_snapshot(archive).status_code == 204
    assert leader.get("hvac") == {"value": "saved"}
    assert not leader.is_sealed  # the snapshot has the current keys
    standby = hvac.Client(url=cluster.standbys()[0].address, token=cluster.token)
    assert standby.sys.restore_raft_snapshot(archive).status_code == 204  # follows the redirect
    client.adapter.close()
    standby.adapter.close()


def test_archive_metadata_describes_the_cluster_without_secrets(cluster: KVCluster) -> None:
    metadata = read_metadata(save(cluster.leader()))
    assert metadata["version"] == LATEST_FORMAT, "all nodes read it"
    assert metadata["seal"] == {"type": "shamir", "shares": 1, "threshold": 1}
    assert metadata["keyring"]["term"] >= 1
    assert metadata["cluster_id"]
    assert {server["node_id"] for server in metadata["configuration"]["servers"]} == {node.name for node in cluster}
    text = json.dumps(metadata)
    for secret in (cluster.token, cluster.shares[0], base64.b64decode(cluster.shares[0]).hex()):
        assert secret not in text


def read_numbered_secrets(node, folder: str) -> dict[int, str]:
    listed = node.request("LIST", f"kv/metadata/{folder}/")
    names = listed.data["keys"] if listed.status == 200 else []
    return {int(name): node.get(f"{folder}/{name}")["value"] for name in names}


def test_snapshot_under_load_is_point_in_time_consistent(cluster: KVCluster) -> None:
    """One writer counts up. Each snapshot holds a prefix of its writes, including all acknowledged before the save."""
    leader = cluster.leader()
    done, stop = [-1], threading.Event()

    def count() -> None:
        while not stop.is_set():
            leader.put(f"count/{done[0] + 1}", value=str(done[0] + 1))
            done[0] += 1

    writer = threading.Thread(target=count)
    writer.start()
    try:
        archives = []
        for node in (*cluster, *cluster):
            cluster.eventually(lambda: done[0] >= 5 + 5 * len(archives), "writes are acknowledged")
            before = done[0]
            archives.append((before, save(node), done[0]))
    finally:
        stop.set()
        writer.join(30)
    for before, archive, after in archives:
        assert cluster.leader().request("PUT", SNAPSHOT, archive).status == 204
        for node in cluster:
            values = read_numbered_secrets(node, "count")
            assert sorted(values) == list(range(len(values)))
            assert all(values[number] == str(number) for number in values)
            assert before + 1 <= len(values) <= after + 2


def test_concurrent_restores_leave_all_nodes_in_one_state(cluster: KVCluster) -> None:
    leader = cluster.leader()
    archives = []
    for name in ("one", "two"):
        leader.put("which", value=name)
        for number in range(5):
            leader.put(f"filler/{number}", value=secrets.token_hex(200_000))
        archives.append(save(leader))
    outcomes: dict[int, int] = {}

    def restore(number: int) -> None:
        outcomes[number] = leader.request("PUT", SNAPSHOT, archives[number]).status

    threads = [threading.Thread(target=restore, args=(number,)) for number in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert 204 in outcomes.values()
    assert set(outcomes.values()) <= {204, 503}
    seen = {node.get("which")["value"] for node in cluster}
    assert len(seen) == 1
    if outcomes[0] != outcomes[1]:
        assert seen == {"one" if outcomes[0] == 204 else "two"}


@pytest.mark.slow
def test_nodes_join_and_leave_during_a_restore(tmp_path: Path) -> None:
    with running_kv_cluster(tmp_path / "cluster", 3) as nodes:
        leader = nodes.leader()
        for number in range(10):
            leader.put(f"filler/{number}", value=secrets.token_hex(200_000))
        leader.put("k", value="saved")
        archive = save(leader)
        leader.put("k", value="later")
        leaving = nodes.standbys()[0]
        late = nodes.add()
        nodes.start(late)
        outcomes = []

        def restore() -> None:
            outcomes.append(leader.request("PUT", SNAPSHOT, archive).status)

        thread = threading.Thread(target=restore)
        thread.start()
        removed = leader.request("POST", "sys/storage/raft/remove-peer", {"server_id": leaving.name})
        rejection = ""
        try:
            nodes.unseal(late)
        except AssertionError as error:
            rejection = str(error)
        thread.join(60)
        if rejection:  # the membership is frozen during a restore, so the operator enters the shares again
            assert "a snapshot is being restored" in rejection
            nodes.unseal(late)
        assert outcomes == [204]
        if removed.status != 204:  # the log rejects changes while the restore entry is in flight
            nodes.eventually(
                lambda: nodes.leader().request("POST", "sys/storage/raft/remove-peer", {"server_id": leaving.name}).status == 204,
                "the node can be removed",
            )  # fmt: skip
        nodes.stop(leaving)
        remaining = [node for node in nodes if node is not leaving]
        nodes.eventually(lambda: nodes.voters() == {node.name for node in remaining}, "the new node votes")
        nodes.eventually(
            lambda: all(node.get("k") == {"value": "saved"} for node in remaining), "all have what was restored"
        )
        assert len(read_numbered_secrets(late, "filler")) == 10


def kill_during_restore(folder: Path, delays: list[float]) -> None:
    """Kill the leader after each delay. All nodes must converge on either the old or the new state."""
    with running_kv_cluster(folder, 3) as nodes:
        leader = nodes.leader()
        size = 12
        for number in range(size):
            leader.put(f"old/{number}", value=secrets.token_hex(100_000))
        archive = save(leader)
        for number in range(size):
            leader.request("DELETE", f"kv/metadata/old/{number}")
            leader.put(f"new/{number}", value="x")
        current = save(leader)
        seen = set()
        for delay in delays:
            leader = nodes.leader()
            thread = threading.Thread(target=try_restore, args=(leader, archive))
            thread.start()
            time.sleep(delay)
            nodes.kill(leader)
            thread.join(60)
            others = nodes.running()
            nodes.leader()
            nodes.eventually(lambda: all(node.get("nothing") is None for node in others), "the others answer")
            nodes.start(leader)
            nodes.unseal(leader)
            second = nodes.leader()
            second.put("after", value="x")
            nodes.eventually(lambda: all(node.get("after") for node in nodes), "all follow")
            states = [
                (len(read_numbered_secrets(node, "old")), len(read_numbered_secrets(node, "new"))) for node in nodes
            ]
            assert states[0] in {(size, 0), (0, size)}, states
            assert len(set(states)) == 1, states
            seen.add(states[0])
            assert second.request("PUT", SNAPSHOT, current).status == 204
        assert nodes.voters() == {node.name for node in nodes}
        print("outcomes", seen)


def try_restore(node, archive: bytes) -> None:
    with contextlib.suppress(OSError):
        node.request("PUT", SNAPSHOT, archive)


@pytest.mark.slow
def test_restore_is_atomic_when_the_leader_is_killed(tmp_path: Path) -> None:
    kill_during_restore(tmp_path / "kill", [0.05, 0.15])


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_restore_is_atomic_when_the_leader_is_killed_at_many_points_during_it(tmp_path: Path) -> None:
    kill_during_restore(
        tmp_path / "kill", [0.0, 0.02, 0.04, 0.06, 0.08, 0.1, 0.12, 0.14, 0.16, 0.2, 0.25, 0.3, 0.5, 0.8]
    )


def run_cli(node: Any, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": node.cluster.token})
    return subprocess.run(
        [BINARY, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
    )


def test_cli_saves_inspects_and_restores_a_snapshot(cluster: KVCluster, tmp_path: Path) -> None:
    leader, standby = cluster.leader(), cluster.standbys()[0]
    path = str(tmp_path / "backup.snap")
    leader.put("cli", value="saved")
    assert run_cli(standby, "operator", "raft", "snapshot", "save", path).returncode == 0
    inspected = run_cli(standby, "operator", "raft", "snapshot", "inspect", "-format=json", path)
    assert json.loads(inspected.stdout)["records"] > 0
    leader.put("cli", value="later")
    restored = run_cli(standby, "operator", "raft", "snapshot", "restore", path)  # redirected to the active node
    assert restored.returncode == 0
    assert "\nSuccess! The snapshot taken at " in restored.stderr
    assert standby.get("cli") == {"value": "saved"}
    # If the server dies during a save, no file is left.
    with running_kv_cluster(tmp_path / "dies", 1) as nodes:
        only = nodes.leader()
        for number in range(30):
            only.put(f"filler/{number}", value=secrets.token_hex(400_000))
        process = subprocess.Popen(
            [BINARY, "operator", "raft", "snapshot", "save", f"{path}2"], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            env=clean_environment(only.folder, {"VAULT_ADDR": only.address, "VAULT_TOKEN": nodes.token}),
        )  # fmt: skip
        nodes.eventually(
            lambda: Path(f"{path}2.incomplete").exists() or Path(f"{path}2").exists(), "the save has begun"
        )
        nodes.kill(only)
        _, errors = process.communicate(timeout=30)
        if not Path(f"{path}2").exists():
            assert process.returncode == 2
            assert b"Error taking the snapshot" in errors
