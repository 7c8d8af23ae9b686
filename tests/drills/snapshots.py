"""Drills of snapshots: taken under load, and restored."""

import asyncio
import http.client
import secrets
import time

from drills.history import Fate, Violation
from drills.load import MOUNT, Load, loaded, seen
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Cluster, Node

STORAGE = "/v1/sys/storage/raft/"
FILLER = 40  # secrets of 100 kB each, so that the archive is more than a moment's work
FILLER_BYTES = 50_000
SECONDS_MAX = 60.0


async def snapshot_restore(drill: Drill) -> None:
    """Saved through a standby under load, restored through a standby: every node then has one moment of what was written."""
    cluster = drill.cluster
    await asyncio.to_thread(_fill, cluster)
    saved: list[float] = []
    restored: list[float] = []
    for number in range(drill.times):
        async with loaded(cluster) as load:
            await asyncio.sleep(REST_SECONDS)
            through = (await asyncio.to_thread(cluster.standbys))[number % 2]
            began = time.monotonic()
            archive = await asyncio.to_thread(transfer, cluster, through, "GET", b"")
            ended = time.monotonic()
            await asyncio.sleep(REST_SECONDS)
        saved.append(ended - began)
        asked = time.monotonic()
        await asyncio.to_thread(transfer, cluster, through, "PUT", archive)
        restored.append(time.monotonic() - asked)
        for node in cluster:
            await asyncio.to_thread(_require_moment, cluster, node, load, began, ended)
        await asyncio.to_thread(cluster.root, through, "DELETE", f"sys/mounts/{MOUNT}")
        drill.say(
            f"{number + 1}/{drill.times}: {len(archive) >> 10} KiB saved in {saved[-1] * 1000:.0f} ms,"
            f" restored in {restored[-1] * 1000:.0f} ms"
        )
    drill.report.gaps("save", saved)
    drill.report.gaps("restore", restored)
    drill.report.clients(load)


def _fill(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/filler", {"type": "kv"})
    for number in range(FILLER):
        cluster.root(leader, "POST", f"filler/{number}", {"v": secrets.token_hex(FILLER_BYTES)})


def transfer(cluster: Cluster, node: Node, method: str, content: bytes, path: str = "snapshot") -> bytes:
    """Save a snapshot, or restore one; what is too large to be passed on goes where a standby sends it."""
    connection = http.client.HTTPConnection(node.host, node.port, timeout=SECONDS_MAX)
    try:
        connection.request(method, STORAGE + path, content, {"X-Vault-Token": cluster.token})
        answer = connection.getresponse()
        told = answer.read()
    finally:
        connection.close()
    if answer.status == 307:
        return transfer(cluster, cluster.leader(), method, content, path)
    if answer.status not in {200, 204}:
        raise AssertionError(f"{node.name} answers {method} with {answer.status}: {told[:500]!r}")
    return told


def _require_moment(cluster: Cluster, node: Node, load: Load, began: float, ended: float) -> None:
    """What a node has is not older than the beginning of the save, and nothing in it is younger than its end."""
    for key in range(load.keys):
        writes = [each for each in load.history.operations if each.is_write and each.key == f"k{key}"]
        before = [each.version for each in writes if each.fate is Fate.DONE and each.ended < began]
        later = {each.value for each in writes if each.began > ended}
        answer = node.request("GET", f"{MOUNT}/data/k{key}", token=cluster.token)
        version, value = seen(answer.body) if answer.status == 200 else (0, 0)
        if version < max(before, default=0):
            raise Violation(
                f"{node.name} has k{key} at version {version}, and {max(before)} was acknowledged before the save"
            )
        if value in later:
            raise Violation(f"{node.name} has {value} in k{key}, which was written after the save")
