"""`operator raft snapshot verify` on this machine: good and bad snapshots, seals, key shares and the boot check."""

import asyncio
import gzip
import io
import json
import shutil
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.harness.ceremonies import forge_share
from support.harness.clients.scim import register_provider
from support.harness.edge import edge
from support.harness.namespaces import create_namespaces
from support.harness.raft_node import RaftNode, running_raft_node
from support.samples.seal_sets import create_static_seals
from support.samples.snapshot import MARKER, SEAL_KEY, SampleSnapshot, create_sample, create_static_seal, save_snapshot

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.seals.static import StaticSeal
from strongroom_storage import process_memory
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.errors import StoreFull
from strongroom_storage.seal.errors import SealUnavailable

RELEASES = Path(__file__).parents[3] / "vectors/releases"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(scope="module")
def sample(tmp_path_factory):
    return asyncio.run(create_sample(tmp_path_factory.mktemp("sample")))


@pytest.fixture(scope="module")
def shamir(tmp_path_factory):
    async def create():
        node = RaftNode(tmp_path_factory.mktemp("shamir"))
        await node.core.start()
        try:
            shares = (await node.core.seal_manager.initialize(InitBody(secret_shares=3, secret_threshold=2)))[
                "keys_base64"
            ]
            for share in shares[:2]:
                await node.core.seal_manager.unseal(UnsealBody(key=share))
            return SimpleNamespace(archive=await save_snapshot(node), shares=shares)
        finally:
            await node.core.stop()

    return asyncio.run(create())


@pytest.fixture
def verify(tmp_path, monkeypatch, capfd):
    """Run the command, and check that it leaks nothing, leaves no file and does not change the snapshot."""
    monkeypatch.setattr(process_memory, "disable_core_dumps", lambda: None)  # it would apply to the test process
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("verification opened a connection"))
    file, config, scratch = tmp_path / "backup.snap", tmp_path / "seal.hcl", tmp_path / "tmp"
    scratch.mkdir()

    def run_command(archive, *flags, key=SEAL_KEY, stdin="", output="json", stderr=None):
        file.write_bytes(archive)
        config.write_text(f'seal "static" {{\n current_key_id = "k1"\n current_key = "{key}"\n}}' if key else "")
        source = [] if {"-unseal-keys", "-recovery-keys"} & set(flags) else [f"-config={config}"]
        streams = Streams(io.BytesIO(stdin.encode()), io.StringIO(), stderr or io.StringIO())
        words = ["operator", "raft", "snapshot", "verify", f"-format={output}", *source, *flags, str(file)]
        code = run(words, {"HOME": str(tmp_path), "TMPDIR": str(scratch)}, streams, "strongroom")
        out, err = streams.stdout.getvalue(), streams.stderr.getvalue()
        everything = out + err + "".join(capfd.readouterr())
        assert not [secret for secret in (MARKER, key, *stdin.split()) if secret and secret in everything]
        assert file.read_bytes() == archive
        assert not list(scratch.iterdir())
        return SimpleNamespace(code=code, out=out, err=err, **(json.loads(out) if out and output == "json" else {}))

    return run_command


def test_snapshot_is_verified_with_any_one_seal_or_with_recovery_keys_that_unseal(verify, sample, tmp_path):
    async def create():
        node = RaftNode(tmp_path / "node", seal=create_static_seals("main", "other"))
        await node.core.start()
        try:
            body = InitBody(recovery_shares=3, recovery_threshold=2, recovery_unseal=True)
            return (await node.core.seal_manager.initialize(body))["recovery_keys"], await save_snapshot(node)
        finally:
            await node.core.stop()

    shares, archive = asyncio.run(create())
    assert verify(archive, key=b"other".ljust(32).hex()).result == "good"
    assert verify(archive).reason == "wrong_key"
    assert verify(archive, "-recovery-keys", "-boot", stdin="\n".join(shares[1:])).result == "good"
    assert verify(archive, "-recovery-keys", stdin=f"{shares[0]} {forge_share(shares[0])}").reason == "wrong_key"
    assert "recovery keys cannot decrypt it" in verify(sample.archive, "-recovery-keys").error


@pytest.fixture(scope="module")
def provisioned_archive(tmp_path_factory):
    async def create():
        async with (
            running_raft_node(tmp_path_factory.mktemp("scim"), seal=create_static_seal()) as node,
            edge(node.core) as server,
        ):
            okta = await register_provider(node, server)
            await okta.create_group("team", await okta.create_user("ann", externalId="a", active=False))
            return await save_snapshot(node)

    return asyncio.run(create())


def test_snapshot_with_provisioned_users_and_groups_passes_verification(verify, provisioned_archive):
    assert verify(provisioned_archive, "-boot").result == "good"


def flip_bit(data: bytes, position: int) -> bytes:
    flipped = bytearray(data)
    flipped[position] ^= 1
    return bytes(flipped)


def flip_in_tar(sample, text: bytes) -> bytes:
    tar = gzip.decompress(sample.archive)
    return gzip.compress(flip_bit(tar, tar.index(text)))


def flip_in_record(part: str, position: int):
    return lambda s: s.rewrite(lambda e: e.change_record(part, lambda record: flip_bit(record, position)))


def swap_versions(editor) -> None:
    first, second = editor.find_keys("/versions/")[:2]
    backend = editor.barrier.backend
    backend.apply([(first, backend.get(second)), (second, backend.get(first))])


def rename_version(editor) -> None:
    """Keep the number of data records, so that counting them would not notice."""
    editor.encrypt(editor.find_keys("/versions/")[0] + b"0", b"{}")
    editor.delete("/versions/")


BAD_SNAPSHOTS = {
    "empty file": (lambda s: b"", "corrupt", "truncated"),
    "another file type": (lambda s: b"<html>Bad Gateway</html>", "corrupt", "cannot be decompressed"),
    "half": (lambda s: s.archive[: len(s.archive) // 2], "corrupt", "truncated"),
    "last byte missing": (lambda s: s.archive[:-1], "corrupt", "truncated"),
    "trailing bytes": (lambda s: s.archive + b"x", "corrupt", "after the end"),
    "bit in the gzip checksum": (lambda s: flip_bit(s.archive, -6), "corrupt", "cannot be decompressed"),
    "bit in a tar header": (lambda s: flip_in_tar(s, b"state.bin"), "corrupt", "tar structure"),
    "bit in the metadata": (lambda s: flip_in_tar(s, b"cluster_name"), "corrupt", "does not match SHA256SUMS"),
    "bit in the state": (lambda s: flip_in_tar(s, f"{MARKER}".encode()), "corrupt", "state in the snapshot"),
    "checksums of another key": (lambda s: s.rewrite(bool, mac_key=bytes(32)), "modified", "MAC"),
    "no keyring": (lambda s: s.rewrite(lambda e: e.delete("core/keyring")), "corrupt", "no keyring"),
    "no seal configuration": (lambda s: s.rewrite(lambda e: e.delete("core/seal-config")), "corrupt", "seal config"),
    "worker cannot fetch the root key": (lambda s: s.rewrite(lambda e: e.delete("barrier-unseal-keys")), "corrupt", "seal config"),
    "bit in the root key": (flip_in_record("barrier-unseal-keys", -1), "wrong_key", "with this seal"),
    "bit in the keyring": (flip_in_record("core/keyring", -1), "wrong_key", "keyring"),
    "bit in a value": (flip_in_record("/versions/", -20), "unreadable_records", "1 of"),
    "unknown key term": (flip_in_record("/metadata/", 9), "unreadable_records", "1 of"),
    "value marked as plain": (flip_in_record("/unversioned/", 8), "unreadable_records", "1 of"),
    "swapped values": (lambda s: s.rewrite(swap_versions), "unreadable_records", "2 of"),
    "invalid metadata": (
        lambda s: s.rewrite(lambda e: e.replace_value("/metadata/", MARKER.encode())), "unreadable_records", "metadata",
    ),
    "invalid mount": (
        lambda s: s.rewrite(lambda e: e.replace_value("core/mounts/", b"\x01")), "unreadable_records", "mount table",
    ),
    "version without data": (lambda s: s.rewrite(lambda e: e.delete("/versions/")), "missing_data", "1 of 7"),
    "data under another version": (lambda s: s.rewrite(rename_version), "missing_data", "1 of 7"),
    "unknown mount type": (
        lambda s: s.rewrite(lambda e: e.change_mount(f"{MARKER}/", type=MARKER)), "unknown_mount_type", "1 of 6",
    ),
}  # fmt: skip


def test_valid_snapshot_passes_verification_and_reports_its_counts(verify, sample):
    verdict = verify(sample.archive)
    assert (verdict.code, verdict.result, verdict.reason, verdict.err) == (0, "good", "", "")
    assert (verdict.secrets, verdict.versions, verdict.mounts, verdict.booted_mounts) == (4, 7, 6, 0)
    assert verdict.records > 4 + 7 + 6


@pytest.mark.parametrize("name", BAD_SNAPSHOTS)
def test_invalid_snapshot_fails_verification_with_its_reason(verify, sample, name):
    corrupt, reason, message = BAD_SNAPSHOTS[name]
    verdict = verify(corrupt(sample))
    assert (verdict.code, verdict.result, verdict.reason) == (1, "bad", reason)
    assert message in verdict.error


@pytest.mark.integration
def test_snapshot_with_orphaned_data_or_a_tainted_mount_passes_verification(verify, sample):
    def disable_halfway(editor):
        editor.change_mount(f"{MARKER}/", tainted=True)
        editor.delete("/versions/")

    assert verify(sample.rewrite(lambda e: e.encrypt(e.find_keys("/versions/")[0] + b"0", b"{}"))).result == "good"
    assert verify(sample.rewrite(disable_halfway), "-boot").result == "good"


@pytest.mark.parametrize(("key", "message"), [("6f" * 32, "with this seal"), ("", 'configured seal is "shamir"')])
def test_verification_with_another_seal_fails_as_wrong_key(verify, sample, key, message):
    verdict = verify(sample.archive, key=key)
    assert (verdict.code, verdict.reason) == (1, "wrong_key")
    assert message in verdict.error


def test_an_unreachable_or_missing_seal_is_inconclusive(verify, sample, monkeypatch):
    async def fail(*_arguments):
        raise SealUnavailable("connection refused")

    verdict = verify(sample.archive, "-unseal-keys")
    assert (verdict.code, verdict.result, verdict.reason) == (2, "not_verified", "key_required")
    monkeypatch.setattr(StaticSeal, "unwrap", fail)
    verdict = verify(sample.archive)
    assert (verdict.code, verdict.result, verdict.reason) == (2, "not_verified", "seal_unavailable")


def test_an_invalid_configuration_is_an_error(verify, sample):
    outcome = verify(sample.archive, key="tooshort")
    assert (outcome.code, outcome.out) == (2, "")
    assert "Error loading the configuration" in outcome.err


@pytest.mark.parametrize("is_predicted", [True, False])
def test_snapshot_is_reported_as_not_verified_if_the_disk_is_full(verify, sample, monkeypatch, is_predicted):
    def fail(*_arguments):
        raise StoreFull("no space left")

    if is_predicted:
        monkeypatch.setattr(shutil, "disk_usage", lambda _directory: SimpleNamespace(free=1 << 20))
    else:
        monkeypatch.setattr(LMDBBackend, "append", fail)
    verdict = verify(sample.archive)
    assert (verdict.code, verdict.result, verdict.reason) == (2, "not_verified", "disk_full")


@pytest.mark.integration
def test_verification_succeeds_with_unseal_key_shares(verify, shamir):
    first, second, third = shamir.shares
    assert verify(shamir.archive, "-unseal-keys", stdin=f"\ufeff{third}\r\n\r\n{first}\r\n").result == "good"
    assert verify(shamir.archive, key="", stdin=f"{first}\n{second}").result == "good"
    foreign = ("B" if second[0] == "A" else "A") + second[1:]
    for stdin, reason, message in (
        (first, "key_required", "requires 2 unseal keys, but 1"),
        (f"{first}\n{first}", "key_required", "already provided"),
        (f"{first}\n{second[:-3]}", "key_required", "key 2 is mistyped"),
        (f"{first}\n{foreign}", "wrong_key", "with these unseal keys"),
    ):
        verdict = verify(shamir.archive, "-unseal-keys", stdin=stdin)
        assert verdict.reason == reason
        assert message in verdict.error


def test_verify_with_the_boot_flag_reads_records_through_the_engines(verify, sample):
    verdict = verify(sample.archive, "-boot")
    assert (verdict.result, verdict.booted_mounts) == ("good", 5), verdict.error
    assert verdict.boot_reads >= 1 + 2 * 3


@pytest.mark.integration
@pytest.mark.parametrize(("part", "message"), [("/config", 'a mount of type "kv"'), (f"acl/{MARKER}", "a policy")])
def test_only_the_boot_flag_detects_a_record_that_its_component_cannot_decode(verify, sample, part, message):
    def corrupt(editor):
        (key,) = [key for key in editor.find_keys(part) if key.startswith((b"logical/", b"sys/policy/"))]
        editor.encrypt(key, MARKER.encode())

    assert verify(sample.rewrite(corrupt)).result == "good"
    verdict = verify(sample.rewrite(corrupt), "-boot")
    assert (verdict.code, verdict.reason) == (1, "boot_failed")
    assert message in verdict.error


def test_verify_shows_progress_and_a_summary_on_a_terminal(verify, sample):
    outcome = verify(sample.archive, output="table", stderr=Terminal())
    assert "Step 1 of 3: Reading: 100%" in outcome.err
    assert "Step 2 of 3: Decrypting" in outcome.err
    assert "Secrets:   4 with 7 versions, 0 without data\n" in outcome.out
    assert outcome.out.endswith("Success! The snapshot is good.\n")
    assert verify(b"", output="table").out == "The snapshot is bad (corrupt): the snapshot is truncated\n"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("release", "secret_count", "namespace_count"), [("0.1.0", 2, 1), ("0.2.0", 2, 1), ("0.3.0", 3, 3)]
)
def test_snapshot_of_an_earlier_release_with_every_engine_passes_the_boot_check_offline(
    verify, release, secret_count, namespace_count
):
    directory = RELEASES / release
    shares = json.loads((directory / "responses.json").read_text())["shares"]
    verdict = verify((directory / "state.snap").read_bytes(), "-unseal-keys", "-boot", stdin="\n".join(shares))
    assert (verdict.result, verdict.error, verdict.secrets) == ("good", "", secret_count)
    assert verdict.booted_mounts == verdict.mounts - namespace_count  # all but each namespace's sys/
    assert verdict.boot_reads > 50


@pytest.mark.integration
def test_snapshot_verification_covers_namespace_records_with_and_without_the_boot_flag(verify, tmp_path):
    async def create():
        async with running_raft_node(tmp_path / "node", seal=create_static_seal()) as node:
            await create_namespaces(node, "a", "a/c")
            await node.request("update", "a/c/sys/mounts/kv", type="kv-v2")
            await node.request("update", "a/c/sys/policies/acl/tenant", policy='path "a" { capabilities = ["read"] }')
            await node.request("update", "a/c/kv/data/x", data={"password": MARKER})
            return SampleSnapshot(await save_snapshot(node), node.store.barrier.keys.root_key())

    tenants = asyncio.run(create())
    good = verify(tenants.archive, "-boot")
    assert (good.result, good.secrets, good.versions, good.mounts, good.booted_mounts) == ("good", 1, 1, 13, 10)
    assert verify(tenants.rewrite(lambda editor: editor.delete("/versions/"))).reason == "missing_data"
    corrupt = tenants.rewrite(lambda editor: editor.replace_value("/tenant", b"\xc1"))
    assert verify(corrupt, "-boot").reason == "boot_failed"
