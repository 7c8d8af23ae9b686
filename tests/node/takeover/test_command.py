"""`operator takeover`: exit codes, consent, keys, damaged input, and the storages."""

import asyncio
import base64
import io
import json
import os
import signal

import pytest
from support.harness.node import Node
from support.servers.databases.postgres import running_postgres
from support.takeover.storage import SourceStorage, encode_protobuf, encrypt, list_reasons, pack_snapshot, plan

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.core.ceremonies.bodies import UnsealBody
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_storage import process_memory

pytestmark = pytest.mark.integration


@pytest.fixture
def storage():
    storage = SourceStorage()
    storage.mount("kv/", "kv").put("a", {"password": "s3cret"})
    return storage


@pytest.fixture
def command(storage, tmp_path, monkeypatch):
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    (tmp_path / "tmp").mkdir()

    def run_command(*flags, keys=None, snapshot=None, old="", stdin=None, new=f'"file" {{ path = "{tmp_path}/data" }}'):
        (tmp_path / "new.hcl").write_text(f'storage {new}\nlistener "tcp" {{ tls_disable = true }}')
        (tmp_path / "old").write_bytes(old.encode() or snapshot or pack_snapshot(storage.build_files()))
        words = [f"-config={tmp_path}/new.hcl", f"-from-{'config' if old else 'snapshot'}={tmp_path}/old", *flags]
        stdin = stdin or io.BytesIO("\n".join(storage.shares[:2] if keys is None else keys).encode())
        out, err = io.StringIO(), io.StringIO()
        code = run(["operator", "takeover", *words], {"TMPDIR": f"{tmp_path}/tmp"}, Streams(stdin, out, err))
        assert not list((tmp_path / "tmp").iterdir())
        assert "s3cret" not in out.getvalue() + err.getvalue()
        assert not any(b"s3cret" in file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())
        return code, out.getvalue(), err.getvalue()

    return run_command


def test_storage_is_written_only_with_consent_to_each_omission(command, storage, tmp_path):
    storage.mount("nomad/", "nomad").put("config", {})
    storage.put("core/audit", {"entries": [{"path": "file/"}]})
    storage.put("sys/unknown", {})
    storage.records["sys/counters/damaged"] = b"x" * 40
    code, out, _ = command("-format=json")
    paths = list(list_reasons(json.loads(out)))
    assert (code, paths) == (2, ["nomad/", "sys/audit/file/", "sys/counters/damaged", "sys/unknown"])
    assert json.loads(out)["records"] == {"total": 9, "carried": 3, "obsolete": 3, "omitted": 3}
    (tmp_path / "consents").write_text("nomad/\nsys/counters/damaged\nsys/unknown\n")
    code, _, err = command("-yes", f"-omit-file={tmp_path}/consents", "-omit=sys/")
    assert (code, err.endswith("\n  sys/audit/file/\n"), (tmp_path / "data").exists()) == (1, True, False)
    assert command("-yes", f"-omit-file={tmp_path}/consents", "-omit=sys/audit/file/")[0] == 0
    assert "is not empty" in command("-yes")[2]


def test_wrong_keys_and_damaged_snapshots_leave_the_storage_empty(command, storage, tmp_path):
    files = storage.build_files()
    snapshot = pack_snapshot(files)
    del storage.records[max(storage.records)]
    cases = [
        ({"keys": storage.shares[:1]}, "needs 2"),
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

    assert command("-yes", stdin=TerminatedInput())[::2] == (1, "The takeover was interrupted.\n")


def test_enterprise_source_is_rejected(storage, tmp_path):
    storage.put("core/autoloaded-license", {})
    with pytest.raises(TakeoverFailed, match="Enterprise"):
        plan(storage, tmp_path)


async def assert_unseals(storage, tmp_path):
    node = Node(tmp_path / "data")
    await node.core.start()
    try:
        for share in storage.shares[1:]:
            await node.core.seal_manager.unseal(UnsealBody(key=share))
        assert "kv/" in node.core.components.mounts.all()
    finally:
        await node.core.stop()


def write_files(storage, directory):
    for key, value in storage.records.items():
        (directory / key).parent.mkdir(parents=True, exist_ok=True)
        (directory / key).with_name("_" + key.rpartition("/")[2]).write_text(
            json.dumps({"Value": base64.b64encode(value).decode()})
        )
    return f'storage "file" {{ path = "{directory}" }}\nunknown_setting = 1\n'


def test_shares_of_a_legacy_root_key_unseal_the_result(command, storage, tmp_path):
    storage.root_key = storage.unseal_key
    storage.use_seal("shamir", storage.wrap)
    del storage.records["core/hsm/barrier-unseal-keys"]
    assert command("-yes", old=write_files(storage, tmp_path / "files"))[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


def test_recovery_keys_become_unseal_keys_without_a_seal(command, storage, tmp_path):
    key = os.urandom(32)
    storage.use_seal(
        "static", lambda plain: encode_protobuf({1: (data := encrypt(key, plain))[12:], 2: data[:12], 5: {3: "k"}})
    )
    assert "-from-config" in command()[2]
    seal = f'seal "static" {{\ncurrent_key_id = "k"\ncurrent_key = "{key.hex()}"\n}}'
    assert command("-yes", keys=[], old=write_files(storage, tmp_path / "files") + seal)[0] == 0
    asyncio.run(assert_unseals(storage, tmp_path))


@pytest.mark.slow
def test_mysql_source_fills_a_postgresql_target_once(command, storage, mariadb):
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
            assert (code, "1 secrets" in out) == (0, True), err
            assert "tables are in use" in command("-yes", old=old, new=new)[2]
    finally:
        mariadb.sql("DROP DATABASE takeover")
