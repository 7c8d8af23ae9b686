"""`operator takeover`: exit codes, consent, keys, corrupt input, and the storages."""

import asyncio
import io
import json
import os
import re
import signal

import pytest
from support.servers.databases.postgres import running_postgres
from support.takeover.command import assert_unseals, write_files
from support.takeover.storage import SourceStorage, encode_protobuf, encrypt, list_reasons, pack_snapshot, plan

from strongroom_node.cli.formats.takeover import describe_report
from strongroom_node.takeover.errors import TakeoverFailed

pytestmark = pytest.mark.integration


def test_storage_is_written_only_with_consent_to_each_omission(command, storage, tmp_path):
    storage.mount("alicloud/", "alicloud").put("config", {})
    storage.put("core/audit", {"entries": [{"path": "file/"}]})
    storage.put("sys/unknown", {})
    storage.records["sys/counters/damaged"] = b"x" * 40
    code, out, _ = command("-format=json")
    paths = list(list_reasons(json.loads(out)))
    assert (code, paths) == (2, ["alicloud/", "sys/audit/file/", "sys/counters/damaged", "sys/unknown"])
    assert json.loads(out)["records"] == {"total": 9, "carried": 3, "obsolete": 3, "omitted": 3}
    (tmp_path / "consents").write_text("alicloud/\nsys/counters/damaged\nsys/unknown\n")
    code, _, err = command("-yes", f"-omit-file={tmp_path}/consents", "-omit=sys/")
    assert (code, err.endswith("\n  sys/audit/file/\n"), (tmp_path / "data").exists()) == (1, True, False)
    assert command("-yes", f"-omit-file={tmp_path}/consents", "-omit=sys/audit/file/")[0] == 0
    assert "is not empty" in command("-yes")[2]


def test_wrong_keys_and_corrupt_snapshots_leave_the_storage_empty(command, storage, tmp_path):
    files = storage.build_files()
    snapshot = pack_snapshot(files)
    del storage.records[max(storage.records)]
    cases = [
        ({"keys": storage.shares[:1]}, "requires 2 unseal keys"),
        ({"keys": storage.shares[:1] * 2}, "already provided"),
        ({"keys": SourceStorage().shares}, "keys are wrong"),
        ({"snapshot": snapshot[:-4]}, "truncated"),
        ({"snapshot": pack_snapshot(files | {"meta.json": b'{"Index":6}'})}, "checksums do not match"),
        (
            {"snapshot": pack_snapshot(storage.build_files() | {"SHA256SUMS.sealed": files["SHA256SUMS.sealed"]})},
            "was modified",
        ),
    ]
    for options, message in cases:
        code, _, err = command("-yes", **options)
        assert (code, message in err, (tmp_path / "data").exists()) == (1, True, False), err


def test_sigterm_deletes_the_temporary_files(command):
    class TerminatedInput(io.BytesIO):
        def read(self, size=-1):
            signal.raise_signal(signal.SIGTERM)

    assert command("-yes", stdin=TerminatedInput())[::2] == (1, "The takeover was interrupted. Nothing was written.\n")


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("core/autoloaded-license", b"x", "Enterprise"),
        ("core/seal-config", b'{"type":"multiseal"}', "Enterprise"),
        ("core/migration", b"{}", "storage migration is unfinished"),
        ("core/seal-config", b'{"type":"awskms"}', "seal migration is unfinished"),
        ("core/keyring", SourceStorage().records["core/keyring"], "rekey or seal migration is unfinished"),
        ("core/seal-config", b'{"secret_shares":1,"secret_threshold":2}', "threshold is invalid"),
        ("core/seal-config", b" " * 70_000, "more than 64 KiB"),
    ],
    ids=["license", "multiseal", "storage-migration", "seal-migration", "rekey", "threshold", "size"],
)
def test_source_with_an_unsupported_feature_or_an_unfinished_operation_is_rejected(
    storage, tmp_path, key, value, message
):
    storage.records[key] = value
    with pytest.raises(TakeoverFailed, match=message):
        plan(storage, tmp_path)


def test_text_report_groups_omissions_and_names_the_next_steps(command, storage, tmp_path):
    for number in range(23):
        storage.put(f"unknown/{number:02}", {})
    code, out, _ = command("-omit=unknown/00")
    assert code == 2
    assert "Omitted (23):\n  unrecognized storage record:\n    unknown/00\n" in out
    assert "    unknown/19\n    ... and 3 more" in out
    assert re.search(rf"MB for the new storage in {tmp_path}/data, where .*B are free\n.*remaining ones \(22\)", out)
    code, out, _ = command("-yes", *(f"-omit=unknown/{number:02}" for number in range(23)))
    assert (code, "Unseal it with 2 of the old unseal keys" in out, "operator activate" in out) == (0, True, True)


def test_plan_recommends_raft_only_for_a_new_node_with_file_storage(command, tmp_path):
    assert re.search(r'"file" storage, which has no snapshots.*configure "raft"', command()[2])
    code, _, err = command(new=f'"raft" {{ path = "{tmp_path}/data" }}', seal='cluster_addr = "https://127.0.0.1:1"')
    assert (code, "no snapshots" in err) == (2, False)


def test_text_report_shortens_a_reason_that_names_many_rules(storage, tmp_path):
    *_, reason, _ = describe_report(plan(storage, tmp_path) | {"omitted": [{"path": "a", "reason": "kv/*, " * 5000}]})
    assert len(reason) < 2100
    assert reason.endswith("which -format=json lists:")


def test_text_report_never_wraps_between_a_count_and_its_noun(storage, tmp_path):
    items = {"entities": 1, "entity_aliases": 1, "leases": 1, "policies": 2, "x" * 35: 2, "oidc_providers": 1}
    lines = list(describe_report(plan(storage, tmp_path) | {"items": items}))
    assert lines[3].startswith("Carried:  1 entity, 1 entity alias, 1 lease, 2 policies, ")
    assert lines[4].strip() == "1 oidc provider"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_omit_file_may_be_pasted_from_the_report_on_windows(command, storage, tmp_path, encoding):
    for name in ("a", "b ", "c"):
        storage.put(f"unknown/{name}", {})
    (tmp_path / "consents").write_bytes("    unknown/a\r\n\r\nunknown/b \r\nunknown/c \r\n".encode(encoding))
    code, _, err = command("-yes", f"-omit-file={tmp_path}/consents")
    assert (code, err.endswith("-omit:\n  unknown/c\n"), '"unknown/c " does not match' in err) == (1, True, True)


def test_malformed_source_file_is_rejected_and_an_empty_one_needs_the_omit_flag(command, storage, tmp_path):
    old = write_files(storage, tmp_path / "files")
    (tmp_path / "files/_empty").touch()
    assert command("-yes", old=old)[2].endswith("be accepted with -omit:\n  empty\n")
    (tmp_path / "files/_empty").write_text('{"Value":"AAA')
    assert "_empty: a record is not valid JSON" in command(old=old)[2]
    (tmp_path / "files/_empty").unlink()
    os.mkfifo(tmp_path / "files/_pipe")
    assert "not a regular file" in command(old=old)[2]


def test_shares_of_a_legacy_root_key_unseal_the_converted_storage(command, storage, tmp_path):
    storage.root_key = storage.unseal_key
    storage.use_seal("shamir", storage.wrap)
    del storage.records["core/hsm/barrier-unseal-keys"]
    assert command("-yes", old=write_files(storage, tmp_path / "files"))[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


def test_recovery_keys_become_unseal_keys_if_the_target_has_no_auto_unseal(command, storage, tmp_path):
    key = os.urandom(32)
    storage.use_seal(
        "static", lambda plain: encode_protobuf({1: (data := encrypt(key, plain))[12:], 2: data[:12], 5: {3: "k"}})
    )
    assert "-from-config" in command()[2]
    seal = f'seal "static" {{\ncurrent_key_id = "k"\ncurrent_key = "{key.hex()}"\n}}'
    assert command("-yes", keys=[], old=write_files(storage, tmp_path / "files") + seal)[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


@pytest.mark.slow
def test_mysql_source_is_converted_into_a_postgresql_target_only_once(command, storage, mariadb):
    rows = ",".join(f"('{key}', X'{value.hex()}')" for key, value in storage.records.items())
    table = "CREATE TABLE takeover.vault (vault_key varbinary(3072) PRIMARY KEY, vault_value mediumblob)"
    mariadb.sql("CREATE DATABASE takeover", table, f"INSERT INTO takeover.vault VALUES {rows}")
    try:
        connection = mariadb.connect()
        connection.close()
        login = f'username = "{os.fsdecode(connection.user)}"\npassword = "{os.fsdecode(connection.password)}"'
        old = f'storage "mysql" {{\naddress = "{mariadb.address}"\ndatabase = "takeover"\n{login}\n}}'
        with running_postgres() as postgres:
            new = f'"postgresql" {{ connection_url = "{postgres.url}" }}'
            code, out, err = command("-yes", old=old, new=new)
            assert (code, "1 mount, 1 secret\n" in out) == (0, True), err
            assert "tables are in use" in command("-yes", old=old, new=new)[2]
    finally:
        mariadb.sql("DROP DATABASE takeover")
