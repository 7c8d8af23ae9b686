"""A real node's backups in a real S3 server: after the bucket is emptied, and after an upgrade."""

import json
import shlex
import shutil
import subprocess
import time
from contextlib import closing

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.monitored import Prometheus
from support.servers.buckets.seaweedfs import ACCESS_KEY, SECRET_KEY, running_s3
from support.servers.released import RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment, stop

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

SCHEDULE = "sys/storage/raft/snapshot-auto/{}/daily"


class ArchivingCluster(Cluster):
    """One node that serves metrics without a token."""

    def configuration(self, node, *, joins=True):
        line = "  tls_disable     = true\n"
        text = super().configuration(node, joins=joins) + "telemetry { disable_hostname = true }\n"
        return text.replace(line, f"{line}  telemetry {{ unauthenticated_metrics_access = true }}\n")

    def start_archive(self, s3) -> str:
        self.bootstrap()
        bucket = s3.create_bucket()
        fields = s3.build_fields(bucket) | {"interval": "24h", "path_prefix": "prod", "archive_log": True}
        self.root(self.leader(), "POST", SCHEDULE.format("config"), fields)
        self.root(self.leader(), "POST", "sys/mounts/app", {"type": "kv"})
        self.wait_for_status("verified_result")
        return bucket

    def write_secret(self, name: str) -> None:
        self.root(self.leader(), "POST", f"app/{name}", {"value": name})

    def read_status(self) -> dict:
        return self.root(self.leader(), "GET", SCHEDULE.format("status")).data

    def wait_for_status(self, field: str) -> dict:
        self.wait(lambda: self.read_status()[field] == "good", f"{field} is good")
        return self.read_status()

    def recover_secrets(self, command: str) -> list[str]:
        """Stop the node, replace its storage with the result of a command, and list the secrets."""
        node = self["n0"]
        assert self.stop(node) == 0
        shutil.rmtree(node.folder / "data")
        variables = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        words = [str(BINARY) if word == "strongroom" else word for word in shlex.split(command)]
        result = subprocess.run(
            ["env", *words, "-yes", "-format=json"], cwd=node.folder, env=clean_environment(node.folder, variables),
            capture_output=True, text=True, timeout=300, check=False,
        )  # fmt: skip
        assert result.returncode == 0, result.stderr
        assert json.loads(result.stdout)["warnings"] == []
        self.start(node)
        return self.root(self.leader(), "GET", "app/?list=true").data["keys"]


@pytest.fixture(scope="module")
def s3():
    with running_s3() as server:
        yield server


def test_emptied_bucket_raises_an_alert_and_gets_a_backup_that_the_shown_command_recovers(tmp_path, s3):
    with closing(ArchivingCluster(tmp_path, 1, environment=PATIENT)) as cluster:
        cluster.patience = 300
        bucket = cluster.start_archive(s3)
        cluster.write_secret("before")
        before = cluster.wait_for_status("recovery_result")
        prometheus = Prometheus(cluster, tmp_path)
        try:
            for stored in s3.call("list_objects_v2", Bucket=bucket)["Contents"]:
                s3.call("delete_object", Bucket=bucket, Key=stored["Key"])
            emptied_at = time.monotonic()
            cluster.wait(lambda: "backup is defective" in cluster["n0"].log, "the check has run")
            cluster.wait(lambda: "StrongroomBackupDefect" in prometheus.firing, "the alert fires")
        finally:
            stop(prometheus.process)
        status = cluster.wait_for_status("recovery_result")
        print(f"alerted and repaired after {time.monotonic() - emptied_at:.0f} s")
        assert before["last_snapshot_url"] in status["last_defect"]
        cluster.write_secret("last")
        assert cluster.recover_secrets(status["recovery_command"]) == ["before", "last"]


def test_schedule_and_archive_of_version_0_5_continue_without_a_new_snapshot(tmp_path, s3):
    (release := tmp_path / "release").mkdir()
    try:
        binary = unpack(release, RELEASE_COMMITS["0.5.0"])
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with closing(ArchivingCluster(tmp_path, 1, binary=binary, environment=PATIENT)) as cluster:
        cluster.patience = 300
        cluster.start_archive(s3)
        before = cluster.read_status()
        cluster.write_secret("before")
        cluster.wait(lambda: cluster.read_status()["archived_index"] > before["archived_index"], "an upload")
        assert cluster.stop(cluster["n0"]) == 0
        cluster.binary = BINARY
        cluster.start(cluster["n0"])
        status = cluster.wait_for_status("recovery_result")
        fields = ("last_snapshot_url", "next_snapshot_start", "recoverable_from", "last_gap_time")
        assert [status[field] for field in fields] == [before[field] for field in fields]
        cluster.write_secret("last")
        assert cluster.recover_secrets(status["recovery_command"]) == ["before", "last"]
