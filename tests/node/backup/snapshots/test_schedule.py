"""The rules for changing a schedule with a bucket, and for retention."""

import pytest

from strongroom_node.backup.snapshots.layout import StoredSnapshot
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule, apply_changes, select_expired
from strongroom_node.sdk.errors import BadRequest

S3 = {
    "interval": 3600, "storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": "eu-west-1",
    "aws_access_key_id": "AKIA", "aws_secret_access_key": "hidden", "aws_session_token": "hidden",
}  # fmt: skip
AZURE = {
    "interval": 3600, "storage_type": "azure-blob", "azure_container_name": "backups", "azure_account_name": "shop",
    "azure_account_key": "hiddenAA",
}  # fmt: skip
GCS = {
    "interval": 3600, "storage_type": "google-gcs", "google_gcs_bucket": "backups",
    "google_service_account_key": "hidden",
}  # fmt: skip
NO_AWS_KEYS = dict.fromkeys(("aws_access_key_id", "aws_secret_access_key", "aws_session_token"), "")


def create(fields, **changes):
    return apply_changes(SnapshotSchedule(), fields | changes)


@pytest.mark.parametrize(("fields", "change"), [
    (S3, {"aws_s3_bucket": ""}), (S3, {"aws_s3_bucket": "s3://backups"}), (S3, {"aws_s3_region": "evil.test/"}),
    (S3, {"aws_secret_access_key": ""}), (S3, {"aws_secret_access_key": "hidden\n"}),
    (S3 | NO_AWS_KEYS, {"aws_session_token": "hidden"}), (S3, {"aws_s3_kms_key": "alias/a"}),
    (S3, {"aws_s3_enable_kms": True, "aws_s3_server_side_encryption": True}), (S3, {"aws_s3_disable_tls": True}),
    (S3, {"aws_s3_disable_tls": True, "aws_s3_endpoint": "https://s3.test"}),
    (S3, {"aws_s3_endpoint": "https://user:hidden@s3.test"}), (S3, {"aws_s3_endpoint": "s3.test:port"}),
    (S3, {"path_prefix": "a/../b"}), (S3, {"path_prefix": "a//b"}), (S3, {"path_prefix": "a" * 513}),
    (S3, {"archive_interval": 0}), (S3, {"storage_type": "s3"}),
    (AZURE, {"azure_container_name": ""}), (AZURE, {"azure_account_name": "evil.test/"}),
    (AZURE, {"azure_account_key": "hidden!"}), (AZURE, {"azure_auth_mode": "managed"}),
    (AZURE, {"azure_auth_mode": "sas", "azure_account_key": ""}), (AZURE, {"azure_client_id": "id"}),
    (AZURE, {"azure_auth_mode": "shared", "azure_account_key": ""}),
    (GCS, {"google_gcs_bucket": ""}), (GCS, {"google_disable_tls": True}),
], ids=lambda fields: ",".join(fields)[-30:])  # fmt: skip
def test_invalid_field_is_named_without_quoting_a_credential(fields, change):
    with pytest.raises(BadRequest, match=next(iter(change))) as raised:
        create(fields, **change)
    assert "hidden" not in str(raised.value)


@pytest.mark.parametrize("fields", [S3, AZURE, GCS], ids=lambda fields: fields["storage_type"])
def test_credentials_are_retained_by_an_update_but_never_shown(fields):
    schedule = apply_changes(create(fields), {"retain": 2, "path_prefix": "other"})
    assert schedule.bucket == create(fields).bucket
    assert "hidden" not in f"{schedule!r} {schedule.describe()}"


@pytest.mark.guarantee(label="G23")
@pytest.mark.parametrize(("fields", "change"), [
    (S3, {"aws_s3_bucket": "other"}), (S3, {"aws_s3_endpoint": "s3.test"}), (S3, {"aws_s3_region": "cn-north-1"}),
    (S3 | {"aws_s3_endpoint": "s3.test"}, {"aws_s3_disable_tls": True}),
    (AZURE, {"azure_container_name": "other"}), (AZURE, {"azure_account_name": "other"}),
    (AZURE, {"azure_endpoint": "blob.test"}), (AZURE, {"azure_blob_environment": "AzureChinaCloud"}),
    (GCS, {"google_gcs_bucket": "other"}), (GCS, {"google_endpoint": "gcs.test"}),
], ids=lambda fields: ",".join(fields)[-30:])  # fmt: skip
def test_new_address_needs_the_credentials_again(fields, change):
    with pytest.raises(BadRequest, match="credentials must be provided again"):
        apply_changes(create(fields), change)
    assert apply_changes(create(fields), fields | change) == create(fields, **change)


def test_new_secret_key_and_new_storage_type_discard_the_old_credentials():
    assert apply_changes(create(S3), {"aws_secret_access_key": "new"}).bucket.aws_session_token == ""
    assert apply_changes(create(S3), GCS) == create(GCS)
    assert apply_changes(create(S3), {"storage_type": "local", "local_max_space": 1}).bucket is None


@pytest.mark.guarantee(label="G23")
@pytest.mark.parametrize(
    ("fields", "endpoint_field", "variable"),
    [
        (S3 | NO_AWS_KEYS, "aws_s3_endpoint", "AWS_ENDPOINT_URL_S3"),
        (AZURE | {"azure_account_key": ""}, "azure_endpoint", "AZURE_STORAGE_ENDPOINT"),
    ],
    ids=["aws-s3", "azure-blob"],
)
def test_node_identity_is_allowed_only_for_an_endpoint_in_its_environment(
    fields, endpoint_field, variable, monkeypatch
):
    monkeypatch.setenv(variable, "https://store.test/")
    assert create(fields, **{endpoint_field: "store.test"}).bucket.endpoint == "https://store.test"
    for endpoint in ("https://store.test.evil.test", "http://store.test"):
        with pytest.raises(BadRequest, match=f"{endpoint_field} requires .*own identity.*{variable}"):
            create(fields, **{endpoint_field: endpoint})


@pytest.mark.parametrize(
    ("retain", "latest", "passed", "expired"),
    [
        (2, "e", "e", "abc"),
        (2, "e", "b", "ac"),
        (9, "e", "e", ""),
        (1, "c", "b", "a"),  # d and e are a successor's
        (1, "e", "", ""),
        (1, "missing", "b", ""),
    ],
)
def test_retention_spares_the_last_verified_snapshot_and_those_of_a_successor(retain, latest, passed, expired):
    snapshots = [StoredSnapshot(name, 1, 0, 0, None) for name in "abcde"]
    selected = select_expired(snapshots, SnapshotSchedule(retain=retain), ScheduleStatus(url=latest, passed_url=passed))
    assert "".join(snapshot.name for snapshot in selected) == expired
