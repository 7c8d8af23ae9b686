"""Alerts of a real cluster in a real Prometheus: each fires on its cause, and its runbook resolves it."""

import json
import signal

import pytest
from support.harness.clusters.monitored import MONITORING, MonitoredNodes, Prometheus, make_credentials, small_disk
from support.servers.databases.postgres import running_postgres
from support.servers.server import free_port, stop


@pytest.fixture
def database():
    with running_postgres() as server:
        yield server


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_alerts_fire_on_their_causes_and_resolve_with_their_runbooks(tmp_path, database):
    nodes = MonitoredNodes(tmp_path, "telemetry { disable_hostname = true }\n")
    nodes.issue_certificate(days=5)
    prometheus = None

    def see(*wanted, seconds=60):
        try:
            nodes.eventually(lambda: prometheus.alerts == set(wanted), "alerts", seconds)
        except AssertionError:
            raise AssertionError(f"wanted {wanted}, and there are {prometheus.alerts}") from None

    try:
        nodes.bootstrap()
        prometheus = Prometheus(nodes, tmp_path)
        see("StrongroomBackupMissing", "StrongroomCertificateEnds", "StrongroomNoAuditDevice")
        device = {"type": "file", "options": {"file_path": "discard"}}
        assert nodes.leader().request("PUT", "sys/audit/main", device).status == 204

        schedule = {
            "interval": "24h",
            "retain": 1,
            "storage_type": "local",
            "local_max_space": 1 << 30,
            "path_prefix": "d",
        }
        saved = nodes.leader().request("POST", "sys/storage/raft/snapshot-auto/config/daily", schedule)
        assert saved.status in {200, 204}, saved
        see("StrongroomCertificateEnds")

        nodes.issue_certificate(days=90)
        for node in nodes:
            node.process.send_signal(signal.SIGHUP)
        see()

        first, second = nodes.standbys()
        nodes.stop(first)
        see("StrongroomNodeDown", "StrongroomNoFailureTolerance")
        nodes.stop(second)
        see("StrongroomNodeDown", "StrongroomNoActiveNode")
        for node in (first, second):
            nodes.start(node)
        see()

        device = {"type": "socket", "options": {"address": f"127.0.0.1:{free_port()}", "skip_test": "true"}}
        assert nodes.leader().request("PUT", "sys/audit/dead", device).status == 204
        assert first.get("nothing") is None
        see("StrongroomAuditBehind", seconds=180)
        assert nodes.leader().request("DELETE", "sys/audit/dead").status == 200
        see("StrongroomAuditUndelivered")
        for file in list(tmp_path.rglob("audit/undelivered/*")):
            file.unlink()
        see()

        assert first.request("PUT", "sys/seal").status == 204
        see("StrongroomNodeSealed", "StrongroomNoFailureTolerance")
        nodes.stop(first)
        nodes.start(first)
        see()

        with small_disk(second) as disk:
            see()
            disk.fill()
            see("StrongroomDiskFull", "StrongroomNoFailureTolerance")
            disk.empty()
            see()

            make_credentials(nodes.leader(), database)
            database.stop()
            assert nodes.leader().request("GET", "database/creds/readonly").status >= 500
            see("StrongroomConnectionDown")

            for _ in range(5):
                before = nodes.leader()
                assert before.request("PUT", "sys/step-down").status == 204
                nodes.eventually(lambda before=before: nodes.leader() is not before, "another one leads")
            nodes.eventually(lambda: "StrongroomElections" in prometheus.firing, "the alert of many elections")

        panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]

        def empty():
            return {
                panel["title"]
                for panel in panels
                for target in panel["targets"]
                if not prometheus.has(target["expr"].replace("$__rate_interval", "1m"))
            }

        # This cluster has no reachable database and no primary to follow.
        unused = {"Reachable external systems", "Secondary site lag"}
        nodes.eventually(lambda: empty() <= unused, "every panel has lines")
    finally:
        if prometheus is not None:
            stop(prometheus.process)
        nodes.close()
