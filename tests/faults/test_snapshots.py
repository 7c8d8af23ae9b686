"""Snapshots of clusters of real processes: saved under load, restored everywhere or nowhere."""

import base64
import contextlib
import http.client
import io
import json
import secrets
import subprocess
import tarfile
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from support.harness.clusters.cluster import PATIENT, STATIC_SEAL
from support.harness.clusters.kv_cluster import KVCluster, running_kv_cluster
from support.servers.server import BINARY, clean_environment

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture(scope="module")
def trio(tmp_path_factory: pytest.TempPathFactory):
    with running_kv_cluster(tmp_path_factory.mktemp("trio"), 3, environment=PATIENT) as nodes:
        yield nodes


def save(node) -> bytes:
    answer = node.request("GET", SNAPSHOT)
    assert answer.status == 200, answer
    assert answer.headers["Content-Type"] == "application/gzip"
    return answer.raw


def meta(archive: bytes) -> dict:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return json.load(opened.extractfile("meta.json"))


def test_any_node_saves_and_all_have_what_is_restored(trio: KVCluster) -> None:
    leader = trio.leader()
    leader.put("a", value="saved")
    old = leader.request("POST", "auth/token/create", {"policies": ["root"]}).body["auth"]["client_token"]
    archives = [save(node) for node in trio]
    assert all(meta(archive)["configuration"]["servers"] for archive in archives)
    leader.put("a", value="later")
    leader.put("b", value="later")
    newer = leader.request("POST", "auth/token/create", {"policies": ["root"]}).body["auth"]["client_token"]
    leader.request("POST", "sys/mounts/more", {"type": "kv"})
    for archive in archives:
        answer = trio.leader().request("PUT", SNAPSHOT, archive)
        assert (answer.status, answer.raw) == (204, b"")
        for node in trio:
            assert node.get("a") == {"value": "saved"}
            assert node.get("b") is None
            assert node.get("a", token=old) == {"value": "saved"}
            assert node.request("GET", "kv/data/a", token=newer).status == 403
            assert node.request("GET", "more/x").status == 404
        assert not any(node.is_sealed for node in trio)
    trio.leader().put("a", value="after")
    assert {node.get("a")["value"] for node in trio} == {"after"}
    assert trio.voters() == {node.name for node in trio}


def test_who_watches_sees_what_happens_at_other_nodes(trio: KVCluster) -> None:
    """A write at the leader, a snapshot that is restored, a leader that steps down."""
    leader = trio.leader()
    leader.put("watched", value="1")
    archive = save(leader)

    def watch(node, index: int | None) -> http.client.HTTPResponse:
        """The beginning of the answer: it comes as soon as the node looks after the question."""
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        question = json.dumps({"paths": {"kv/data/watched": index}, "wait": "60s"})
        headers = {"X-Vault-Token": trio.token, "Connection": "close"}
        connection.request("POST", "/v1/sys/watch", question, headers)
        answer = connection.getresponse()
        assert answer.status == 200
        return answer

    def answers(waiting: list[http.client.HTTPResponse]) -> list[dict[str, Any]]:
        return [json.loads(one.read())["data"] for one in waiting]

    def index(node, waiting: http.client.HTTPResponse, known: int | None) -> int:
        """The answer; a node that cannot reach the others for a moment wants to be asked again."""
        (answer,) = answers([waiting])
        return answer["changed"]["kv/data/watched"] if "ended" not in answer else index(node, watch(node, known), known)

    (known,) = {index(node, watch(node, None), None) for node in trio}
    waiting = [watch(node, known) for node in trio]
    leader.put("watched", value="2")
    (newer,) = {index(node, one, known) for node, one in zip(trio, waiting, strict=True)}
    assert newer > known
    waiting = [watch(node, newer) for node in trio]
    assert leader.request("PUT", SNAPSHOT, archive).status == 204
    assert all("ended" in one or one["changed"] for one in answers(waiting))
    leader = trio.leader()
    ((restored,),) = (one["changed"].values() for one in answers([watch(leader, None)]))
    waiting = [watch(leader, restored)]
    assert leader.request("PUT", "sys/step-down").status == 204
    assert answers(waiting) == [{"changed": {}, "refused": {}, "ended": "this node is no longer active; retry"}]


def test_a_standby_sends_restores_to_the_active_node(trio: KVCluster) -> None:
    leader, standby = trio.leader(), trio.standbys()[0]
    archive = save(standby)
    answer = standby.request("PUT", SNAPSHOT, archive)
    assert answer.status == 307
    assert answer.headers["Location"] == f"{leader.address}/v1/{SNAPSHOT}"
    large = standby.request("PUT", SNAPSHOT, io.BytesIO(bytes(64 << 20)), headers={"Content-Length": str(64 << 20)})
    assert large.status == 307


def test_who_may_not_is_refused_before_the_body(trio: KVCluster) -> None:
    for node in trio:
        for token in ("", "hvs.unknown"):
            size = str(1 << 40)
            answer = node.request("PUT", SNAPSHOT, io.BytesIO(b"x"), token=token, headers={"Content-Length": size})
            assert answer.status == 403
        assert node.request("GET", SNAPSHOT, token="").status == 403
    leader = trio.leader()
    leader.request("POST", "sys/policies/acl/saver", {"policy": f'path "{SNAPSHOT}" {{ capabilities = ["read"] }}'})
    saver = leader.request("POST", "auth/token/create", {"policies": ["saver"]}).body["auth"]["client_token"]
    archive = save(leader)
    assert leader.request("GET", SNAPSHOT, token=saver).status == 200
    assert leader.request("PUT", SNAPSHOT, archive, token=saver).status == 403
    assert leader.request("PUT", f"{SNAPSHOT}-force", archive, token=saver).status == 403


def test_other_paths_stay_bounded(trio: KVCluster) -> None:
    leader = trio.leader()
    for path in ("kv/data/a", f"{SNAPSHOT}/x", "sys/storage/raft/%73napshot"):
        size = str(1 << 40)
        assert leader.request("PUT", path, io.BytesIO(b"x"), headers={"Content-Length": size}).status == 413


@pytest.mark.parametrize("body", [b"", b"{}", b"no snapshot", b"\x1f\x8b" + bytes(100)])
def test_what_is_no_snapshot_is_refused(trio: KVCluster, body: bytes) -> None:
    for path in (SNAPSHOT, f"{SNAPSHOT}-force"):
        answer = trio.leader().request("PUT", path, body)
        assert answer.status == 400, answer
        assert answer.errors


def test_an_edited_snapshot_is_refused_and_nothing_changes(trio: KVCluster) -> None:
    leader = trio.leader()
    leader.put("edited", value="before")
    archive = save(leader)
    leader.put("edited", value="now")
    for part in range(0, 50, 7):
        at = len(archive) * part // 50 + 20
        for bad in (archive[:at], archive[:at] + bytes([archive[at] ^ 1]) + archive[at + 1 :]):
            answer = leader.request("PUT", SNAPSHOT, bad)
            assert answer.status == 400, (part, answer)
    assert leader.get("edited") == {"value": "now"}
    assert not list(leader.data.glob("staged/*"))


def test_a_snapshot_of_another_cluster_needs_force(trio: KVCluster, tmp_path: Path) -> None:
    """And onto another one with force: members stay, nodes are sealed, and the shares of the snapshot open them."""
    first = trio.leader()
    first.put("moved", value="from the first")
    archive = save(first)
    with running_kv_cluster(tmp_path / "other", 3) as other:
        leader = other.leader()
        leader.put("moved", value="of the other")
        answer = leader.request("PUT", SNAPSHOT, archive)
        assert answer.status == 400
        assert "snapshot-force" in answer.errors
        assert leader.get("moved") == {"value": "of the other"}
        assert leader.request("PUT", f"{SNAPSHOT}-force", archive).status == 204
        other.eventually(lambda: all(node.is_sealed for node in other), "all are sealed")
        assert leader.request("GET", "kv/data/moved").status == 503
        old = other.shares[0]
        other.token, other.shares[0] = trio.token, trio.shares[0]
        assert leader.request("PUT", "sys/unseal", {"key": old}, token="").status == 400
        for node in other:
            other.unseal(node)
        other.eventually(lambda: other.leader() is not None, "one is active again")
        for node in other:
            assert node.get("moved") == {"value": "from the first"}
        assert other.voters() == {node.name for node in other}
        other.leader().put("moved", value="after")
        assert {node.get("moved")["value"] for node in other} == {"after"}
        # Restarted, they are still that cluster.
        for node in other:
            other.stop(node)
        for node in other:
            other.start(node)
            other.unseal(node)
        assert other.leader().get("moved") == {"value": "after"}
    assert first.get("moved") == {"value": "from the first"}


def static_seal(tmp_path: Path) -> str:
    (tmp_path / "seal.key").write_bytes(secrets.token_bytes(32))
    return STATIC_SEAL.replace("{key}", f"file://{tmp_path}/seal.key")


@pytest.mark.slow
def test_a_seal_that_opens_by_itself_opens_what_was_restored(tmp_path: Path) -> None:
    seal = static_seal(tmp_path)
    with running_kv_cluster(tmp_path / "a", 1, seal) as first, running_kv_cluster(tmp_path / "b", 3, seal) as second:
        first.leader().put("moved", value="from a")
        archive = save(first.leader())
        leader = second.leader()
        assert leader.request("PUT", SNAPSHOT, archive).status == 400
        assert leader.request("PUT", f"{SNAPSHOT}-force", archive).status == 204
        second.token = first.token
        second.eventually(lambda: all(node.get("moved") == {"value": "from a"} for node in second), "all have it")
        assert second.voters() == {node.name for node in second}
        second.leader().put("moved", value="after")
        assert {node.get("moved")["value"] for node in second} == {"after"}


def test_a_snapshot_of_another_seal_is_refused_even_with_force(trio: KVCluster, tmp_path: Path) -> None:
    with running_kv_cluster(tmp_path / "c", 1, static_seal(tmp_path)) as other:
        archive = save(other.leader())
        answer = trio.leader().request("PUT", f"{SNAPSHOT}-force", archive)
        assert answer.status == 400
        assert "static" in answer.errors
        answer = other.leader().request("PUT", f"{SNAPSHOT}-force", save(trio.leader()))
        assert answer.status == 400
        (tmp_path / "d").mkdir()
        with running_kv_cluster(tmp_path / "d" / "n", 1, static_seal(tmp_path / "d")) as stranger:
            answer = stranger.leader().request("PUT", f"{SNAPSHOT}-force", archive)
            assert answer.status == 400
            assert "cannot unwrap" in answer.errors
        assert not trio.leader().is_sealed


def test_before_a_rekey(trio: KVCluster) -> None:
    leader = trio.leader()
    leader.put("rekeyed", value="before")
    archive, share = save(leader), trio.shares[0]
    begun = leader.request("PUT", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}, token="").body
    done = leader.request("PUT", "sys/rekey/update", {"key": share, "nonce": begun["nonce"]}, token="").body
    trio.shares[0] = done["keys_base64"][0]
    leader.put("rekeyed", value="after")
    assert leader.request("PUT", SNAPSHOT, archive).status == 400
    assert leader.request("PUT", f"{SNAPSHOT}-force", archive).status == 204
    trio.shares[0] = share
    trio.eventually(lambda: all(node.is_sealed for node in trio), "all are sealed")
    for node in trio:
        trio.unseal(node)
    trio.leader()
    trio.eventually(lambda: all(node.get("rekeyed") == {"value": "before"} for node in trio), "all have it")


def test_a_key_term_of_another_history(trio: KVCluster) -> None:
    """Two rotations give two keys of one number; each snapshot brings its own."""
    leader = trio.leader()
    leader.put("term", value="base")
    base = save(leader)
    leader.request("PUT", "sys/rotate")
    leader.put("term", value="first")
    first = save(leader)
    assert leader.request("PUT", SNAPSHOT, base).status == 204
    leader = trio.leader()
    leader.request("PUT", "sys/rotate")
    leader.put("term", value="second")
    assert leader.request("PUT", SNAPSHOT, first).status == 204
    trio.eventually(lambda: all(node.get("term") == {"value": "first"} for node in trio), "all read the first")
    trio.leader().put("term", value="third")
    assert {node.get("term")["value"] for node in trio} == {"third"}


def test_hvac(trio: KVCluster) -> None:
    import hvac

    leader = trio.leader()
    client = hvac.Client(url=leader.address, token=trio.token)
    leader.put("hvac", value="saved")
    taken = client.sys.take_raft_snapshot()
    assert taken.status_code == 200
    archive = b"".join(taken.iter_content(1 << 16))
    leader.put("hvac", value="later")
    assert client.sys.restore_raft_snapshot(archive).status_code == 204
    assert leader.get("hvac") == {"value": "saved"}
    leader = trio.leader()
    leader.put("hvac", value="later")
    assert client.sys.force_restore_raft_snapshot(archive).status_code == 204
    assert leader.get("hvac") == {"value": "saved"}
    assert not leader.is_sealed  # the keys are today's
    standby = hvac.Client(url=trio.standbys()[0].address, token=trio.token)
    assert standby.sys.restore_raft_snapshot(archive).status_code == 204  # follows the redirect
    client.adapter.close()
    standby.adapter.close()


def test_what_the_archive_tells(trio: KVCluster) -> None:
    told = meta(save(trio.leader()))
    assert told["version"] == LATEST_FORMAT, "all nodes read it"
    assert told["seal"] == {"type": "shamir", "shares": 1, "threshold": 1}
    assert told["keyring"]["term"] >= 1
    assert told["cluster_id"]
    assert {server["node_id"] for server in told["configuration"]["servers"]} == {node.name for node in trio}
    text = json.dumps(told)
    for secret in (trio.token, trio.shares[0], base64.b64decode(trio.shares[0]).hex()):
        assert secret not in text


def numbered(node, folder: str) -> dict[int, str]:
    listed = node.request("LIST", f"kv/metadata/{folder}/")
    names = listed.data["keys"] if listed.status == 200 else []
    return {int(name): node.get(f"{folder}/{name}")["value"] for name in names}


def test_saved_under_load_it_is_one_moment(trio: KVCluster) -> None:
    """One writer counts up; whatever a snapshot holds of that is a beginning of it, and no acknowledged write is missing."""
    leader = trio.leader()
    done, stop = [-1], threading.Event()

    def count() -> None:
        while not stop.is_set():
            leader.put(f"count/{done[0] + 1}", value=str(done[0] + 1))
            done[0] += 1

    writer = threading.Thread(target=count)
    writer.start()
    try:
        archives = []
        for node in (*trio, *trio):
            trio.eventually(lambda: done[0] >= 5 + 5 * len(archives), "writes go on")
            before = done[0]
            archives.append((before, save(node), done[0]))
    finally:
        stop.set()
        writer.join(30)
    for before, archive, after in archives:
        assert trio.leader().request("PUT", SNAPSHOT, archive).status == 204
        for node in trio:
            found = numbered(node, "count")
            assert sorted(found) == list(range(len(found)))
            assert all(found[number] == str(number) for number in found)
            assert before + 1 <= len(found) <= after + 2


def test_two_restores_at_once(trio: KVCluster) -> None:
    leader = trio.leader()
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
    seen = {node.get("which")["value"] for node in trio}
    assert len(seen) == 1
    if outcomes[0] != outcomes[1]:
        assert seen == {"one" if outcomes[0] == 204 else "two"}


@pytest.mark.slow
def test_nodes_come_and_go_meanwhile(tmp_path: Path) -> None:
    with running_kv_cluster(tmp_path / "cluster", 3) as nodes:
        leader = nodes.leader()
        for number in range(10):
            leader.put(f"filler/{number}", value=secrets.token_hex(200_000))
        leader.put("k", value="saved")
        archive = save(leader)
        leader.put("k", value="later")
        gone = nodes.standbys()[0]
        late = nodes.add()
        nodes.start(late)
        outcomes = []

        def restore() -> None:
            outcomes.append(leader.request("PUT", SNAPSHOT, archive).status)

        thread = threading.Thread(target=restore)
        thread.start()
        removed = leader.request("POST", "sys/storage/raft/remove-peer", {"server_id": gone.name})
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
        if removed.status != 204:  # the log took nothing while the entry was on its way
            nodes.eventually(
                lambda: nodes.leader().request("POST", "sys/storage/raft/remove-peer", {"server_id": gone.name}).status == 204,
                "the node can be removed",
            )  # fmt: skip
        nodes.stop(gone)
        left = [node for node in nodes if node is not gone]
        nodes.eventually(lambda: nodes.voters() == {node.name for node in left}, "the new node votes")
        nodes.eventually(
            lambda: all(node.get("k") == {"value": "saved"} for node in left), "all have what was restored"
        )
        assert len(numbered(late, "filler")) == 10


def kill_amid_restore(folder: Path, delays: list[float]) -> None:
    """Whatever the moment: all nodes come to one of the two states, whole, and go on."""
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
            thread = threading.Thread(target=ask_quietly, args=(leader, archive))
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
            states = [(len(numbered(node, "old")), len(numbered(node, "new"))) for node in nodes]
            assert states[0] in {(size, 0), (0, size)}, states
            assert len(set(states)) == 1, states
            seen.add(states[0])
            assert second.request("PUT", SNAPSHOT, current).status == 204
        assert nodes.voters() == {node.name for node in nodes}
        print("outcomes", seen)


def ask_quietly(node, archive: bytes) -> None:
    with contextlib.suppress(OSError):
        node.request("PUT", SNAPSHOT, archive)


@pytest.mark.slow
def test_a_leader_is_killed_amid_a_restore(tmp_path: Path) -> None:
    kill_amid_restore(tmp_path / "kill", [0.05, 0.15])


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_leaders_are_killed_amid_restores(tmp_path: Path) -> None:
    kill_amid_restore(tmp_path / "kill", [0.0, 0.02, 0.04, 0.06, 0.08, 0.1, 0.12, 0.14, 0.16, 0.2, 0.25, 0.3, 0.5, 0.8])


def strongroom(node: Any, *arguments: str) -> subprocess.CompletedProcess[str]:
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": node.cluster.token})
    return subprocess.run(
        [BINARY, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
    )


def test_the_command_line(trio: KVCluster, tmp_path: Path) -> None:
    leader, standby = trio.leader(), trio.standbys()[0]
    path = str(tmp_path / "backup.snap")
    leader.put("cli", value="saved")
    assert strongroom(standby, "operator", "raft", "snapshot", "save", path).returncode == 0
    inspected = strongroom(standby, "operator", "raft", "snapshot", "inspect", "-format=json", path)
    assert json.loads(inspected.stdout)["records"] > 0
    leader.put("cli", value="later")
    restored = strongroom(standby, "operator", "raft", "snapshot", "restore", path)  # which points to the active node
    assert restored.returncode == 0
    assert restored.stderr.startswith("Success! The snapshot of ")
    assert standby.get("cli") == {"value": "saved"}
    # A server that dies amid a save: no file.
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
