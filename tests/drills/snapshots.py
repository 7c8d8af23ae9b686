"""Snapshot drills: save under load, then restore."""

import asyncio
import http.client
import secrets
import time

from drills.history import Outcome, Violation
from drills.load import MOUNT, Load, parse_read, running_load
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Cluster, Node

STORAGE = "/v1/sys/storage/raft/"
FILLER = 40  # secrets of 100 kB each, so that saving takes measurable time
FILLER_BYTES = 50_000
SECONDS_MAX = 60.0


async def snapshot_restore(drill: Drill) -> None:
    """Save under load and restore, both through a standby. Every node must then hold a point-in-time state."""
    cluster = drill.cluster
    await asyncio.to_thread(_fill, cluster)
    saved: list[float] = []
    restored: list[float] = []
    for number in range(drill.times):
        async with running_load(cluster) as load:
            await asyncio.sleep(REST_SECONDS)
            standby = (await asyncio.to_thread(cluster.standbys))[number % 2]
            began = time.monotonic()
            archive = await asyncio.to_thread(transfer, cluster, standby, "GET", b"")
            ended = time.monotonic()
            await asyncio.sleep(REST_SECONDS)
        saved.append(ended - began)
        restore_started_at = time.monotonic()
        await asyncio.to_thread(transfer, cluster, standby, "PUT", archive)
        restored.append(time.monotonic() - restore_started_at)
        for node in cluster:
            await asyncio.to_thread(_assert_point_in_time, cluster, node, load, began, ended)
        await asyncio.to_thread(cluster.root, standby, "DELETE", f"sys/mounts/{MOUNT}")
        drill.log(
            f"{number + 1}/{drill.times}: {len(archive) >> 10} KiB saved in {saved[-1] * 1000:.0f} ms,"
            f" restored in {restored[-1] * 1000:.0f} ms"
        )
    drill.report.add_durations("save", saved)
    drill.report.add_durations("restore", restored)
    drill.report.add_client_counts(load)


def _fill(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/mounts/filler", {"type": "kv"})
    for number in range(FILLER):
        cluster.root(leader, "POST", f"filler/{number}", {"v": secrets.token_hex(FILLER_BYTES)})


def transfer(cluster: Cluster, node: Node, method: str, content: bytes, path: str = "snapshot") -> bytes:
    """Save or restore a snapshot, following a standby's redirect to the active node."""
    connection = http.client.HTTPConnection(node.host, node.port, timeout=SECONDS_MAX)
    try:
        connection.request(method, STORAGE + path, content, {"X-Vault-Token": cluster.token})
        response = connection.getresponse()
        body = response.read()
    finally:
        connection.close()
    if response.status == 307:
        return transfer(cluster, cluster.leader(), method, content, path)
    if response.status not in {200, 204}:
        raise AssertionError(f"{node.name} answers {method} with {response.status}: {body[:500]!r}")
    return body


def _assert_point_in_time(cluster: Cluster, node: Node, load: Load, began: float, ended: float) -> None:
    """Check that a node has every write acknowledged before the save, and none started after it."""
    for key in range(load.keys):
        writes = [each for each in load.history.operations if each.is_write and each.key == f"k{key}"]
        before = [each.version for each in writes if each.outcome is Outcome.DONE and each.ended_at < began]
        later = {each.value for each in writes if each.started_at > ended}
        response = node.request("GET", f"{MOUNT}/data/k{key}", token=cluster.token)
        version, value = parse_read(response.body) if response.status == 200 else (0, 0)
        if version < max(before, default=0):
            raise Violation(
                f"{node.name} has k{key} at version {version}, and {max(before)} was acknowledged before the save"
            )
        if value in later:
            raise Violation(f"{node.name} has {value} in k{key}, which was written after the save")
