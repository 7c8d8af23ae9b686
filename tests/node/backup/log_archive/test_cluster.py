"""The archive of real nodes through failovers, on each kind of storage."""

import asyncio
import time
from contextlib import closing, contextmanager
from datetime import UTC, datetime

import pytest
from support.harness.clusters.cluster import STATIC_SEAL, running_cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.harness.clusters.log_archive import AUTO, SCHEDULE, recover
from support.servers.databases.postgres import running_postgres

from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.seals.registry import create_seal

KEY = "11" * 32


@contextmanager
def running_storage(kind, folder, backups):
    seal = STATIC_SEAL.replace("{key}", KEY) + f'snapshot_dirs = ["{backups}"]\n'
    if kind == "raft":
        with running_cluster(folder, seal=seal) as cluster:
            yield cluster
    else:
        with running_postgres() as server, running_database_cluster(folder, server.url, seal=seal) as cluster:
            yield cluster


async def recover_names(backups, **target) -> set[str]:
    seal = create_seal("static", {"current_key_id": "k1", "current_key": KEY})
    with closing(open_object_store(str(backups))) as store:
        recovery = await recover(store, lambda get_plain: StoredKeys(get_plain).unwrap_with_seal(seal), **target)
    return {key.decode().rpartition("/")[2] for key in recovery.decrypt() if b"/marker-" in key}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["raft", "postgresql"])
def test_killed_leaders_leave_no_gap_and_their_writes_keep_their_times(tmp_path, kind):
    backups = tmp_path / "backups"
    backups.mkdir()
    with running_storage(kind, tmp_path, backups) as cluster:

        def configure(interval):
            schedule = SCHEDULE | {"path_prefix": str(backups), "archive_interval": interval}
            return cluster.leader().request("POST", f"{AUTO}/config/daily", schedule, cluster.token).status < 300

        def read_status():
            return cluster.root(cluster.leader(), "GET", f"{AUTO}/status/daily").data

        cluster.root(cluster.leader(), "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.wait(lambda: configure(3600), "the schedule")  # so that each leader dies with a backlog
        cluster.wait(lambda: read_status()["verified_result"], "the first snapshot")
        cluster.wait(lambda: all("retention for the archive started" in node.log for node in cluster), "the standbys")
        recoverable_from = read_status()["recoverable_from"]
        names_by_time, names = {}, set()
        for number in range(3):
            leader = cluster.leader()
            names = names | {f"marker-{number}"}
            cluster.root(leader, "POST", f"secret/marker-{number}", {"value": "v"})
            for node in cluster.running():  # a read waits until that node has applied the write
                cluster.root(node, "GET", f"secret/marker-{number}")
            names_by_time[time.time()] = names
            if number < 2:
                cluster.kill(leader)
                cluster.leader()
                cluster.start(leader)
                cluster.wait(lambda node=leader: cluster.health(node) in {200, 429}, "the former leader")
        end = datetime.now(UTC)
        configure(1)
        cluster.wait(lambda: datetime.fromisoformat(read_status()["archived_time"]) > end, "the archive")
        status = read_status()
    assert (status["recoverable_from"], status["last_gap_time"]) == (recoverable_from, "")
    assert len(list(backups.rglob("*.snap"))) == 1
    assert asyncio.run(recover_names(backups)) == names
    for point, expected in names_by_time.items():
        assert asyncio.run(recover_names(backups, time=point)) == expected
