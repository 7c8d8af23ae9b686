"""A real node's backups in a real S3 server: after the bucket is emptied, after an upgrade, and after a migration."""

import json
import shlex
import shutil
import subprocess
import time
from contextlib import closing

import pytest
from support.harness.clusters.cluster import PATIENT, Cluster
from support.harness.clusters.database_cluster import DatabaseCluster
from support.harness.clusters.monitored import Prometheus
from support.servers.buckets.seaweedfs import ACCESS_KEY, SECRET_KEY, running_s3
from support.servers.released import PREVIOUS, RELEASE_COMMITS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment, stop

from strongroom_node.server.migration import migrate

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


def test_leaders_of_the_previous_release_and_of_this_one_share_an_archive_without_a_defect(tmp_path, s3):
    (release := tmp_path / "release").mkdir()
    try:
        binary = unpack(release, PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with closing(ArchivingCluster(tmp_path, 2, binary=binary, environment=PATIENT)) as cluster:
        cluster.patience = 200
        cluster.start_archive(s3)
        url = cluster.read_status()["last_snapshot_url"]
        assert cluster.stop(cluster["n1"]) == 0
        cluster.binary = BINARY
        cluster.start(cluster["n1"])
        for name in ("n1", "n0", "n1"):
            if cluster.leader() is not cluster[name]:
                cluster.root(cluster.leader(), "POST", "sys/step-down")
            cluster.wait(lambda name=name: cluster.leader() is cluster[name], f"{name} is active")
            cluster.wait(lambda: cluster.read_status()["archived_index"], "the archive continues")
            index = cluster.read_status()["archived_index"]
            cluster.write_secret(name)
            cluster.wait(lambda index=index: cluster.read_status()["archived_index"] > index, "an upload")
        status = cluster.wait_for_status("recovery_result")
        assert (status["last_snapshot_url"], status["last_defect"], status["gaps"]) == (url, "", [])


def test_trial_migration_to_postgresql_starts_a_series_and_deletes_nothing(tmp_path, s3, postgres):
    with (
        closing(ArchivingCluster(tmp_path / "source", 1, environment=PATIENT)) as source,
        closing(DatabaseCluster(tmp_path / "trial", postgres.url, 1, table="trial_migration")) as trial,
    ):
        source.patience = trial.patience = 200
        bucket = source.start_archive(s3)
        source_tag = source.read_status()["backup_name"].rpartition("-")[2]
        assert source.stop(source["n0"]) == 0
        objects = s3.call("list_objects_v2", Bucket=bucket)["Contents"]
        (config := tmp_path / "migrate.hcl").write_text(
            f'storage_source "raft" {{ path = "{source["n0"].folder}/data" node_id = "n0" }}\n'
            f'storage_destination {trial.storage}\ncluster_addr = "https://127.0.0.1:8201"\n'
        )
        migrate([str(config)], {})
        trial.token = source.token
        trial.seal = source.seal
        trial.start(trial["n0"])
        trial.wait(lambda: ArchivingCluster.read_status(trial)["recovery_result"] == "good", "the copy has a backup")
        status = ArchivingCluster.read_status(trial)
        assert (f"-from-{source_tag}-" in status["backup_name"], status["last_defect"]) == (True, "")
        remaining = s3.call("list_objects_v2", Bucket=bucket)["Contents"]
        assert all(stored in remaining for stored in objects)


def test_objects_overwritten_with_the_same_size_while_the_node_is_down_are_replaced(tmp_path, s3):
    with closing(ArchivingCluster(tmp_path, 1, environment=PATIENT)) as cluster:
        cluster.patience = 120
        bucket = cluster.start_archive(s3)
        cluster.write_secret("before")
        for suffix in (".snap", ".seg", ".keys"):
            assert cluster.stop(cluster["n0"]) == 0
            objects = s3.call("list_objects_v2", Bucket=bucket)["Contents"]
            key, size = max((each["Key"], each["Size"]) for each in objects if each["Key"].endswith(suffix))
            s3.call("put_object", Bucket=bucket, Key=key, Body=bytes(size))
            cluster.start(cluster["n0"])
            status = cluster.wait_for_status("recovery_result")
            assert key in status["last_defect"] or suffix == ".keys"  # a new leader's first upload has a key set too
        assert cluster.recover_secrets(status["recovery_command"]) == ["before"]
