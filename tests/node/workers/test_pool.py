"""Workers of a real server: its clients are served by two of them, in turn."""

import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.harness.audit import entries_in
from support.harness.clusters.kv_cluster import KVCluster, KVNode, running_kv_cluster
from support.harness.clusters.workers import lives, only_workers, workers

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KVCluster]:
    folder = tmp_path_factory.mktemp("w")
    (folder / "audit").mkdir()
    with running_kv_cluster(
        folder, 1, extra=f'audit_file_dirs = ["{folder}/audit"]\n', binary=only_workers(folder)
    ) as made:
        yield made


@pytest.fixture
def node(nodes: KVCluster) -> KVNode:
    (one,) = nodes
    nodes.eventually(lambda: len(workers(one)) == 2, "two workers serve")
    one.put("a", x="1")
    return one


class Client:
    """A keep-alive connection. Two that are opened one after the other are served by two workers."""

    def __init__(self, node: KVNode, token: str) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        self._token = token

    def get(self, path: str) -> int:
        self._connection.request("GET", f"/v1/{path}", headers={"X-Vault-Token": self._token})
        answer = self._connection.getresponse()
        answer.read()
        return answer.status

    def close(self) -> None:
        self._connection.close()


MakePair = Callable[[str], list[Client]]


@pytest.fixture
def make_pair(node: KVNode) -> Iterator[MakePair]:
    made: list[Client] = []

    def make(token: str) -> list[Client]:
        made.extend(Client(node, token) for _ in range(2))
        return made[-2:]

    yield make
    for client in made:
        client.close()


def test_workers_answer_what_the_node_does(node: KVNode) -> None:
    for _ in range(2):
        assert node.get("a") == {"x": "1"}
        assert node.get("b") is None
        assert node.cluster.health(node) == 200
        assert node.request("GET", "sys/seal-status").body["sealed"] is False
        assert node.request("GET", "sys/leader").body["is_self"] is True
        for path in ("sys/storage/raft/configuration", "sys/config/state/sanitized", "sys/key-status", "sys/host-info"):
            assert node.request("GET", path).status == 200, path
        assert node.request("PUT", "sys/wrapping/lookup", {"token": "none"}).status == 400
        assert node.request("GET", "kv/data/a", headers={"X-Vault-No-Request-Forwarding": "true"}).status == 200
        assert (
            node.request("PUT", "kv/data/c", {"data": {}}, headers={"X-Vault-No-Request-Forwarding": "true"}).status
            == 200
        )


def test_a_snapshot_passes_through_and_replaces_what_they_read(
    node: KVNode, make_pair: MakePair, nodes: KVCluster
) -> None:
    node.put("kept", x="1")
    pair = make_pair(nodes.token)
    saved = node.request("GET", "sys/storage/raft/snapshot")
    assert (saved.status, saved.raw[:2]) == (200, b"\x1f\x8b"), saved
    node.put("later", x="2")
    assert [client.get("kv/data/later") for client in pair] == [200, 200]
    restored = node.request("POST", "sys/storage/raft/snapshot", saved.raw)
    assert restored.status == 204, restored
    assert [client.get("kv/data/later") for client in pair] == [404, 404]
    assert [client.get("kv/data/kept") for client in pair] == [200, 200]


def test_the_log_passes_through(node: KVNode, make_pair: MakePair, nodes: KVCluster) -> None:
    """Followed through a worker, it also has what the node itself does not write, and what workers say."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
    token = {"X-Vault-Token": nodes.token}
    connection.request("GET", "/v1/sys/monitor?log_level=debug&log_format=json", headers=token)
    answer = connection.getresponse()
    assert answer.status == 200
    assert node.request("POST", "sys/mounts/followed", {"type": "kv"}).status == 204
    while json.loads(answer.readline())["@message"] != "mounted":
        pass
    connection.close()
    assert node.request("GET", "sys/monitor?log_level=loud").status == 400
    assert node.request("GET", "sys/pprof/goroutine?debug=1").raw.startswith(b"count/count\n")


def test_who_hangs_up_leaves_a_place_to_watch(node: KVNode, nodes: KVCluster) -> None:
    """Also through a worker: a token has sixteen."""
    question = json.dumps({"paths": {"kv/data/none": 0}})

    def ask() -> tuple[http.client.HTTPConnection, int]:
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        connection.request("POST", "/v1/sys/watch", question, {"X-Vault-Token": nodes.token})
        return connection, connection.getresponse().status

    def is_free() -> bool:
        connection, status = ask()
        connection.close()
        return status == 200

    asked = [ask() for _ in range(17)]
    assert [status for _, status in asked] == [200] * 16 + [429]
    for connection, _ in asked:
        connection.close()
    nodes.eventually(is_free, "a place is free")


def test_changes_count_everywhere_once_they_are_acknowledged(node: KVNode, make_pair: MakePair) -> None:
    may, may_not = ({"policy": f'path "kv/data/a" {{ capabilities = ["{what}"] }}'} for what in ("read", "list"))
    for number in range(20):
        assert node.request("PUT", f"sys/policies/acl/p{number}", may).status == 204
        token = node.request("POST", "auth/token/create", {"policies": [f"p{number}"]}).body["auth"]["client_token"]
        pair = make_pair(token)
        assert [client.get("kv/data/a") for client in pair] == [200, 200]
        if number % 2:
            assert node.request("PUT", f"sys/policies/acl/p{number}", may_not).status == 204
        else:
            assert node.request("POST", "auth/token/revoke", {"token": token}).status == 204
        assert [client.get("kv/data/a") for client in pair] == [403, 403]


def test_workers_follow_a_rekey_and_go_on(nodes: KVCluster, node: KVNode, make_pair: MakePair) -> None:
    pair, before = make_pair(nodes.token), workers(node)
    begun = node.request("PUT", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}).body
    done = node.request("PUT", "sys/rekey/update", {"key": nodes.shares[0], "nonce": begun["nonce"]}).body
    nodes.shares[0] = done["keys_base64"][0]
    node.put("rekeyed", x="1")
    for _ in range(3):
        assert [client.get("kv/data/rekeyed") for client in pair] == [200, 200]
    assert workers(node) == before


@pytest.mark.parametrize("path", ["kv/data/a", "sys/policies/acl/default"])
def test_a_rate_limit_is_the_node_s(path: str, node: KVNode, make_pair: MakePair, nodes: KVCluster) -> None:
    """Also where a worker counts a request first, and then finds that it has to pass it on."""
    assert node.request("POST", "sys/quotas/rate-limit/few", {"path": path, "rate": 5, "interval": "1h"}).status == 204
    first, second = make_pair(nodes.token)
    answers = [client.get(path) for client in (first, second) * 4]
    assert sorted(answers) == [200] * 5 + [429] * 3
    assert node.request("DELETE", "sys/quotas/rate-limit/few").status == 204


def test_metrics_are_the_node_s(node: KVNode, make_pair: MakePair, nodes: KVCluster) -> None:
    assert node.request("POST", "sys/mounts/counted", {"type": "kv"}).status == 204

    def handled(operation: str) -> int:
        text = node.request("GET", "sys/metrics?format=prometheus").raw.decode()
        found = re.search(rf"^vault_route_{operation}_counted__count (\d+)", text, re.MULTILINE)
        return 0 if found is None else int(found[1])

    for client in make_pair(nodes.token):
        for _ in range(5):
            assert client.get("counted/a") == 404
    assert node.request("PUT", "counted/a", {"x": "1"}).status == 204
    nodes.eventually(lambda: handled("read") >= 10, "all reads are counted")
    assert (handled("read"), handled("create")) == (10, 1)


def test_stall_of_a_worker_or_the_core_process_is_logged_and_counted(node: KVNode, nodes: KVCluster) -> None:
    def read_stalled_milliseconds() -> float:
        text = node.request("GET", "sys/metrics?format=prometheus").raw.decode()
        return float(re.findall(r"^vault_runtime_loop_stall_sum (\S+)", text, re.MULTILINE)[0])

    worker = workers(node)[0]
    for pid, ending in ((worker, f"worker={worker}"), (node.process.pid, "")):
        expected = read_stalled_milliseconds() + 300
        os.kill(pid, signal.SIGSTOP)
        threading.Event().wait(0.3)
        os.kill(pid, signal.SIGCONT)
        nodes.eventually(lambda: read_stalled_milliseconds() >= expected, "the stall is counted")
        line = re.compile(f"event loop stalled.*{ending}$", re.MULTILINE)
        nodes.eventually(lambda: line.search(node.log), "the stall is logged")


def test_what_they_answer_is_in_the_node_s_audit_log(node: KVNode, make_pair: MakePair, nodes: KVCluster) -> None:
    file = nodes.folder / "audit" / "log"
    pair = make_pair(nodes.token)
    assert [client.get("kv/data/a") for client in pair] == [200, 200]
    device = {"type": "file", "options": {"file_path": str(file)}}
    assert node.request("PUT", "sys/audit/file", device).status == 204
    assert [client.get(path) for path in ("kv/data/a", "sys/policies/acl/default") for client in pair] == [200] * 4

    def told() -> Counter[tuple[str, str, str]]:
        entries = entries_in(file)
        return Counter((entry["type"], entry["request"]["path"], entry.get("error", "")) for entry in entries)

    nodes.eventually(lambda: told()["response", "sys/policies/acl/default", ""] == 2, "the device has all")
    found = {entry: count for entry, count in told().items() if entry[1] != "sys/audit/file"}
    assert found == {
        (kind, path, ""): 2 for kind in ("request", "response") for path in ("kv/data/a", "sys/policies/acl/default")
    }
    assert node.request("DELETE", "sys/audit/file").status == 204


def test_a_killed_worker_is_replaced(nodes: KVCluster, node: KVNode) -> None:
    assert node.process is not None
    descriptors = Path(f"/proc/{node.process.pid}/fd")
    before = len(list(descriptors.iterdir()))
    first, second = workers(node)
    os.kill(second, signal.SIGTERM)  # as a service manager sends to all processes at once
    os.kill(first, signal.SIGKILL)
    nodes.eventually(lambda: len(set(workers(node)) - {first}) == 2, "another worker serves")
    assert second in workers(node)
    assert [node.get("a") for _ in range(4)] == [{"x": "1"}] * 4
    nodes.eventually(lambda: len(list(descriptors.iterdir())) <= before, "nothing is left open")


def test_nothing_acknowledged_is_lost_with_a_worker(nodes: KVCluster, node: KVNode) -> None:
    acknowledged: set[str] = set()
    is_over = threading.Event()

    def write(writer: int) -> None:
        for number in itertools.count():
            if is_over.is_set():
                return
            with contextlib.suppress(OSError):  # its worker was killed: whether that one was written, nobody knows
                name = f"{writer}-{number}"
                node.put(f"load/{name}", x=name)
                acknowledged.add(name)

    with ThreadPoolExecutor(4) as threads:
        writing = [threads.submit(write, number) for number in range(4)]
        try:
            for _ in range(2):
                nodes.eventually(lambda so_far=len(acknowledged): len(acknowledged) >= so_far + 20, "writes go on")
                victim = workers(node)[0]
                os.kill(victim, signal.SIGKILL)
                nodes.eventually(lambda pid=victim: len(set(workers(node)) - {pid}) == 2, "another worker serves")
        finally:
            is_over.set()
        assert [done.result() for done in writing] == [None] * 4
    found = node.request("LIST", "kv/metadata/load").data["keys"]
    assert acknowledged <= set(found)


def test_sealing_ends_them_and_every_connection(nodes: KVCluster, node: KVNode, make_pair: MakePair) -> None:
    before = workers(node)
    pair = make_pair(nodes.token)
    assert [client.get("kv/data/a") for client in pair] == [200, 200]
    assert node.request("PUT", "sys/seal").status == 204  # which a worker passes on
    for client in pair:
        with contextlib.suppress(http.client.HTTPException, OSError):
            assert client.get("kv/data/a") == 503  # it came before its worker could hang up
    assert node.is_sealed
    nodes.eventually(lambda: not any(map(lives, before)), "they have ended, and with them every connection")
    nodes.unseal(node)


def test_without_the_core_process_nobody_answers(nodes: KVCluster, node: KVNode) -> None:
    left = workers(node)
    nodes.kill(node)
    nodes.eventually(lambda: not any(map(lives, left)), "they have ended")
    nodes.start(node)
    nodes.unseal(node)
