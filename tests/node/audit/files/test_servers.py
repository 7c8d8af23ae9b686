"""Audit rotation on real servers: SIGKILL under load, the real logrotate, and a node of the previous release."""

import http.client
import itertools
import json
import signal
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event

import pytest
from support.harness.clusters.cluster import running_cluster
from support.samples.audit_logs import list_rotated, read_log
from support.servers import debian, released
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def format_stanza(options=""):
    return f'audit "file" "main" {{ options {{ file_path = "audit.log" {options} }} }}\n'


def run_audit(cluster, node, command, *arguments):
    environment = clean_environment(cluster.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    words = [BINARY, "audit", command, "-format=json", *arguments]
    run = subprocess.run(words, env=environment, capture_output=True, check=False)
    assert run.stdout, run.stderr
    return json.loads(run.stdout)


def verify(cluster, node):
    """Return the report of `audit verify`, once the chain has an anchor that the device has reached."""
    reports = []

    def is_settled():
        reports.append(run_audit(cluster, node, "verify", node.folder / "audit.log"))
        return not any("no anchor" in fault or "lagging" in fault for fault in reports[-1]["faults"])

    cluster.wait(is_settled, "the chain is anchored")
    return reports[-1]


def read_and_deliver(cluster, node, name):
    def is_delivered():
        with suppress(FileNotFoundError):
            return b"".join(read_log(node.folder / "audit.log")).count(f'"cubbyhole/{name}"'.encode()) >= 2
        return False

    assert node.request("GET", f"cubbyhole/{name}", token=cluster.token).status == 404
    cluster.wait(is_delivered, "the records are delivered")


@pytest.mark.parametrize("workers", [0, 2])
def test_node_that_is_killed_during_rotations_loses_and_repeats_no_record(tmp_path, workers):
    extra = f"workers = {workers}\n" + format_stanza("max_bytes = 4096")
    with running_cluster(tmp_path, 1, extra=extra) as cluster, ThreadPoolExecutor(3) as pool:
        cluster.patience = 180
        node = cluster["n0"]
        log = node.folder / "audit.log"
        numbers = itertools.count()
        acknowledged = []

        def send_requests(stopped):
            with suppress(OSError, http.client.HTTPException):
                while not stopped.wait(0.05):
                    path = f"cubbyhole/{next(numbers)}"
                    if node.request("GET", path, token=cluster.token).status == 404:
                        acknowledged.append(path)

        for _ in range(5):
            stopped = Event()
            futures = [pool.submit(send_requests, stopped) for _ in range(3)]
            try:
                cluster.wait(lambda count=len(list_rotated(log)): len(list_rotated(log)) > count + 10, "files rotate")
                cluster.kill(node)
            finally:
                stopped.set()
            for future in futures:
                future.result()
            cluster.start(node)
            cluster.leader()
        read_and_deliver(cluster, node, "last")
        counts = Counter(json.loads(line)["request"]["path"] for line in read_log(log))
        assert {counts[path] for path in acknowledged} == {2}
        report = verify(cluster, node)
        assert (report["faults"], report["uncovered"]) == ([], [])

        config = node.folder / "server.hcl"
        config.write_text(config.read_text().replace("max_bytes = 4096", 'max_bytes = "1MiB" max_files = 5'))
        node.process.send_signal(signal.SIGHUP)
        cluster.wait(lambda: cluster.root(node, "GET", "sys/audit") and len(list_rotated(log)) == 5, "retention runs")
        report = verify(cluster, node)
        assert (report["faults"], report["deleted_by_retention"] > 40) == ([], True)
        list_rotated(log)[0].unlink()
        assert "retention did not delete it" in verify(cluster, node)["faults"][0]


def test_files_of_the_real_logrotate_are_searched_and_verified(tmp_path):
    logrotate = debian.package("logrotate")
    with running_cluster(tmp_path, 1, extra=format_stanza()) as cluster:
        node = cluster["n0"]
        config = tmp_path / "logrotate.conf"
        runs = [
            *["compress", "compress\ncopytruncate", "compress\ndelaycompress", "compress\ndelaycompress\ncreate"],
            *["dateext\ncompress", "dateext\ndateformat -%Y%m%d-%s", "extension .log", "extension .log\ncopytruncate"],
        ]
        for index, directives in enumerate(runs):
            read_and_deliver(cluster, node, index)
            config.write_text(f"{node.folder}/audit.log {{\nrotate 20\n{directives}\n}}\n")
            command = [logrotate.program, "--force", f"--state={tmp_path}/state", config]
            subprocess.run(command, env=logrotate.environment, check=True)
        report = run_audit(cluster, node, "find", "cubbyhole/*")
        assert (len(report["entries"]), report["uncovered"]) == (len(runs), [])
        report = verify(cluster, node)
        assert (report["faults"], report["uncovered"], len(report["files"]) >= len(runs)) == ([], [], True)


def test_rotation_and_search_continue_through_an_upgrade_and_a_rollback(tmp_path):
    (tmp_path / "release").mkdir()
    previous = released.unpack(tmp_path / "release", released.PREVIOUS)
    with running_cluster(tmp_path, binary=previous, extra=format_stanza("max_bytes = 4096")) as cluster:
        cluster.patience = 180
        leader = cluster.leader()
        node = cluster.standbys()[0]
        for step, binary in enumerate((BINARY, previous, BINARY)):
            cluster.stop(node)
            cluster.binary = binary
            cluster.start(node)
            cluster.wait(lambda: node.request("GET", "sys/mounts", token=cluster.token).status == 200, "it serves")
            for index in range(4):
                read_and_deliver(cluster, node, f"{step}-{index}")
        assert (len(list_rotated(node.folder / "audit.log")) > 2, verify(cluster, node)["faults"]) == (True, [])
        assert len(run_audit(cluster, leader, "find", "cubbyhole/*")["entries"]) == 12
        report = run_audit(cluster, node, "find", "cubbyhole/*")
        assert len(report["entries"]) == 12
        assert report["uncovered"] == []
