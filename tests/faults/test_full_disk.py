"""A cluster of real processes whose disks get full under load: nothing acknowledged is lost, reads go on, nobody ends."""

import http.client
import json
import re
import threading
import time
from pathlib import Path
from typing import Self

import pytest
from support.harness.clusters.cluster import Cluster, Node, Unanswered
from support.harness.faults.tiny_disk import tiny_disks

WRITERS = 6
VALUE = "v" * 40_000
# A disk of which little more than the reserve is free at first, and one with space for all that the load could write.
SMALL, LARGE = 130, 700  # mebibytes


class Load:
    """Threads that write numbered secrets through all nodes, and what became of each."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.acknowledged: set[str] = set()
        self.refused: list[str] = []
        self.unexpected: list[tuple[int, bytes]] = []
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(number,)) for number in range(WRITERS)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_raised: object) -> None:
        self.stop()

    def stop(self) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join(60)
            assert not thread.is_alive()

    def _write(self, writer: int) -> None:
        nodes = [*self.cluster]
        headers = {"X-Vault-Token": self.cluster.token, "Content-Type": "application/json"}
        number = 0
        while not self._is_over.is_set():
            number += 1
            name = f"{writer}-{number}"
            node = nodes[number % len(nodes)]
            connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=30)
            try:
                body = json.dumps({"data": {"name": name, "value": VALUE}})
                connection.request("POST", f"/v1/full/data/{name}", body, headers)
                answer = connection.getresponse()
                self._note(name, answer.status, answer.read())
            finally:
                connection.close()

    def _note(self, name: str, status: int, body: bytes) -> None:
        if status == 200:
            self.acknowledged.add(name)
        elif status == 503:
            self.refused.append(json.loads(body)["errors"][0])
            time.sleep(0.05)  # a client that is told so does not ask again at once
        else:
            self.unexpected.append((status, body))


def prepare(cluster: Cluster) -> None:
    cluster.found()
    cluster.root(cluster["n0"], "POST", "sys/mounts/full", {"type": "kv", "options": {"version": "2"}})
    cluster.wait(lambda: all(_can(cluster, node, "GET", "full/config") for node in cluster), "the mount is known")


def _can(cluster: Cluster, node: Node, method: str, path: str, body: object = None) -> bool:
    try:
        return node.request(method, path, body, cluster.token, seconds=20).status < 300
    except Unanswered:
        return False


def require_all(cluster: Cluster, load: Load) -> None:
    """Everything acknowledged is there, on every node, and nobody has ended or had to be started again."""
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


def data(cluster: Cluster, *names: str) -> list[Path]:
    return [cluster[name].folder / "data" for name in names]


def writes(cluster: Cluster, node: Node) -> bool:
    return _can(cluster, node, "POST", "full/data/probe", {"data": {"value": "x"}})


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_disks_that_get_full_slowly(tmp_path: Path) -> None:
    """Writes are refused in time: every node goes on answering reads, the standbys too."""
    cluster = Cluster(tmp_path)
    with tiny_disks(*data(cluster, "n0", "n1", "n2"), mebibytes=SMALL) as disks:
        try:
            prepare(cluster)
            with Load(cluster) as load:
                cluster.wait(lambda: len(load.refused) > 50, "the disks are nearly full", 120)
                assert any("no space left" in reason for reason in load.refused)
                cluster.wait(lambda: all(_reads(cluster, node) for node in cluster), "the standbys are up to date")
                for node in [*cluster] * 10:
                    assert _reads(cluster, node), node.name
                for disk in disks:
                    disk.resize(LARGE)
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes go on", 60)
                load.stop()
                require_all(cluster, load)
                assert any("disk nearly full" in node.log for node in cluster)
                assert not any("disk full" in node.log for node in cluster)
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("left_bytes", [0, 400_000, 3_000_000])
def test_disks_that_are_full_at_once(tmp_path: Path, left_bytes: int) -> None:
    """Something else takes all the space, three times, wherever the nodes are in what they write."""
    cluster = Cluster(tmp_path)
    with tiny_disks(*data(cluster, "n0", "n1", "n2"), mebibytes=LARGE) as disks:
        try:
            prepare(cluster)
            with Load(cluster) as load:
                for turn in range(3):
                    before, refused = len(load.acknowledged), len(load.refused)
                    cluster.wait(
                        lambda before=before: len(load.acknowledged) > before + 100 * turn + 20, "writes go on", 60
                    )
                    for disk in disks:
                        disk.fill(left_bytes)
                    cluster.wait(lambda refused=refused: len(load.refused) > refused + 10, "the disks are full", 60)
                    for disk in disks:
                        disk.empty()
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes go on", 60)
                load.stop()
                cluster.wait(lambda: all(writes(cluster, node) for node in cluster), "every node is well", 60)
                require_all(cluster, load)
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_small_disks(tmp_path: Path) -> None:
    """Who is refused is told how much must be free, within a moment; and with so much free writes go on."""
    cluster = Cluster(tmp_path)
    with tiny_disks(*data(cluster, "n0", "n1", "n2"), mebibytes=160) as disks:
        try:
            prepare(cluster)
            for disk in disks:
                disk.fill(1 << 20)
            cluster.wait(lambda: not writes(cluster, cluster["n0"]), "the disks are full")
            began = time.monotonic()
            answer = cluster["n1"].request("POST", "full/data/probe", {"data": {}}, cluster.token)
            assert (answer.status, time.monotonic() - began < 2) == (503, True)
            found = re.search(r"(\d+) MiB must be free on n\d|with (\d+) MiB free on", answer.body["errors"][0])
            assert found, answer.body
            for disk in disks:
                disk.empty()
                disk.fill(45 << 20)
            cluster.wait(lambda: writes(cluster, cluster["n0"]), "writes go on")
        finally:
            cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_one_full_disk(tmp_path: Path) -> None:
    """The others go on: what is refused is refused for a moment only, whoever leads when it happens."""
    cluster = Cluster(tmp_path)
    with tiny_disks(*data(cluster, "n0"), mebibytes=LARGE) as (disk,):
        try:
            prepare(cluster)
            cluster.activate(cluster["n0"])
            with Load(cluster) as load:
                cluster.wait(lambda: len(load.acknowledged) > 50, "writes go on", 60)
                disk.fill()
                cluster.wait(
                    lambda: "disk full" in cluster["n0"].log or "nearly full" in cluster["n0"].log, "it is full"
                )
                cluster.wait(lambda: cluster.leader().name != "n0", "another node leads")
                before = len(load.acknowledged)
                cluster.wait(lambda: len(load.acknowledged) > before + 100, "writes go on", 60)
                assert _reads(cluster, cluster["n1"])
                assert _reads(cluster, cluster["n2"])
                disk.empty()
                cluster.wait(lambda: "disk has space again" in cluster["n0"].log, "it has space again")
                load.stop()
                cluster.wait(lambda: all(writes(cluster, node) for node in cluster), "every node is well", 60)
                require_all(cluster, load)
        finally:
            cluster.close()


def _reads(cluster: Cluster, node: Node) -> bool:
    return _can(cluster, node, "GET", "full/config")
