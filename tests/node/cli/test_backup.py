"""`operator backup` against prepared responses: what it sends, and which result each status gets."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from strongroom_node.backup.object_stores.buckets import BUCKET_TYPES, SECRET_FIELDS
from strongroom_node.cli.backups.settings import CREDENTIAL_FIELDS, OBJECT_STORES

AUTO = "sys/storage/raft/snapshot-auto"
CONFIG = {
    "storage_type": "local", "path_prefix": "/backups", "local_max_space": 1 << 30, "interval": 3600, "retain": 3,
    "archive_log": True, "archive_interval": 5,
}  # fmt: skip
DEFAULTS = {"interval": 86400, "retain": 7, "archive_log": True, "archive_interval": 5}
PERIOD = {"from": "2020-01-01T00:00:00Z", "to": "2020-01-02T00:00:00.5Z"}
STATUS = {
    "consecutive_errors": 0, "last_snapshot_error": "", "last_snapshot_url": "file:///backups/1.snap",
    "last_snapshot_end": "2020-01-02T00:00:00Z", "next_snapshot_start": "2999-01-01T00:00:00Z",
    "verified_result": "good", "recovery_result": "good", "recovery_error": "", "last_archive_error": "",
    "recovery_checked_time": "2020-01-02T00:00:01Z", "recoverable_periods": [PERIOD], "recoverable_until": PERIOD["to"],
    "gaps": [], "last_defect": "", "last_defect_time": "", "archived_index": 9,
    "recovery_command": "strongroom operator recover -from=/backups",
}  # fmt: skip
UNVERIFIED = {"recovery_result": "not_verified", "verified_result": "", "recovery_error": "not verified yet"}
PAUSED = "this schedule saves nothing while the cluster is on hold"
UNSUPPORTED = {"errors": ["1 error occurred:\n\t* unsupported path\n\n"]}


@pytest.fixture
def backup(strongroom):
    return lambda *words, **options: strongroom("operator", "backup", *words, **options)


def prepare_schedule(vault, *statuses, config=CONFIG, drill=None):
    vault.add_response("GET", f"{AUTO}/config", {"data": {"keys": ["daily"]}})
    vault.add_response("GET", f"{AUTO}/config/daily", {"data": config})
    vault.add_response("PUT", f"{AUTO}/config/daily", status=204)
    vault.add_response("GET", "sys/drill/recovery", {"data": {"schedules": {"daily": drill}}})
    for changes in statuses or [{}]:
        vault.add_response("GET", f"{AUTO}/status/daily", {"data": STATUS | changes})


def list_writes(vault):
    return [request.json for request in vault.requests if request.method != "GET"]


def test_command_knows_every_field_of_every_object_store():
    fields = {store.name: {store.bucket_field, *store.fields} for store in OBJECT_STORES.values()}
    assert fields == {name: set(bucket.__struct_fields__) for name, bucket in BUCKET_TYPES.items()}
    assert set(SECRET_FIELDS) == CREDENTIAL_FIELDS


@pytest.mark.parametrize(
    ("destination", "fields"),
    [
        ("/backups", {"storage_type": "local", "path_prefix": "/backups", "local_max_space": "10GB"}),
        ("file:///backups", {"storage_type": "local", "path_prefix": "/backups", "local_max_space": "10GB"}),
        ("s3://b/vault/prod/", {"storage_type": "aws-s3", "aws_s3_bucket": "b", "path_prefix": "vault/prod"}),
        ("az://b", {"storage_type": "azure-blob", "azure_container_name": "b", "path_prefix": ""}),
        ("gs://b/p", {"storage_type": "google-gcs", "google_gcs_bucket": "b", "path_prefix": "p"}),
    ],
)
def test_new_schedule_archives_the_log_by_default(backup, vault, destination, fields):
    vault.add_response("PUT", f"{AUTO}/config/daily", status=204)
    assert backup("schedule", "daily", f"-to={destination}", "-wait=0").code == 0
    assert list_writes(vault) == [DEFAULTS | fields]


@pytest.mark.parametrize(
    ("flag", "fields"),
    [
        ("-interval=6h", {"interval": 21600}),
        ("-max-space=2GB", {"local_max_space": "2GB"}),
        ("-archive-log=false", {"archive_log": False}),
        ("-to=/other", {"storage_type": "local", "path_prefix": "/other"}),
    ],
)
def test_change_sends_no_default_that_would_shorten_the_retention(backup, vault, flag, fields):
    prepare_schedule(vault)
    outcome = backup("schedule", "daily", flag)
    assert (outcome.code, list_writes(vault)) == (0, [fields])
    assert outcome.out.startswith("Changed the schedule daily.\n\ndaily: good\n")


def test_credentials_are_read_from_a_file_and_from_standard_input(backup, vault, tmp_path):
    vault.add_response("PUT", f"{AUTO}/config/daily", status=204)
    (tmp_path / "key").write_text("s3cret\n")
    settings = (f"aws_secret_access_key=@{tmp_path}/key", "aws_session_token=-")
    outcome = backup("schedule", "daily", "-to=s3://b", "-wait=0", *settings, stdin=b"t0ken\n")
    [body] = list_writes(vault)
    assert (body["aws_secret_access_key"], body["aws_session_token"], outcome.err) == ("s3cret", "t0ken", "")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["daily"], "Specify its directory or bucket with -to"),
        (["/backups"], "the schedule's name"),
        (["daily", "-to="], "full path"),
        (["daily", "-to=./backups"], "full path"),
        (["daily", "-to=~/backups"], "full path"),
        (["daily", "-to=ftp://host"], "s3://, az:// or gs://"),
        (["daily", "-to=s3://b", "-max-space=1GB"], "only to a directory"),
        (["daily", "-to=s3://b", "aws_secret_access_key=S3cret"], "process list"),
        (["daily", "-to=s3://b", "aws_secret_key=S3cret"], "aws_secret_key is not a setting"),
        (["daily", "-to=s3://b", "aws_secret_access_key", "S3cret"], "must be KEY=VALUE"),
        (["daily", "-to=az://b", "azure_account_key=", "S3cret=="], "An argument is not a setting"),
        (["daily", "-to=/backups", "aws_s3_region=x"], "aws_s3_region is not a setting"),
    ],
)
def test_invalid_schedule_is_rejected_without_a_write_or_an_echo(backup, vault, words, message):
    outcome = backup("schedule", *words)
    assert (outcome.code, list_writes(vault)) == (1, [])
    assert message in outcome.err
    assert "S3cret" not in outcome.err


def test_good_status_is_a_few_lines_after_a_new_check(backup, vault):
    prepare_schedule(vault)
    outcome = backup("status")
    assert outcome.code == 0
    assert outcome.out.splitlines() == [
        "daily: good",
        "  Recoverable:  any time from 2020-01-01T00:00:00Z to 2020-01-02T00:00:00.5Z (the last archived write)",
        "  Stored in:    /backups, on the active node",
        "  Snapshots:    every 1h; latest 2020-01-02T00:00:00Z, next 2999-01-01T00:00:00Z",
        "  Checked:      2020-01-02T00:00:01Z",
        "  To recover:   strongroom operator recover -from=/backups",
    ]
    assert f"GET {AUTO}/status/daily?check=true" in vault.paths()


@pytest.mark.parametrize(
    ("changes", "result", "code", "problem"),
    [
        ({"recovery_result": "bad", "recovery_error": "x is missing"}, "bad", 4, "x is missing"),
        (UNVERIFIED, "unknown", 3, "not verified yet"),
        (UNVERIFIED | {"last_snapshot_url": "", "last_snapshot_error": PAUSED}, "bad", 4, "operator activate"),
        ({"last_archive_error": "denied"}, "warning", 3, "new writes are not archived: denied"),
        ({"last_snapshot_error": "full", "consecutive_errors": 1}, "warning", 3, "the last snapshot failed: full"),
        ({"next_snapshot_start": "2020-01-03T00:00:00Z"}, "warning", 3, "has been due since"),
        ({"gaps": ["a", "b", "c", "d", "e"]}, "warning", 3, "2 more gaps"),
        ({"in_storage_directory": True}, "warning", 3, "would be lost with it"),
    ],
)
def test_status_with_a_problem_is_never_good(backup, vault, changes, result, code, problem):
    prepare_schedule(vault, changes)
    outcome = backup("status", "-wait=0")
    assert (outcome.code, "daily: good" in outcome.out, problem in outcome.out) == (code, False, True)
    assert ("Recoverable:" in outcome.out) == (result == "warning")
    document = json.loads(backup("status", "-wait=0", "-format=json").out)
    assert document["result"] == result
    assert document["schedules"][0]["recoverable_until"] == (PERIOD["to"] if result == "warning" else None)


def test_period_before_a_repair_is_not_called_recoverable(backup, vault):
    earlier = {"from": "2019-01-01T00:00:00Z", "to": "2019-01-02T00:00:00Z"}
    prepare_schedule(vault, {"recoverable_periods": [earlier, PERIOD]})
    latest_line, earlier_line = backup("status").out.splitlines()[1:3]
    assert latest_line.startswith("  Recoverable:  any time from 2020")
    assert earlier_line.startswith("  Unconfirmed:  any time from 2019")


@pytest.mark.parametrize(("age_minutes", "code"), [(50, 3), (70, 0)])
def test_repaired_defect_is_reported_for_an_hour(backup, vault, age_minutes, code):
    found_at = datetime.now(UTC) - timedelta(minutes=age_minutes)
    prepare_schedule(vault, {"last_defect": "x was missing", "last_defect_time": found_at.isoformat()})
    assert backup("status").code == code


def test_relative_directory_is_not_good_in_the_storage_directory(backup, vault):
    prepare_schedule(vault, {"in_storage_directory": True}, config=CONFIG | {"path_prefix": "daily"})
    assert backup("status").code == 3


def test_failed_or_unreadable_recovery_drill_is_not_good(backup, vault):
    prepare_schedule(vault, drill={"end_time": "2020-01-02T00:00:00Z", "problems": ["the key is gone"]})
    vault.add_response("GET", "sys/drill/recovery", {"errors": ["permission denied"]}, status=403)
    for problem in ("failed: the key is gone", "needs read and sudo on sys/drill/recovery"):
        outcome = backup("status")
        assert (outcome.code, problem in outcome.out, "Recoverable:" in outcome.out) == (3, True, False)


@pytest.mark.parametrize("pending", [UNVERIFIED, UNVERIFIED | {"last_snapshot_url": "", "last_archive_error": PAUSED}])
def test_status_waits_for_a_verification_or_the_first_backup_after_the_hold(backup, vault, pending):
    prepare_schedule(vault, pending, {})
    assert backup("status", "daily").code == 0


def test_status_without_a_schedule_is_bad_but_the_list_is_only_empty(backup):
    outcome = backup("status")
    assert (outcome.code, "operator backup schedule" in outcome.out) == (4, True)
    assert json.loads(backup("status", "-format=json").out) == {"result": "bad", "schedules": []}
    assert json.loads(backup("list", "-format=json").out) == []


@pytest.mark.parametrize("command", ["status", "delete"])
def test_misspelled_name_is_an_error(backup, vault, command):
    prepare_schedule(vault)
    outcome = backup(command, "dialy")
    assert (outcome.code, list_writes(vault), 'no schedule "dialy"' in outcome.err) == (2, [], True)


@pytest.mark.parametrize("line", ["schedule daily -retain=3", "delete daily", "now", "now -to=backup.snap", "status"])
def test_curl_string_is_rejected_because_the_first_request_does_not_do_the_job(backup, vault, line):
    outcome = backup(*line.split(), "-output-curl-string")
    assert (outcome.code, outcome.out, "several requests" in outcome.err) == (1, "", True)


@pytest.mark.parametrize(("marker_index", "code"), [(9, 0), (10, 3)])
def test_now_succeeds_only_once_the_marker_is_archived(backup, vault, marker_index, code):
    prepare_schedule(vault)
    vault.add_response("POST", "sys/drill/recovery/marker", {"data": {"index": marker_index}})
    outcome = backup("now", "-wait=0")
    assert (outcome.code, "Success!" in outcome.out, "daily: good" in outcome.out) == (code, not code, not code)


@pytest.mark.parametrize("words", [["now"], ["schedule", "daily", "-retain=9"]])
def test_command_does_not_succeed_while_the_backup_has_a_problem(backup, vault, words):
    prepare_schedule(vault, {"in_storage_directory": True})
    vault.add_response("POST", "sys/drill/recovery/marker", {"data": {"index": 9}})
    outcome = backup(*words)
    assert (outcome.code, "Success!" in outcome.out) == (3, False)


def test_now_without_a_log_archive_suggests_a_file(backup, vault):
    prepare_schedule(vault, config=CONFIG | {"archive_log": False})
    outcome = backup("now")
    assert (outcome.code, "now -to=FILE" in outcome.err) == (2, True)


@pytest.mark.parametrize(
    ("storage_type", "namespace", "hint"),
    [("file", "", "operator migrate"), ("inmem", "", "only in memory"), ("raft", "team", "root namespace")],
)
def test_unsupported_path_is_explained(backup, vault, storage_type, namespace, hint):
    vault.add_response("GET", f"{AUTO}/config", UNSUPPORTED, status=404)
    vault.add_response("GET", "sys/seal-status", {"storage_type": storage_type})
    outcome = backup("status", VAULT_NAMESPACE=namespace)
    assert (outcome.code, hint in outcome.err) == (2, True)


def test_snapshots_that_are_saved_into_a_directory_within_a_second_get_their_own_names(
    strongroom, monkeypatch, tmp_path
):
    paths = []
    monkeypatch.setattr(
        "strongroom_node.cli.commands.backup_now.save_snapshot_file", lambda _, path: paths.append(path)
    )
    for _ in range(3):
        strongroom("operator", "backup", "now", f"-to={tmp_path}")
    assert len(set(paths)) == 3
