"""Upgrade drills: rolling upgrades and rollbacks with the previous release, and upgrades of stopped nodes."""

import asyncio
import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

from drills.load import MOUNT, running_balanced_load, running_load
from drills.sites import NewSecretWriters, link_second_site
from drills.stage import REST_SECONDS, Drill, Skipped
from drills.tls import add_audited_tls_listeners
from support.harness.clusters.cluster import Cluster, Node
from support.harness.clusters.upgrades import upgrade_stopped
from support.servers.released import FIRST, PREVIOUS, RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT, PREVIOUS_RELEASE

SCHEDULE = "sys/storage/raft/snapshot-auto/{}/daily"
FALSE_ALARM = re.compile(r".*(?:corrupt\b|cannot be compared|checkpoint failed|Traceback).*")


def prepare(drill: Drill, commit: str = PREVIOUS) -> None:
    """Start with a release on every node."""
    folder = drill.cluster.folder / "released"
    folder.mkdir()
    try:
        drill.cluster.binary = unpack(folder, commit)
    except ReleaseMissing as error:
        raise Skipped(str(error)) from error


def prepare_stopped(drill: Drill) -> None:
    """Start with the first release that has the drill's storage."""
    prepare(drill, RELEASE_COMMITS["0.2.0"] if drill.database else FIRST)


async def upgrade_stopped_nodes(drill: Drill) -> None:
    """Stop all nodes under load, and start them with this version. No acknowledged write may be lost."""
    cluster = drill.cluster
    async with running_load(cluster) as load:
        await drill.time_first_write(load, time.monotonic())
        await asyncio.sleep(REST_SECONDS)
        began = time.monotonic()
        await asyncio.to_thread(upgrade_stopped, cluster)
        await drill.time_first_write(load, time.monotonic())
        drill.report.add_durations("stop to acknowledged write", [time.monotonic() - began])
        await asyncio.sleep(REST_SECONDS)
    assert (await asyncio.to_thread(_read_status, cluster))["storage_format"]["current"] >= PREVIOUS_FORMAT
    await asyncio.to_thread(cluster.verify_replicas)
    drill.report.add_client_counts(load)


async def mixed_versions(drill: Drill) -> None:
    """Upgrade and roll back all nodes but one for `times` minutes, then upgrade all. No request may fail."""
    deadline = time.monotonic() + 60 * drill.times
    cluster, released = drill.cluster, drill.cluster.binary
    seconds = []

    async def restart(node: Node, *, is_upgrade: bool) -> None:
        await asyncio.sleep(REST_SECONDS)
        began = time.monotonic()
        status = await asyncio.to_thread(cluster.stop, node)
        if status != 0:
            raise AssertionError(f"{node.name} ended with {status}:\n{node.log[-2000:]}")
        cluster.binary = BINARY if is_upgrade else released
        await drill.start(node)
        await drill.wait_until_serving(node)
        seconds.append(time.monotonic() - began)
        drill.log(f"{node.name} {'upgraded' if is_upgrade else 'rolled back'}, {seconds[-1]:.1f} s")

    *first, last = cluster
    async with running_balanced_load(cluster) as load:
        while time.monotonic() < deadline:
            for is_upgrade in (True, False):
                for node in first:
                    await restart(node, is_upgrade=is_upgrade)
        for node in (*first, last):
            await restart(node, is_upgrade=True)
        await asyncio.to_thread(_finalize_upgrade, cluster)
        await asyncio.sleep(REST_SECONDS)
    drill.report.add_durations("restart", seconds)
    drill.report.add_client_counts(load)


def prepare_upgrade(drill: Drill) -> None:
    """Start with the previous release and TLS, and allow backups and audit files in the drill's directory."""
    prepare(drill)
    folder = drill.cluster.folder
    (folder / "bucket").mkdir()
    drill.cluster.extra += f'snapshot_dirs = ["{folder}/bucket"]\naudit_file_dirs = ["{folder}"]\n'
    add_audited_tls_listeners(drill)


async def upgrade(drill: Drill) -> None:
    """Move all nodes forward, back and forward under load, then finalize the upgrade. No request may fail.

    Each version must find the other's AppRole entities, and recover from the log archive that both have written.
    """
    cluster = drill.cluster
    await asyncio.to_thread(_configure, cluster)
    entities: dict[str, str] = {}
    async with running_balanced_load(cluster) as load:
        for binary in [BINARY, cluster.binary] * drill.times + [BINARY]:
            await _replace_version(drill, cluster, binary)
            await asyncio.to_thread(_check_logins, cluster, entities)
            await asyncio.to_thread(_check_recovery, cluster)
        await asyncio.to_thread(_finalize_upgrade, cluster)
        await asyncio.to_thread(_check_logins, cluster, entities)
    await asyncio.to_thread(cluster.verify_replicas)
    drill.report.add_client_counts(load)


async def upgrade_sites(drill: Drill) -> None:
    """Move two sites forward, back and forward under load. After a switchover, the secondary must have every write."""
    sites = await asyncio.to_thread(link_second_site, drill)
    async with running_balanced_load(sites.east) as load:
        writers = NewSecretWriters(sites.east, "upgrade")
        try:
            for binary in [BINARY, sites.east.binary] * drill.times + [BINARY]:
                for site in (sites.west, sites.east):
                    await _replace_version(drill, site, binary)
                    await asyncio.to_thread(sites.wait_until_current, sites.east, sites.west)
            for site in (sites.west, sites.east):
                await asyncio.to_thread(_finalize_upgrade, site)
        finally:
            await writers.stop()
    await asyncio.to_thread(sites.wait_until_current, sites.east, sites.west)
    report = await asyncio.to_thread(sites.switch_over, sites.east, sites.west)
    assert (report["exact"], report["changes"]) == (True, []), report
    listing = await asyncio.to_thread(sites.succeed, sites.west, f"{MOUNT}/metadata/upgrade", method="LIST")
    assert writers.acknowledged <= {f"upgrade/{key}" for key in listing.data["keys"]}, "the secondary lacks secrets"
    drill.report.add_client_counts(load)
    drill.report.figures["new secrets found on the promoted site"] = len(writers.acknowledged)


def _read_status(cluster: Cluster) -> dict[str, Any]:
    reply = cluster.running()[0].request("GET", "sys/ha-status", token=cluster.token)
    return reply.body if reply.status == 200 else {}


def _is_ready(cluster: Cluster, node: Node) -> bool:
    """Return whether a restarted node has rejoined."""
    nodes = _read_status(cluster).get("nodes")
    is_serving = cluster.health(node) in {200, 429, 472}
    return is_serving and bool(nodes) and all(each["safe_to_stop"] for each in nodes)


async def _replace_version(drill: Drill, cluster: Cluster, binary: Path) -> None:
    cluster.binary = binary
    for node in cluster:
        await asyncio.sleep(REST_SECONDS)
        assert await asyncio.to_thread(cluster.stop, node) == 0, node.log[-2000:]
        await asyncio.to_thread(cluster.start, node)
        await asyncio.to_thread(cluster.wait, lambda node=node: _is_ready(cluster, node), f"{node.name} is ready")
        assert not (alarms := FALSE_ALARM.findall(node.log)), alarms
    drill.log("all nodes upgraded" if binary == BINARY else "all nodes rolled back")
    status = await asyncio.to_thread(_read_status, cluster)
    assert status["storage_format"]["current"] == PREVIOUS_FORMAT
    if binary == BINARY:
        assert status["storage_format"]["rollback_version"] == PREVIOUS_RELEASE


def _finalize_upgrade(cluster: Cluster) -> None:
    node = cluster.running()[0]
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    command = [BINARY, "operator", "finalize-upgrade", "-yes"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert _read_status(cluster)["storage_format"]["current"] == LATEST_FORMAT


def _configure(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.root(leader, "POST", "sys/auth/approle", {"type": "approle"})
    fields = {"storage_type": "local", "path_prefix": f"{cluster.folder}/bucket", "local_max_space": 1 << 30}
    timing = {"interval": "1m", "retain": 2, "archive_log": True, "archive_interval": 1}
    cluster.root(leader, "POST", SCHEDULE.format("config"), fields | timing)
    cluster.wait(lambda: cluster.root(leader, "GET", SCHEDULE.format("status")).data["verified_result"], "a snapshot")


def _check_logins(cluster: Cluster, entities: dict[str, str]) -> None:
    """Add a role, and check that each earlier one still logs in as its entity."""
    node = cluster.leader()
    name = f"role{len(entities)}"
    role = {"role_id": name, "bind_secret_id": False, "token_bound_cidrs": "127.0.0.0/8"}
    cluster.root(node, "POST", f"auth/approle/role/{name}", role)
    for role_id in [*entities, name]:
        entity_id = cluster.root(node, "POST", "auth/approle/login", {"role_id": role_id}).body["auth"]["entity_id"]
        assert entities.setdefault(role_id, entity_id) == entity_id, f"{role_id} has lost its entity"


def _check_recovery(cluster: Cluster) -> None:
    node = cluster.leader()
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    flags = (f"-config={node.folder}/server.hcl", f"-from={cluster.folder}/bucket", "-yes", "-format=json")
    command = [cluster.binary, "operator", "drill", "recovery", *flags]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert json.loads(result.stdout)["recovered_with"]
