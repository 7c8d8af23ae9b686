"""Full disks under load in a cluster of real processes: no acknowledged write is lost, and no node exits."""

import http.client
import json
import re
import threading
import time
from pathlib import Path
from typing import Self

import pytest
from support.harness.clusters.cluster import Cluster, Node, NoResponse
from support.harness.faults.tiny_disk import tiny_disks

WRITERS = 6
VALUE = "v" * 40_000
# One disk size with little free space beyond the reserve, and one with space for the whole load.
SMALL, LARGE = 130, 700  # mebibytes
# A node checks its free space once a second. The small disk's reserve is a journal segment and another 10 MiB, so a
# slow load must use less than that between two checks. This one writes at most 2.4 MB a second.
SLOW_PAUSE_SECONDS = 0.1


class Load:
    """Threads that write numbered secrets through all nodes, and record the results."""

    def __init__(self, cluster: Cluster, pause_seconds: float = 0.0) -> None:
        self.cluster = cluster
        self._pause_seconds = pause_seconds
        self.acknowledged: set[str] = set()
        self.rejections: list[str] = []
        self.unexpected: list[tuple[int, bytes]] = []
        self._is_stopping = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(number,)) for number in range(WRITERS)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_raised: object) -> None:
        self.stop()

    def stop(self) -> None:
        self._is_stopping.set()
        for thread in self._threads:
            thread.join(60)
            assert not thread.is_alive()

    def _write(self, writer: int) -> None:
        nodes = [*self.cluster]
        headers = {"X-Vault-Token": self.cluster.token, "Content-Type": "application/json"}
        number = 0
        while not self._is_stopping.wait(self._pause_seconds):
            number += 1
            name = f"{writer}-{number}"
            node = nodes[number % len(nodes)]
            connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=30)
            try:
                body = json.dumps({"data": {"name": name, "value": VALUE}})
                connection.request("POST", f"/v1/full/data/{name}", body, headers)
                response = connection.getresponse()
                self._record_response(name, response.status, response.read())
            finally:
                connection.close()

    def _record_response(self, name: str, status: int, body: bytes) -> None:
        if status == 200:
            self.acknowledged.add(name)
        elif status == 503:
            self.rejections.append(json.loads(body)["errors"][0])
            time.sleep(0.05)  # a client backs off after this error
        else:
            self.unexpected.append((status, body))


def prepare(cluster: Cluster) -> None:
    cluster.bootstrap()
    cluster.root(cluster["n0"], "POST", "sys/mounts/full", {"type": "kv", "options": {"version": "2"}})
    cluster.wait(lambda: all(_succeeds(cluster, node, "GET", "full/config") for node in cluster), "the mount is known")


def _succeeds(cluster: Cluster, node: Node, method: str, path: str, body: object = None) -> bool:
    try:
        return node.request(method, path, body, cluster.token, seconds=20).status < 300
    except NoResponse:
        return False


def assert_no_loss(cluster: Cluster, load: Load) -> None:
    """Check that every node has all acknowledged writes, and that no node exited."""
    assert not load.unexpected
    assert all(node.is_running for node in cluster)
    for node in cluster:
        names = set(cluster.root(node, "LIST", "full/metadata/").data["keys"])
        assert not load.acknowledged - names, node.name
    for number, name in enumerate(sorted(load.acknowledged)):
        if number % 7 == 0:
            node = [*cluster][number % 3]
            assert cluster.root(node, "GET", f"full/data/{name}").data["data"]["name"] == name
    assert not any("consensus stopped" in node.log or "Traceback" in node.log for node in cluster)


def list_data_directories(cluster: Cluster, *names: str) -> list[Path]:
    return [cluster[name].folder / "data" for name in names]


def can_write(cluster: Cluster, node: Node) -> bool:
    return _succeeds(cluster, node, "POST", "full/data/probe", {"data": {"value": "x"}})


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_slowly_filling_disks_reject_writes_and_keep_serving_reads(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    with tiny_disks(*list_data_directories(cluster, "n0", "n1", "n2"), mebibytes=SMALL) as disks:
        try:
            prepare(cluster)
            with Load(cluster, SLOW_PAUSE_SECONDS) as load:
                cluster.wait(lambda: len(load.rejections) > 50, "the disks are nearly full", 120)
                assert any("no space left" in reason for reason in load.rejections)
                cluster.wait(lambda: all(_can_read(cluster, node) for node in cluster), "the standbys are up to date")
                for node in [*cluster] * 10:
                    assert _can_read(cluster, node), node.name
                for disk in disks:
                    disk.resize(LARGE)
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes are acknowledged", 60)
                load.stop()
                assert_no_loss(cluster, load)
                assert any("disk nearly full" in node.log for node in cluster)
                assert not any("disk full" in node.log for node in cluster)
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("left_bytes", [0, 400_000, 3_000_000])
def test_suddenly_full_disks_lose_no_acknowledged_write(tmp_path: Path, left_bytes: int) -> None:
    """Another program fills the disks three times, at arbitrary points in the nodes' writes."""
    cluster = Cluster(tmp_path)
    with tiny_disks(*list_data_directories(cluster, "n0", "n1", "n2"), mebibytes=LARGE) as disks:
        try:
            prepare(cluster)
            with Load(cluster) as load:
                for turn in range(3):
                    before, rejected = len(load.acknowledged), len(load.rejections)
                    cluster.wait(
                        lambda before=before: len(load.acknowledged) > before + 100 * turn + 20,
                        "writes are acknowledged",
                        60,
                    )
                    for disk in disks:
                        disk.fill(left_bytes)
                    cluster.wait(
                        lambda rejected=rejected: len(load.rejections) > rejected + 10, "the disks are full", 60
                    )
                    for disk in disks:
                        disk.empty()
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes are acknowledged", 60)
                load.stop()
                cluster.wait(lambda: all(can_write(cluster, node) for node in cluster), "every node accepts writes", 60)
                assert_no_loss(cluster, load)
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_full_disk_error_states_the_required_space_and_writes_resume(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    with tiny_disks(*list_data_directories(cluster, "n0", "n1", "n2"), mebibytes=160) as disks:
        try:
            prepare(cluster)
            for disk in disks:
                disk.fill(1 << 20)
            cluster.wait(lambda: not can_write(cluster, cluster["n0"]), "the disks are full")
            began = time.monotonic()
            response = cluster["n1"].request("POST", "full/data/probe", {"data": {}}, cluster.token)
            assert (response.status, time.monotonic() - began < 2) == (503, True)
            match = re.search(r"(\d+) MiB must be free on (n\d|the other nodes)", response.body["errors"][0])
            assert match, response.body
            for disk in disks:
                disk.empty()
                disk.fill(45 << 20)
            cluster.wait(lambda: can_write(cluster, cluster["n0"]), "writes are acknowledged")
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_cluster_fails_over_when_only_the_leaders_disk_is_full(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    with tiny_disks(*list_data_directories(cluster, "n0"), mebibytes=LARGE) as (disk,):
        try:
            prepare(cluster)
            cluster.activate(cluster["n0"])
            with Load(cluster) as load:
                cluster.wait(lambda: len(load.acknowledged) > 50, "writes are acknowledged", 60)
                disk.fill()
                cluster.wait(
                    lambda: "disk full" in cluster["n0"].log or "nearly full" in cluster["n0"].log, "the disk is full"
                )
                cluster.wait(lambda: cluster.leader().name != "n0", "another node leads")
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes are acknowledged", 60)
                assert _can_read(cluster, cluster["n1"])
                assert _can_read(cluster, cluster["n2"])
                disk.empty()
                cluster.wait(lambda: "disk has space again" in cluster["n0"].log, "the disk has space again")
                load.stop()
                cluster.wait(lambda: all(can_write(cluster, node) for node in cluster), "every node accepts writes", 60)
                assert_no_loss(cluster, load)
        finally:
            cluster.close()


def _can_read(cluster: Cluster, node: Node) -> bool:
    return _succeeds(cluster, node, "GET", "full/config")
