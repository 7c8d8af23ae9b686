"""Worker processes of a real server, whose client connections alternate between two workers."""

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
from support.harness.audit import read_audit_entries
from support.harness.clusters.kv_cluster import KVCluster, KVNode, running_kv_cluster
from support.harness.clusters.workers import is_process_running, workers, write_workers_only_command

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KVCluster]:
    directory = tmp_path_factory.mktemp("w")
    (directory / "audit").mkdir()
    with running_kv_cluster(
        directory, 1, extra=f'audit_file_dirs = ["{directory}/audit"]\n', binary=write_workers_only_command(directory)
    ) as cluster:
        yield cluster


@pytest.fixture
def node(nodes: KVCluster) -> KVNode:
    (only_node,) = nodes
    nodes.eventually(lambda: len(workers(only_node)) == 2, "two workers serve")
    only_node.put("a", x="1")
    return only_node


class Client:
    """A keep-alive connection. Two consecutive connections are served by different workers."""

    def __init__(self, node: KVNode, token: str) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        self._token = token

    def get(self, path: str) -> int:
        self._connection.request("GET", f"/v1/{path}", headers={"X-Vault-Token": self._token})
        response = self._connection.getresponse()
        response.read()
        return response.status

    def close(self) -> None:
        self._connection.close()


ConnectPair = Callable[[str], list[Client]]


@pytest.fixture
def connect_pair(node: KVNode) -> Iterator[ConnectPair]:
    clients: list[Client] = []

    def connect(token: str) -> list[Client]:
        clients.extend(Client(node, token) for _ in range(2))
        return clients[-2:]

    yield connect
    for client in clients:
        client.close()


def test_workers_serve_the_same_paths_as_the_core_process(node: KVNode) -> None:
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


def test_snapshot_is_relayed_and_a_restore_replaces_the_workers_state(
    node: KVNode, connect_pair: ConnectPair, nodes: KVCluster
) -> None:
    node.put("kept", x="1")
    pair = connect_pair(nodes.token)
    saved = node.request("GET", "sys/storage/raft/snapshot")
    assert (saved.status, saved.raw[:2]) == (200, b"\x1f\x8b"), saved
    node.put("later", x="2")
    assert [client.get("kv/data/later") for client in pair] == [200, 200]
    restored = node.request("POST", "sys/storage/raft/snapshot", saved.raw)
    assert restored.status == 204, restored
    assert [client.get("kv/data/later") for client in pair] == [404, 404]
    assert [client.get("kv/data/kept") for client in pair] == [200, 200]


def test_log_stream_and_profiles_are_relayed(node: KVNode, connect_pair: ConnectPair, nodes: KVCluster) -> None:
    """A stream opened through a worker includes messages below the node's log level, and those of workers."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
    token = {"X-Vault-Token": nodes.token}
    connection.request("GET", "/v1/sys/monitor?log_level=debug&log_format=json", headers=token)
    response = connection.getresponse()
    assert response.status == 200
    assert node.request("POST", "sys/mounts/followed", {"type": "kv"}).status == 204
    while json.loads(response.readline())["@message"] != "mounted":
        pass
    connection.close()
    assert node.request("GET", "sys/monitor?log_level=loud").status == 400
    assert node.request("GET", "sys/pprof/goroutine?debug=1").raw.startswith(b"count/count\n")


def test_disconnect_frees_a_watch_slot(node: KVNode, nodes: KVCluster) -> None:
    """The limit of sixteen watches per token also applies through workers."""
    body = json.dumps({"paths": {"kv/data/none": 0}})

    def start_watch() -> tuple[http.client.HTTPConnection, int]:
        connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)
        connection.request("POST", "/v1/sys/watch", body, {"X-Vault-Token": nodes.token})
        return connection, connection.getresponse().status

    def is_free() -> bool:
        connection, status = start_watch()
        connection.close()
        return status == 200

    watches = [start_watch() for _ in range(17)]
    assert [status for _, status in watches] == [200] * 16 + [429]
    for connection, _ in watches:
        connection.close()
    nodes.eventually(is_free, "a place is free")


def test_acknowledged_policy_change_or_revocation_applies_on_every_worker(
    node: KVNode, connect_pair: ConnectPair
) -> None:
    allowing, denying = (
        {"policy": f'path "kv/data/a" {{ capabilities = ["{capability}"] }}'} for capability in ("read", "list")
    )
    for number in range(20):
        assert node.request("PUT", f"sys/policies/acl/p{number}", allowing).status == 204
        token = node.request("POST", "auth/token/create", {"policies": [f"p{number}"]}).body["auth"]["client_token"]
        pair = connect_pair(token)
        assert [client.get("kv/data/a") for client in pair] == [200, 200]
        if number % 2:
            assert node.request("PUT", f"sys/policies/acl/p{number}", denying).status == 204
        else:
            assert node.request("POST", "auth/token/revoke", {"token": token}).status == 204
        assert [client.get("kv/data/a") for client in pair] == [403, 403]


def test_workers_keep_serving_reads_after_a_rekey_without_restarting(
    nodes: KVCluster, node: KVNode, connect_pair: ConnectPair
) -> None:
    pair, before = connect_pair(nodes.token), workers(node)
    started = nodes.root(node, "PUT", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}).body
    completed = nodes.root(node, "PUT", "sys/rekey/update", {"key": nodes.shares[0], "nonce": started["nonce"]}).body
    nodes.shares[0] = completed["keys_base64"][0]
    node.put("rekeyed", x="1")
    for _ in range(3):
        assert [client.get("kv/data/rekeyed") for client in pair] == [200, 200]
    assert workers(node) == before


@pytest.mark.parametrize(
    ("path", "grouping"),
    [
        ("kv/data/a", {}),
        ("sys/policies/acl/default", {}),
        ("kv/data/a", {"group_by": "entity_then_none", "rate": 1000, "secondary_rate": 5}),
    ],
)
def test_rate_limit_is_shared_by_all_workers(
    path: str, grouping: dict[str, object], node: KVNode, connect_pair: ConnectPair, nodes: KVCluster
) -> None:
    """This includes a request that a worker counts and then has to forward."""
    quota = {"path": path, "rate": 5, "interval": "1h", **grouping}
    assert node.request("POST", "sys/quotas/rate-limit/few", quota).status == 204
    first, second = connect_pair(nodes.token)
    statuses = [client.get(path) for client in (first, second) * 4]
    assert sorted(statuses) == [200] * 5 + [429] * 3
    assert node.request("DELETE", "sys/quotas/rate-limit/few").status == 204


def test_metrics_aggregate_all_workers(node: KVNode, connect_pair: ConnectPair, nodes: KVCluster) -> None:
    assert node.request("POST", "sys/mounts/counted", {"type": "kv"}).status == 204

    def count_handled(operation: str) -> int:
        text = node.request("GET", "sys/metrics?format=prometheus").raw.decode()
        match = re.search(rf"^vault_route_{operation}_counted__count (\d+)", text, re.MULTILINE)
        return 0 if match is None else int(match[1])

    for client in connect_pair(nodes.token):
        for _ in range(5):
            assert client.get("counted/a") == 404
    assert node.request("PUT", "counted/a", {"x": "1"}).status == 204
    nodes.eventually(lambda: count_handled("read") >= 10, "all reads are counted")
    assert (count_handled("read"), count_handled("create")) == (10, 1)


def test_statuses_violations_and_timers_of_workers_are_counted_once(node, connect_pair, nodes) -> None:
    def read_counts() -> list[int]:
        text = node.request("GET", "sys/metrics?format=prometheus").raw.decode()
        series = ('status_code{code="405"', 'violation{.*name="counted"', "policy_get_policy_count")
        return [sum(map(int, re.findall(rf"^vault_\w*{each}\S* (\d+)", text, re.MULTILINE))) for each in series]

    path = "sys/policies/acl/default"
    assert (
        node.request("POST", "sys/quotas/rate-limit/counted", {"path": path, "rate": 2, "interval": "1h"}).status == 204
    )
    expected = [count + increase for count, increase in zip(read_counts(), (6, 4, 2), strict=True)]
    first, second = connect_pair(nodes.token)
    for client in (first, second) * 3:
        client.get(path)
        assert client.get("sys/tools/random") == 405
    assert node.request("DELETE", "sys/quotas/rate-limit/counted").status == 204
    nodes.eventually(lambda: read_counts() == expected, "all requests are counted")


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


def test_requests_served_by_workers_are_audited(node: KVNode, connect_pair: ConnectPair, nodes: KVCluster) -> None:
    file = nodes.folder / "audit" / "log"
    pair = connect_pair(nodes.token)
    assert [client.get("kv/data/a") for client in pair] == [200, 200]
    device = {"type": "file", "options": {"file_path": str(file)}}
    assert node.request("PUT", "sys/audit/file", device).status == 204
    assert [client.get(path) for path in ("kv/data/a", "sys/policies/acl/default") for client in pair] == [200] * 4

    def count_entries() -> Counter[tuple[str, str, str]]:
        entries = read_audit_entries(file)
        return Counter((entry["type"], entry["request"]["path"], entry.get("error", "")) for entry in entries)

    nodes.eventually(lambda: count_entries()["response", "sys/policies/acl/default", ""] == 2, "the device has all")
    counts = {entry: count for entry, count in count_entries().items() if entry[1] != "sys/audit/file"}
    assert counts == {
        (kind, path, ""): 2 for kind in ("request", "response") for path in ("kv/data/a", "sys/policies/acl/default")
    }
    assert node.request("DELETE", "sys/audit/file").status == 204


def test_a_killed_worker_is_replaced(nodes: KVCluster, node: KVNode) -> None:
    assert node.process is not None
    descriptors = Path(f"/proc/{node.process.pid}/fd")
    before = len(list(descriptors.iterdir()))
    first, second = workers(node)
    os.kill(second, signal.SIGTERM)  # a service manager sends this to all processes at once
    os.kill(first, signal.SIGKILL)
    nodes.eventually(lambda: len(set(workers(node)) - {first}) == 2, "another worker serves")
    assert second in workers(node)
    assert [node.get("a") for _ in range(4)] == [{"x": "1"}] * 4
    nodes.eventually(lambda: len(list(descriptors.iterdir())) <= before, "nothing is left open")


def test_killed_worker_loses_no_acknowledged_write(nodes: KVCluster, node: KVNode) -> None:
    acknowledged: set[str] = set()
    is_over = threading.Event()

    def write(writer: int) -> None:
        for number in itertools.count():
            if is_over.is_set():
                return
            with contextlib.suppress(OSError):  # its worker was killed, so the outcome of this write is unknown
                name = f"{writer}-{number}"
                node.put(f"load/{name}", x=name)
                acknowledged.add(name)

    with ThreadPoolExecutor(4) as threads:
        futures = [threads.submit(write, number) for number in range(4)]
        try:
            for _ in range(2):
                nodes.eventually(
                    lambda start_count=len(acknowledged): len(acknowledged) >= start_count + 20,
                    "writes are acknowledged",
                )
                victim = workers(node)[0]
                os.kill(victim, signal.SIGKILL)
                nodes.eventually(lambda pid=victim: len(set(workers(node)) - {pid}) == 2, "another worker serves")
        finally:
            is_over.set()
        assert [future.result() for future in futures] == [None] * 4
    stored_keys = node.request("LIST", "kv/metadata/load").data["keys"]
    assert acknowledged <= set(stored_keys)


def test_sealing_stops_the_workers_and_closes_their_connections(
    nodes: KVCluster, node: KVNode, connect_pair: ConnectPair
) -> None:
    before = workers(node)
    pair = connect_pair(nodes.token)
    assert [client.get("kv/data/a") for client in pair] == [200, 200]
    assert node.request("PUT", "sys/seal").status == 204  # a worker forwards this request
    for client in pair:
        with contextlib.suppress(http.client.HTTPException, OSError):
            assert client.get("kv/data/a") == 503  # the request arrived before the worker closed the connection
    assert node.is_sealed
    nodes.eventually(
        lambda: not any(map(is_process_running, before)), "they have ended, and with them every connection"
    )
    nodes.unseal(node)


def test_workers_exit_when_the_core_process_is_killed(nodes: KVCluster, node: KVNode) -> None:
    pids = workers(node)
    nodes.kill(node)
    nodes.eventually(lambda: not any(map(is_process_running, pids)), "they have ended")
    nodes.start(node)
    nodes.unseal(node)
