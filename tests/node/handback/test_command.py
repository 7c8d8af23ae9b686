"""`operator handback`: its keys, consent and exit codes, and that a failure leaves the directory empty."""

import asyncio
import base64
import ctypes
import errno
import gzip
import io
import json
import os
from functools import partial
from types import SimpleNamespace

import pytest
from support.handback.result import Returned
from support.harness.raft_node import RaftNode
from support.samples.snapshot import SEAL_KEY, SampleSnapshot, create_static_seal, save_snapshot

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.handback import file_storage
from strongroom_storage import process_memory
from strongroom_storage.seal.shares import ShareConfig, combine_shares, split_key

SECRET = "s3cret-value"
OTHER_SHARES = [share.hex() for share in split_key(b"k" * 32, ShareConfig(3, 2), os.urandom)]


def create_cluster(directory, seal, body):
    async def create():
        node = RaftNode(directory, seal)
        await node.core.start()
        try:
            response = await node.core.seal_manager.initialize(body)
            node.token = response["root_token"]
            shares = response.get("recovery_keys_base64") or response["keys_base64"]
            for share in () if seal else shares[:2]:
                await node.core.seal_manager.unseal(UnsealBody(key=share))
            await node.request("update", "sys/mounts/kv", type="kv")
            await node.request("update", "kv/a", value=SECRET)
            await node.request("update", "sys/mounts/nomad", type="nomad")
            root_key = node.core.components.barrier.keys.root_key()
            return SimpleNamespace(archive=await save_snapshot(node), shares=shares, root_key=root_key)
        finally:
            await node.core.stop()

    return asyncio.run(create())


@pytest.fixture(scope="module")
def shamir(tmp_path_factory):
    return create_cluster(tmp_path_factory.mktemp("shamir"), None, InitBody(secret_shares=3, secret_threshold=2))


@pytest.fixture
def handback(tmp_path, monkeypatch):
    """Run the command, and check that it leaves no scratch file, and no secret in a file or in its output."""
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    monkeypatch.setattr(file_storage, "_find_syncfs", lambda: lambda _descriptor: 0)  # it waits for other tests' files
    (tmp_path / "tmp").mkdir()
    (tmp_path / "seal.hcl").write_text(f'seal "static" {{\n current_key_id = "k1"\n current_key = "{SEAL_KEY}"\n}}')

    def run_command(archive, keys, *flags):
        (tmp_path / "ours.snap").write_bytes(archive)
        words = ["operator", "handback", f"-from-snapshot={tmp_path}/ours.snap", f"-to={tmp_path}/out", *flags]
        streams = Streams(io.BytesIO("\n".join(keys).encode()), io.StringIO(), io.StringIO())
        code = run(words, {"TMPDIR": f"{tmp_path}/tmp"}, streams)
        out, err = streams.stdout.getvalue(), streams.stderr.getvalue()
        assert not list((tmp_path / "tmp").iterdir())
        assert not [secret for secret in (SECRET, *keys) if secret in out + err]
        assert code == 0 or not list(tmp_path.glob("out/*"))
        return code, out, err

    return run_command


def read_result(tmp_path, shares):
    key = combine_shares([base64.b64decode(share) for share in shares], len(shares))
    return Returned(tmp_path / "out", key, {"omitted": [], "changed": []})


def test_storage_is_written_only_with_yes_and_consent_to_each_omission(handback, shamir, tmp_path):
    code, out, _ = handback(shamir.archive, shamir.shares[:2])
    assert code == 2
    assert "clients must log in again" in out
    assert "the type nomad cannot return:\n    nomad/" in out
    code, _, err = handback(shamir.archive, shamir.shares[:2], "-yes")
    assert (code, err.splitlines()[-1]) == (1, "  nomad/")
    code, out, _ = handback(shamir.archive, shamir.shares[:2], "-yes", "-omit=nomad/", "-format=json")
    records = json.loads(out)["records"]
    assert code == 0
    assert records["total"] == records["carried"] + records["obsolete"] + records["omitted"]
    returned = read_result(tmp_path, shamir.shares[1:])
    assert json.loads(returned.list_records("kv/")["a"]) == {"value": SECRET}
    assert (returned.seal_config["secret_shares"], returned.seal_config["secret_threshold"]) == (3, 2)
    assert {path.stat().st_mode & 0o077 for path in tmp_path.glob("out/**/*")} == {0}


def test_core_dumps_are_disabled_before_the_snapshot_is_read(handback, monkeypatch):
    calls = []
    for number in range(2):  # a name that the first run has bound would miss the second replacement
        monkeypatch.setattr(process_memory, "disable_core_dumps", partial(calls.append, number))
        assert handback(b"no snapshot", [])[0] == 1
    assert calls == [0, 1]


@pytest.mark.guarantee(label="G5")
def test_no_file_holds_plaintext_while_the_command_runs(handback, shamir, tmp_path, monkeypatch):
    contents = []

    def inspect(_descriptor):
        contents.extend(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())

    monkeypatch.setattr(file_storage, "_find_syncfs", lambda: inspect)
    assert handback(shamir.archive, shamir.shares[:2], "-yes", "-omit=nomad/")[0] == 0
    values = [base64.b64decode(json.loads(data)["Value"]) for data in contents if data.startswith(b'{"Value"')]
    assert len(values) > 5
    assert not any(SECRET.encode() in data or shamir.root_key in data for data in (*contents, *values))


def flip_bit(archive):
    plain = bytearray(gzip.decompress(archive))
    plain[plain.index(b"logical/") + 60] ^= 1
    return gzip.compress(plain)


@pytest.mark.guarantee(label="G5")
@pytest.mark.parametrize(
    ("change", "keys", "message"),
    [
        (bytes, OTHER_SHARES[:2], "cannot be decrypted"),
        (bytes, OTHER_SHARES[:1], "requires 2 unseal keys, but 1 were provided"),
        (lambda archive: archive[: len(archive) // 2], None, "truncated"),
        (flip_bit, None, "checksum"),
        (lambda archive: b"not a snapshot", None, "snapshot"),
    ],
)
def test_wrong_keys_or_corrupt_snapshot_fail_with_the_cause(handback, shamir, change, keys, message):
    code, _, err = handback(change(shamir.archive), keys or shamir.shares[:2], "-yes", "-omit=nomad/")
    assert code == 1
    assert message in err.partition("Error handing back: ")[2]


def test_snapshot_that_was_modified_without_the_root_key_is_rejected(handback, shamir):
    forged = SampleSnapshot(shamir.archive, shamir.root_key).rewrite(lambda _editor: None, mac_key=b"x" * 32)
    code, _, err = handback(forged, shamir.shares[:2], "-yes", "-omit=nomad/")
    assert (code, "failed authentication" in err) == (1, True)


def test_full_disk_leaves_the_directory_empty(handback, shamir, monkeypatch):
    def fail(path):
        if os.path.exists(f"{path}/logical") and not os.path.exists(f"{path}/core"):  # between two renames
            raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(file_storage, "_sync", fail)
    code, _, err = handback(shamir.archive, shamir.shares[:2], "-yes", "-omit=nomad/")
    assert (code, "out: No space left on device" in err) == (1, True)


def test_delayed_write_error_leaves_the_directory_empty(handback, shamir, monkeypatch):
    def fail(_descriptor):
        ctypes.set_errno(errno.EIO)
        return -1

    monkeypatch.setattr(file_storage, "_find_syncfs", lambda: fail)
    code, _, err = handback(shamir.archive, shamir.shares[:2], "-yes", "-omit=nomad/")
    assert (code, f"out: {os.strerror(errno.EIO)}" in err) == (1, True)


def test_directory_that_is_not_empty_is_rejected_before_keys_are_read(shamir, tmp_path, monkeypatch):
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)
    (tmp_path / "vault.db").touch()
    streams = Streams(io.BytesIO(), io.StringIO(), io.StringIO())
    assert run(["operator", "handback", "-from-snapshot=x", f"-to={tmp_path}"], {}, streams) == 1
    assert "is not empty: it contains vault.db" in streams.stderr.getvalue()


@pytest.mark.parametrize("recovery_unseal", [False, True])
def test_recovery_keys_unseal_the_result_of_an_auto_unsealed_cluster(handback, tmp_path, recovery_unseal):
    body = InitBody(recovery_shares=3, recovery_threshold=2, recovery_unseal=recovery_unseal)
    cluster = create_cluster(tmp_path / "node", create_static_seal(), body)
    flags = (f"-config={tmp_path}/seal.hcl", "-yes", "-omit=nomad/")
    if recovery_unseal:  # the snapshot has only their public key
        assert "not the snapshot's recovery keys" in handback(cluster.archive, OTHER_SHARES[:2], *flags)[2]
        assert handback(cluster.archive, cluster.shares[:2], "-recovery-keys")[0] == 2
    code, out, _ = handback(cluster.archive, cluster.shares[:2] if recovery_unseal else (), *flags)
    assert (code, "2 of the current recovery keys" in out) == (0, True)
    assert read_result(tmp_path, cluster.shares[1:]).seal_config["type"] == "shamir"


def test_cluster_without_recovery_keys_is_rejected(handback, tmp_path):
    cluster = create_cluster(tmp_path / "node", create_static_seal(), InitBody(recovery_shares=0, recovery_threshold=0))
    code, _, err = handback(cluster.archive, (), f"-config={tmp_path}/seal.hcl", "-yes")
    assert (code, "the cluster has no recovery keys" in err) == (1, True)
