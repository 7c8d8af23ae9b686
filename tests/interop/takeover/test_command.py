"""The command and the keys, with every source of the harness."""

import gzip
import io

import pytest
from support.takeover.estates import estate
from support.takeover.servers import retry

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_storage import process_memory

pytestmark = pytest.mark.interop

SECRET = "marked-secret-of-the-command-test"
VERSIONS = {"vault_file": "1.19.0", "vault_raft": "2.0.1", "vault_postgresql": "2.0.1"}
UNSUPPORTED_PATHS = {"command-scheduler/", "ssh/issuer/second", "ssh/roles/bound"}
"""What the estates of all files create in order to see it omitted."""


@estate(legacy=True)
def old_secret(source):
    source.post("sys/mounts/command", type="kv", options={"version": "2"})
    retry(lambda: source.post("command/data/before", data={"value": SECRET}))
    source.with_token(source.token, "").post("sys/rotate")
    source.post("command/data/after", data={"value": SECRET})


@estate(products=("vault",))
def unsupported_mount(source):
    source.post("sys/mounts/command-scheduler", type="terraform")


@pytest.fixture
def successor(server):
    if server.is_reference:
        pytest.skip("not applicable: the command does not run for the reference")
    return server


def test_records_of_each_key_term_are_readable(server, old_secret):
    for name in ("before", "after"):
        assert server.get(f"command/data/{name}")["data"] == {"value": SECRET}


def test_report_describes_the_source_and_accounts_for_every_record(successor, old_secret):
    report = successor.report
    assert set(report) == {"source", "records", "items", "omitted", "changed", "due"}
    source = report["source"]
    assert source["product"].lower() == successor.product
    assert source["version"].startswith(VERSIONS.get(successor.name, "2.7."))
    assert source["cluster_name"].startswith("vault-cluster-")
    assert source["newest_record"]
    assert bool(source["raft_index"]) == (not successor.storage)
    assert 2 * report["records"]["total"] == sum(report["records"].values())
    assert sorted(report["due"]) == ["expired_leases", "next_rotation"]


def test_takeover_plan_lists_an_unsupported_mount_as_omitted(successor, old_secret, unsupported_mount):
    assert list(successor.list_omitted("command")) == ["command-scheduler/"]


def test_takeover_plan_omits_no_supported_item(successor, old_secret):
    omitted = successor.list_omitted("")
    assert {path: reason for path, reason in omitted.items() if path not in UNSUPPORTED_PATHS} == {}


def test_no_secret_is_in_the_output_or_the_new_files(successor, old_secret):
    files = [path for path in successor.directory.glob("new/**/*") if path.is_file()]
    assert files
    for content in (successor.output.encode(), *(path.read_bytes() for path in files)):
        assert not any(secret.encode() in content for secret in (SECRET, *successor.keys))


def test_rejected_input_leaves_the_storage_empty_and_the_source_unchanged(
    successor, unsupported_mount, tmp_path, monkeypatch
):
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    directory, keys = successor.directory, successor.keys
    if successor.seal:
        pytest.skip("not applicable: an auto-unseal source needs no keys")
    (tmp_path / "new.hcl").write_text(
        f'storage "file" {{ path = "{tmp_path}/data" }}\nlistener "tcp" {{ tls_disable = true }}'
    )
    source = f"-from-config={directory}/old.hcl" if successor.storage else f"-from-snapshot={directory}/backup.snap"
    cases = [
        (source, keys[:1], "requires 2 unseal keys"),
        (source, keys[:1] * 2, "already provided"),
        (source, [keys[0], "ab" * 32 + keys[1][64:]], "keys are wrong"),
        (source, keys[:2], "\n  command-scheduler/"),
    ]
    if not successor.storage:
        snapshot = (directory / "backup.snap").read_bytes()
        archive = bytearray(gzip.decompress(snapshot))
        archive[archive.rindex(b"sys/token/") + 30] ^= 1
        (tmp_path / "truncated").write_bytes(snapshot[:-100])
        (tmp_path / "flipped").write_bytes(gzip.compress(archive, 1))
        cases += [(f"-from-snapshot={tmp_path}/{name}", keys[:2], "corrupt") for name in ("truncated", "flipped")]

    def read_source():
        return {path: path.read_bytes() for name in ("backup.snap", "files/**/_*") for path in directory.glob(name)}

    before = read_source()
    for flag, typed, message in cases:
        streams = Streams(io.BytesIO("\n".join(typed).encode()), io.StringIO(), io.StringIO())
        assert run(["operator", "takeover", "-yes", f"-config={tmp_path}/new.hcl", flag], {}, streams) == 1
        assert message in streams.stderr.getvalue()
        assert not (tmp_path / "data").exists()
    assert read_source() == before != {}
