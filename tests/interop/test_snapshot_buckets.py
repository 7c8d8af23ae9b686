"""Automated snapshots of real nodes in SeaweedFS, Azurite and a fake of Google Cloud Storage."""

import asyncio
from contextlib import closing

import pytest
from support.fakes.gcp.storage import running_gcs
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.servers.buckets import seaweedfs
from support.servers.buckets.azurite import running_azurite

from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.snapshots.layout import list_snapshots
from strongroom_node.sdk.errors import SystemRejected

pytestmark = pytest.mark.interop

AUTO = "sys/storage/raft/snapshot-auto"
SCHEDULE = {"interval": "1h", "path_prefix": "prod"}


@pytest.fixture(scope="module")
def s3():
    with seaweedfs.running_s3() as server:
        yield server


def wait_for_verification(cluster, previous_url=""):
    """Return the URL of the next snapshot, which must pass."""
    status = {}

    def is_verified():
        status.update(cluster.root(cluster.leader(), "GET", f"{AUTO}/status/daily").data)
        assert not status["last_snapshot_error"]
        return status["verified_result"] and status["last_snapshot_url"] != previous_url

    cluster.wait(is_verified, "the snapshot is verified")
    assert (status["verified_result"], status["verified_error"]) == ("good", "")
    return status["last_snapshot_url"]


def list_urls(address, server, monkeypatch):
    for name, value in server.environment.items():
        monkeypatch.setenv(name, value)
    with closing(open_object_store(address)) as store:
        return [f"{address}/{snapshot.name}" for snapshot in asyncio.run(list_snapshots(store))]


def test_s3_bucket_is_tested_and_receives_a_snapshot_over_tls_despite_object_lock(s3, tmp_path, monkeypatch):
    bucket = s3.create_bucket(ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    s3.call("put_object_lock_configuration", Bucket=bucket, ObjectLockConfiguration=lock)
    fields = SCHEDULE | s3.build_fields(bucket, has_tls=True)
    with running_cluster(tmp_path, 1, environment=PATIENT | {"AWS_CA_BUNDLE": str(s3.ca_file)}) as cluster:
        node = cluster.leader()
        for change, message in (
            ({"aws_s3_bucket": "missing"}, "the bucket does not exist"),
            ({"aws_secret_access_key": "wrong"}, "status 403 SignatureDoesNotMatch"),
            ({"aws_access_key_id": seaweedfs.READER_ACCESS_KEY}, "cannot write"),
            ({"aws_s3_endpoint": s3.address.replace("http:", "https:")}, "does not use TLS"),
        ):
            response = node.request("POST", f"{AUTO}/config/daily", fields | change, cluster.token)
            assert (response.status, message in str(response)) == (400, True), response
        assert cluster.root(node, "POST", f"{AUTO}/config/daily", fields).status == 204
        url = wait_for_verification(cluster)
        assert seaweedfs.SECRET_KEY not in node.log
    assert list_urls(f"s3://{bucket}/prod", s3, monkeypatch) == [url]


@pytest.mark.slow
def test_untrusted_certificate_is_named(s3, monkeypatch):
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    for name in s3.environment.keys() - {"AWS_CA_BUNDLE"}:
        monkeypatch.setenv(name, s3.environment[name])
    with pytest.raises(SystemRejected, match="certificate is not trusted"):
        asyncio.run(list_snapshots(open_object_store("s3://any")))


@pytest.mark.slow
def test_next_leader_continues_the_series_with_its_own_identity(s3, tmp_path, monkeypatch):
    bucket = s3.create_bucket()
    fields = {"storage_type": "aws-s3", "aws_s3_bucket": bucket, "aws_s3_region": seaweedfs.REGION}
    with running_cluster(tmp_path, environment=s3.environment) as cluster:
        cluster.root(cluster.standbys()[0], "POST", f"{AUTO}/config/daily", SCHEDULE | fields | {"interval": 60})
        first_url = wait_for_verification(cluster)
        cluster.kill(cluster.leader())
        cluster.patience += 60
        second_url = wait_for_verification(cluster, first_url)
        cluster.wait(lambda: list_urls(f"s3://{bucket}/prod", s3, monkeypatch) == [second_url], "the first is deleted")


@pytest.mark.slow
def test_database_storage_uploads_its_snapshots(s3, database_server, tmp_path):
    with running_database_cluster(tmp_path, database_server.url, table="buckets") as cluster:
        cluster.root(
            cluster.standbys()[0], "POST", f"{AUTO}/config/daily", SCHEDULE | s3.build_fields(s3.create_bucket())
        )
        assert wait_for_verification(cluster).startswith("s3://")


@pytest.mark.slow
@pytest.mark.parametrize(("scheme", "running_server"), [("az", running_azurite), ("gs", running_gcs)])
def test_snapshot_is_uploaded_and_verified(scheme, running_server, tmp_path, monkeypatch):
    with running_server() as server, running_cluster(tmp_path, 1, environment=PATIENT) as cluster:
        bucket, node = server.create_bucket(), cluster.leader()
        response = node.request(
            "POST", f"{AUTO}/config/daily", SCHEDULE | server.build_fields("missing"), cluster.token
        )
        assert (response.status, "the bucket does not exist" in str(response)) == (400, True), response
        assert cluster.root(node, "POST", f"{AUTO}/config/daily", SCHEDULE | server.build_fields(bucket)).status == 204
        url = wait_for_verification(cluster)
        assert list_urls(f"{scheme}://{bucket}/prod", server, monkeypatch) == [url]
