"""Audit devices in a cluster: enabled once, written by every node, and verified against all anchors."""

import json
import signal
import subprocess

import pytest
from support.harness.audit import read_audit_entries
from support.harness.clusters.cluster import SHAMIR, Cluster, running_cluster
from support.servers.server import BINARY, ServerDidNotStart, clean_environment

pytestmark = pytest.mark.integration


def test_every_node_records_its_responses_in_a_verifiable_chain(tmp_path) -> None:
    log = tmp_path / "logs" / "audit.log"
    log.parent.mkdir()
    with running_cluster(tmp_path, extra=f'audit_file_dirs = ["{log.parent}"]') as cluster:
        standby = cluster.standbys()[0]
        cluster.root(standby, "PUT", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
        for node in cluster:
            assert "file/" in cluster.root(node, "GET", "sys/audit").data

        def list_recording_chains():
            read = [entry for entry in read_audit_entries(log) if entry["request"]["path"] == "sys/audit"]
            return {entry["chain"]["id"] for entry in read if entry["type"] == "response"}

        cluster.wait(lambda: len(list_recording_chains()) == 3, "three nodes have recorded their answers")

        def is_verified():
            """Each node reports its latest links every five seconds, and the command itself adds records."""
            command = [BINARY, "audit", "verify", "-format=json", str(log)]
            variables = {"VAULT_ADDR": standby.address, "VAULT_TOKEN": cluster.token}
            run = subprocess.run(command, env=clean_environment(tmp_path, variables), capture_output=True, check=False)
            report = json.loads(run.stdout)
            assert all("no anchor for chain" in fault for fault in report["faults"]), "\n".join(report["faults"])
            return run.returncode == 0 and {chain["node"] for chain in report["chains"]} == {"n0", "n1", "n2"}

        cluster.wait(is_verified, "the log is verified")
        changed = tmp_path / "changed.log"  # the nodes keep writing to the original
        complete_lines, _, _ = log.read_text().rpartition("\n")
        changed.write_text(complete_lines.replace('"operation":"read"', '"operation":"list"', 1) + "\n")
        command = [BINARY, "audit", "verify", str(changed)]
        variables = {"VAULT_ADDR": standby.address, "VAULT_TOKEN": cluster.token}
        run = subprocess.run(
            command, env=clean_environment(tmp_path, variables), capture_output=True, check=False, text=True
        )
        assert "was changed" in run.stderr
        cluster.root(standby, "DELETE", "sys/audit/file")


def test_unseal_request_is_recorded_without_its_key_share(tmp_path) -> None:
    log = tmp_path / "logs" / "audit.log"
    log.parent.mkdir()
    with running_cluster(tmp_path, 1, SHAMIR, extra=f'audit_file_dirs = ["{log.parent}"]') as cluster:
        node = cluster["n0"]
        options = {"file_path": str(log), "log_raw": "true"}
        cluster.root(node, "PUT", "sys/audit/file", {"type": "file", "options": options})
        cluster.root(node, "PUT", "sys/seal")
        cluster.unseal(node)

        def list_unseal_entries():
            return [entry["request"] for entry in read_audit_entries(log) if entry["request"]["path"] == "sys/unseal"]

        cluster.wait(lambda: len(list_unseal_entries()) == 2, "a request and its answer")
        assert list_unseal_entries()[-1]["remote_address"] == "127.0.0.1"
        assert not [share for share in cluster.shares if share in log.read_text()]


def format_stanza(log) -> str:
    return f'audit "file" "main" {{ options {{ file_path = "{log}" }} }}\n'


@pytest.mark.slow
def test_stanza_is_applied_on_sighup_and_survives_a_restore_and_a_failover(tmp_path) -> None:
    def reload(node):
        (node.folder / "server.hcl").write_text(cluster.configuration(node) + node.extra)
        node.process.send_signal(signal.SIGHUP)

    def is_recorded(node, path):
        log = node.folder / "audit.log"
        node.request("GET", path, token=cluster.token)
        return log.exists() and any(entry["request"]["path"] == path for entry in read_audit_entries(log))

    with running_cluster(tmp_path) as cluster:
        leader, (standby, undeclared) = cluster.leader(), cluster.standbys()
        snapshot = cluster.root(leader, "GET", "sys/storage/raft/snapshot").raw
        for node in (standby, leader):
            node.extra = format_stanza(node.folder / "audit.log")
        reload(standby)
        cluster.wait(lambda: "missing_audit_devices" in standby.request("GET", "sys/health").body, "it is reported")
        reload(leader)
        cluster.wait(lambda: is_recorded(leader, "sys/auth") and is_recorded(standby, "sys/audit-chains"), "both audit")
        assert undeclared.request("DELETE", "sys/audit/main", token=cluster.token).status == 400

        cluster.root(leader, "POST", "sys/storage/raft/snapshot", snapshot)
        cluster.wait(lambda: is_recorded(leader, "sys/mounts"), "the restored cluster audits")

        cluster.activate(undeclared)
        cluster.wait(lambda: "has no stanza on this node" in undeclared.log, "the active node warns")
        assert "main/" in cluster.root(undeclared, "GET", "sys/audit").data


@pytest.mark.slow
def test_audit_file_that_cannot_be_opened_fails_startup_before_the_storage_is_opened(tmp_path) -> None:
    cluster = Cluster(tmp_path, 1, extra=format_stanza(tmp_path))
    try:
        with pytest.raises(ServerDidNotStart, match=r'server.hcl:\d+:1: audit device "main/": .* unable to open'):
            cluster.start(cluster["n0"])
    finally:
        cluster.close()
    assert not list(cluster["n0"].data.iterdir())
