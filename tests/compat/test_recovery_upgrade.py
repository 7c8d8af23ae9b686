"""A cluster of each release is upgraded. It then gains a second seal and a log archive, while no request fails."""

import asyncio
import json
import os
import signal
import subprocess
from contextlib import closing

import pytest
from drills import load
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.upgrades import EACH_RELEASE, upgrade_stopped
from support.servers.released import ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SECOND_SEAL = f"""enable_multiseal = true
seal "static" {{ name = "spare" priority = 2 current_key_id = "k2" current_key = "{"cd" * 32}" }}
"""
SCHEDULE = "sys/storage/raft/snapshot-auto/{}/daily"


def add_second_seal(cluster):
    cluster.seal += SECOND_SEAL
    for node in cluster:
        (node.folder / "server.hcl").write_text(cluster.configuration(node) + cluster.extra)
        os.kill(node.pid, signal.SIGHUP)
        cluster.wait(lambda node=node: "new seal staged" in node.log, f"{node.name} has staged the seals")
    standby = cluster.standbys()[0]
    nonce = json.loads(run_operator(cluster, standby, "change-seal", "-init", "-format=json"))["nonce"]
    run_operator(cluster, standby, "change-seal", f"-nonce={nonce}", cluster.recovery_key)


def add_archive_and_run_drill(cluster, bucket):
    """Return the report of a recovery drill."""
    fields = {"interval": "24h", "storage_type": "local", "path_prefix": str(bucket), "local_max_space": 1 << 30}
    leader = cluster.leader()
    cluster.root(leader, "POST", SCHEDULE.format("config"), fields | {"archive_log": True, "archive_interval": 1})
    cluster.wait(lambda: cluster.root(leader, "GET", SCHEDULE.format("status")).data["verified_result"], "a snapshot")
    flags = (f"-config={leader.folder}/server.hcl", f"-from={bucket}", "-yes", "-format=json")
    return json.loads(run_operator(cluster, cluster.standbys()[0], "drill", "recovery", *flags))


def run_operator(cluster, node, *arguments):
    environment = clean_environment(node.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    result = subprocess.run(
        [BINARY, "operator", *arguments], env=environment, capture_output=True, text=True, timeout=300, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


class ReleasedCluster(Cluster):
    def initialise(self, node):
        keys = node.request("PUT", "sys/init", {"recovery_shares": 1, "recovery_threshold": 1}).body
        self.token = keys["root_token"]
        [self.recovery_key] = keys["recovery_keys_base64"]
        self.leader()


@EACH_RELEASE
async def test_released_cluster_gains_a_second_seal_and_an_archive_without_downtime(tmp_path, monkeypatch, commit):
    monkeypatch.setattr(load, "PAUSE_SECONDS", 0.1)  # about 120 requests a second
    release = tmp_path / "release"
    bucket = tmp_path / "bucket"
    release.mkdir()
    bucket.mkdir()
    try:
        binary = unpack(release, commit)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with closing(ReleasedCluster(tmp_path, binary=binary, environment=PATIENT)) as cluster:
        await asyncio.to_thread(cluster.bootstrap)
        cluster.extra = f'snapshot_dirs = ["{bucket}"]\n'
        await asyncio.to_thread(upgrade_stopped, cluster)
        async with load.running_balanced_load(cluster):  # it fails if a request fails, or a read is stale
            await asyncio.to_thread(add_second_seal, cluster)
            report = await asyncio.to_thread(add_archive_and_run_drill, cluster, bucket)
    assert sorted(report["recovered_with"]) == ['seal "spare"', 'seal "static"']
