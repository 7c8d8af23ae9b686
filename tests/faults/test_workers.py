"""Workers of real servers: starting and retiring under load, and their audit records across crashes and versions."""

import fcntl
import http.client
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest
from support.harness.audit import read_audit_entries
from support.harness.clusters.cluster import Cluster, Node, running_cluster
from support.harness.clusters.workers import is_process_running, workers, write_workers_only_command
from support.servers.released import PREVIOUS, RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment, free_port

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

# Only the number of requests decides, because a busy machine may give the server little CPU time.
ON_DEMAND_PROGRAM = """#!{python}
import os
import sys
from strongroom_node.cli.main import main
from strongroom_node.server import cpu_count
from strongroom_node.workers import scaling
cpu_count.count_usable_cores = lambda: 3
scaling.BUSY_UTILIZATION = 0.001
scaling.SPARE_UTILIZATION = 0.0
scaling.READS_PER_SECOND_MIN = 20
scaling.START_DELAY_SECONDS = 1
scaling.RETIRE_DELAY_SECONDS = 3
os.environ["VAULT_WORKERS"] = "auto"
sys.exit(main())
"""


def enable_audit(cluster: Cluster) -> Path:
    log = cluster.folder / "audit.log"
    cluster.root(cluster.leader(), "PUT", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    return log


def read_secret(cluster: Cluster, connection: http.client.HTTPConnection, name: str) -> None:
    """Read a secret that does not exist. A connection reconnects only if the previous response announced its close."""
    connection.request("GET", f"/v1/cubbyhole/{name}", headers={"X-Vault-Token": cluster.token})
    response = connection.getresponse()
    response.read()
    assert response.status == 404


def read_secrets(cluster: Cluster, node: Node, prefix: str) -> list[str]:
    names = [f"{prefix}-{number}" for number in range(10)]
    for name in names:
        with closing(node.create_connection(60)) as connection:
            read_secret(cluster, connection, name)
    return names


@contextmanager
def reading(cluster: Cluster, names: list[str], connection_count: int = 8) -> Iterator[None]:
    """Read on keep-alive connections during the block, and add each name to `names`. Any failed request is an error."""
    is_over = threading.Event()

    def read(client: int) -> None:
        with closing(cluster["n0"].create_connection(60)) as connection:
            for number in itertools.count():
                if is_over.wait(0.02):
                    return
                read_secret(cluster, connection, f"{client}-{number}")
                names.append(f"{client}-{number}")

    with ThreadPoolExecutor(connection_count) as threads:
        futures = [threads.submit(read, client) for client in range(connection_count)]
        try:
            yield
        finally:
            is_over.set()
        for future in futures:
            future.result()


def assert_audited_once(cluster: Cluster, logs: list[Path], names: list[str]) -> None:
    """Assert that each read has exactly its two records, and that `audit verify` finds one intact chain per node."""

    def count_records() -> Counter[str]:
        paths = (entry["request"]["path"] for log in logs if log.exists() for entry in read_audit_entries(log))
        return Counter(path.removeprefix("cubbyhole/") for path in paths if path.startswith("cubbyhole/"))

    def is_verified() -> bool:
        variables = {"VAULT_ADDR": cluster["n0"].address, "VAULT_TOKEN": cluster.token}
        command = [BINARY, "audit", "verify", "-format=json", *logs]
        run = subprocess.run(
            command, env=clean_environment(cluster.folder, variables), capture_output=True, check=False
        )
        report = json.loads(run.stdout)
        assert all("no anchor for chain" in fault or "lagging" in fault for fault in report["faults"]), report
        return not report["faults"] and sorted(chain["node"] for chain in report["chains"]) == sorted(cluster.nodes)

    cluster.wait(lambda: count_records().total() >= 2 * len(names), "all records are delivered")
    assert count_records() == dict.fromkeys(names, 2)
    cluster.wait(is_verified, "the log is verified")


def list_worker_spools(node: Node) -> list[Path]:
    return [path for path in (node.data / "audit").glob("*.log") if path.is_dir()]


def test_workers_start_under_load_take_over_connections_and_retire_without_a_failed_request(tmp_path: Path) -> None:
    program = tmp_path / "on-demand"
    program.write_text(ON_DEMAND_PROGRAM.format(python=sys.executable))
    program.chmod(0o700)
    with running_cluster(tmp_path, 1, binary=program, extra=f'audit_file_dirs = ["{tmp_path}"]\n') as cluster:
        cluster.patience = 180
        node = cluster["n0"]
        log = enable_audit(cluster)
        names: list[str] = []
        assert not workers(node)
        with reading(cluster, names):
            cluster.wait(lambda: len(list_worker_spools(node)) == 2, "two workers serve the existing connections")
            log.rename(rotated := log.with_suffix(".1"))
            os.kill(node.pid, signal.SIGHUP)
            idle_connections = [node.create_connection(60) for _ in range(10)]
            for number, connection in enumerate(idle_connections):
                read_secret(cluster, connection, f"before-{number}")
                names.append(f"before-{number}")
        cluster.wait(lambda: node.log.count("retiring a worker") == 2, "both workers are no longer needed")
        assert workers(node)
        for number, connection in itertools.product(range(2), idle_connections):
            names.append(f"after-{number}-{id(connection)}")
            read_secret(cluster, connection, names[-1])
        for connection in idle_connections:
            connection.close()
        cluster.wait(
            lambda: not workers(node) and not list_worker_spools(node), "the workers and their spools are gone"
        )
        assert_audited_once(cluster, [rotated, log], names)
        assert "worker exited" not in node.log


def test_records_of_killed_or_sealed_workers_are_delivered_also_after_a_restart_without_workers(tmp_path: Path) -> None:
    binary = write_workers_only_command(tmp_path)
    with running_cluster(tmp_path, 1, binary=binary, extra=f'audit_file_dirs = ["{tmp_path}"]\n') as cluster:
        cluster.patience = 180
        node = cluster["n0"]
        log = enable_audit(cluster)
        cluster.wait(lambda: len(workers(node)) == 2, "two workers serve")
        names = read_secrets(cluster, node, "killed-worker")
        os.kill(victim := workers(node)[0], signal.SIGKILL)
        cluster.wait(lambda: len(set(workers(node)) - {victim}) == 2, "another worker serves")
        names += read_secrets(cluster, node, "sealed")
        cluster.root(node, "PUT", "sys/seal")
        cluster.wait(lambda: not workers(node) and not list_worker_spools(node), "the spools are collected")
        cluster.stop(node)
        cluster.start(node)
        cluster.wait(lambda: len(workers(node)) == 2, "two workers serve")
        with closing(node.create_connection(60)) as connection:
            read_secret(cluster, connection, "connected")
            pids = workers(node)
            os.kill(node.pid, signal.SIGSTOP)  # a single node's worker serves reads without the core process
            read_secret(cluster, connection, "uncollected")
        cluster.kill(node)
        cluster.wait(lambda: not any(map(is_process_running, pids)), "the workers have ended")
        assert list_worker_spools(node)
        cluster.binary = BINARY
        cluster.start(node)
        cluster.unseal(node)
        assert_audited_once(cluster, [log], [*names, "connected", "uncollected"])
        assert not list_worker_spools(node)


def test_backlog_of_a_disabled_device_is_saved_by_standbys_workers_and_a_node_that_was_down(tmp_path: Path) -> None:
    with running_cluster(tmp_path, 3, binary=write_workers_only_command(tmp_path)) as cluster:
        cluster.patience = 180
        options = {"address": f"127.0.0.1:{free_port()}", "skip_test": "true"}
        cluster.root(cluster.leader(), "PUT", "sys/audit/siem", {"type": "socket", "options": options})
        cluster.wait(lambda: all(len(workers(node)) == 2 for node in cluster), "the workers serve")
        standby, killed = cluster.standbys()
        names = [
            name for node in (cluster.leader(), standby, killed) for name in read_secrets(cluster, node, node.name)
        ]
        cluster.kill(killed)
        variables = {"VAULT_ADDR": standby.address, "VAULT_TOKEN": cluster.token}
        run = partial(subprocess.run, env=clean_environment(tmp_path, variables), capture_output=True, text=True)
        (name,) = re.findall(
            r"audit/undelivered/siem_[\w-]+\.log", "".join(run([BINARY, "audit", "disable", "siem"]).stderr.split())
        )
        cluster.start(killed)
        files = [node.data / name for node in cluster]
        assert_audited_once(cluster, files, names)
        cluster.wait(
            lambda: run([BINARY, "operator", "health", "-format=json"]).stdout.count(name) >= 6, "all are listed"
        )


def test_undelivered_records_survive_an_upgrade_and_a_rollback(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    try:
        released = unpack(tmp_path_factory.mktemp("released"), RELEASE_COMMITS["0.4.0"])
        previous = unpack(tmp_path_factory.mktemp("previous"), PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    upgraded = write_workers_only_command(tmp_path)
    with running_cluster(tmp_path, 1, binary=released, extra=f'audit_file_dirs = ["{tmp_path}"]\n') as cluster:
        cluster.patience = 180
        node = cluster["n0"]

        def start(binary: Path) -> None:
            cluster.binary = binary
            cluster.start(node)
            cluster.wait(lambda: node.request("GET", "sys/mounts", token=cluster.token).status == 200, "it serves")

        log = enable_audit(cluster)
        with log.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # no node can deliver
            names = read_secrets(cluster, node, "old")
            cluster.stop(node)
            start(upgraded)
            cluster.wait(lambda: len(workers(node)) == 2, "two workers serve")
            names += read_secrets(cluster, node, "before-crash")
            cluster.kill(node)
            start(previous)
            names += read_secrets(cluster, node, "after-crash")
            cluster.stop(node)
            start(upgraded)
            cluster.wait(lambda: len(workers(node)) == 2, "two workers serve")
            names += read_secrets(cluster, node, "before-stop")
            assert cluster.stop(node) == 0
            start(previous)
            names += read_secrets(cluster, node, "rolled-back")
        assert_audited_once(cluster, [log], names)
