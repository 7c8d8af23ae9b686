"""Unpacking an archive into a staged state: validation, records carried over from the cluster, and record indexes."""

import gzip
import hashlib
import io
import tarfile
from pathlib import Path

import pytest

from strongroom_cluster.archive import layout
from strongroom_cluster.archive import unpack as unpacking
from strongroom_cluster.archive.layout import ArchiveOrigin
from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_cluster.archive.unpack import ArchiveKeysMismatch, ClusterKeys, RestoreContext, unpack_archive
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT
from strongroom_cluster.membership import MEMBERS_KEY, Members
from strongroom_cluster.snapshots import staging
from strongroom_cluster.snapshots.staging import create_staged_draft
from strongroom_cluster.snapshots.stream import stream_snapshot
from strongroom_cluster.store import open_store
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import StoreFull

ROOT, OTHER_ROOT = bytes(range(32)), bytes(range(32))[::-1]
ORIGIN = ArchiveOrigin("1", "now", 1, "id", "name", {}, 1)


async def create_store(*, root=ROOT, rotates=False, count=5):
    """Create an unsealed store with some records."""
    store = open_store(None)
    await store.start()
    await store.barrier.keyring.initialize(root)
    store.barrier.unseal(root)
    for number in range(count):
        await put(store, f"logical/{number}", b"%d" % number)
    if rotates:
        await store.barrier.keyring.rotate()
    return store


async def put(store, path, value):
    with store.barrier.view("").transaction() as tx:
        tx.put(path, value)
    return await tx.commit()


def build_archive(store, root=ROOT, position=None, version=OLDEST_FORMAT):
    position = position or (store.applied_index, 1)
    members = Members({"n": "a:1"}, format=version)
    return b"".join(
        ArchiveWriter(
            store.backend.open_read_view(), position, members, ORIGIN, layout.ChecksumAuthenticator(root)
        ).iter_chunks()
    )


class Staging:
    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def unpack(
        self, data, *, root=ROOT, index=1000, is_forced=False, validate=lambda _get: None, seal_key=None, **options
    ):
        file = self.directory / "upload"
        file.write_bytes(data)
        draft = create_staged_draft(self.directory, "built")
        try:
            unpacked = unpack_archive(
                file,
                draft,
                RestoreContext(root, index, **options),
                validate,
                is_forced=is_forced,
                unwrap_root_key=lambda _get: seal_key,
            )
            draft.finish()
        except BaseException:
            draft.close()
            raise
        return unpacked

    def open(self):
        return LMDBBackend(self.directory / "built" / "live", read_only=True)

    def barrier(self, root=ROOT):
        barrier = Barrier(self.open(), None)
        barrier.unseal(root)
        return barrier


@pytest.fixture
def stage(tmp_path):
    return Staging(tmp_path)


async def test_state_is_staged_as_live_store_and_checkpoint(stage):
    store = await create_store()
    unpacked = stage.unpack(build_archive(store))
    assert unpacked.has_same_keys
    assert unpacked.contents.index == store.applied_index
    barrier = stage.barrier()
    assert [barrier.view("logical/").get(str(number)) for number in range(5)] == [b"%d" % n for n in range(5)]
    assert barrier.backend.get(APPLIED_KEY) is None
    assert barrier.backend.get(MEMBERS_KEY) is None
    live, checkpoint = (stage.directory / "built" / part / "data.mdb" for part in ("live", "checkpoint"))
    assert live.read_bytes() == checkpoint.read_bytes()
    assert live.stat().st_mode & 0o777 == 0o600
    barrier.backend.close()


async def test_archive_with_another_root_key_needs_force(stage):
    data = build_archive(await create_store(root=OTHER_ROOT), OTHER_ROOT)
    with pytest.raises(ArchiveKeysMismatch):
        stage.unpack(data)
    unpacked = stage.unpack(data, is_forced=True)
    assert not unpacked.has_same_keys
    barrier = stage.barrier(OTHER_ROOT)
    assert barrier.view("logical/").get("3") == b"3"
    barrier.backend.close()


@pytest.mark.guarantee(label="G22")
async def test_archive_with_another_root_key_needs_a_key_term_of_the_cluster_and_a_valid_mac(stage):
    store = await create_store(root=OTHER_ROOT)
    keys = ClusterKeys(store.barrier.keys.keyring, 0)
    with pytest.raises(ArchiveInvalid, match="could never be unsealed"):
        stage.unpack(build_archive(store, OTHER_ROOT), seal_key=bytes(32), keys=keys)
    with pytest.raises(ArchiveKeysMismatch):  # anyone who can encrypt with the seal can build this archive
        stage.unpack(
            build_archive(store, OTHER_ROOT), seal_key=OTHER_ROOT, keys=ClusterKeys(Keyring.create(ROOT, 0), 0)
        )
    with pytest.raises(ArchiveInvalid, match="failed authentication"):
        stage.unpack(build_archive(store), seal_key=OTHER_ROOT, keys=keys)
    assert stage.unpack(build_archive(store, OTHER_ROOT), seal_key=OTHER_ROOT, keys=keys).has_same_keys


@pytest.mark.parametrize("is_diverged", [False, True])
async def test_restored_state_encrypts_with_a_key_that_the_archive_lacks(stage, is_diverged):
    store = await create_store()
    current = store.barrier.keys.keyring.with_new_term(OTHER_ROOT, 0)
    if is_diverged:
        await store.barrier.keyring.rotate()
    await put(store, "logical/last", b"saved")
    stage.unpack(build_archive(store), keys=ClusterKeys(current, 0))
    barrier = stage.barrier()
    assert barrier.root_view.get("logical/last") == b"saved"
    assert barrier.keys.keyring.active.key not in [term.key for term in store.barrier.keys.keyring.terms]
    assert barrier.keys.keyring.extends(current) != is_diverged
    barrier.backend.close()


async def test_archive_from_before_a_rekey_needs_force(stage):
    store = await create_store()
    data = build_archive(store)
    await store.barrier.keyring.rekey(OTHER_ROOT)
    with pytest.raises(ArchiveKeysMismatch):
        stage.unpack(data, root=OTHER_ROOT)
    assert not stage.unpack(data, root=OTHER_ROOT, is_forced=True).has_same_keys


def extract_files(data):
    with tarfile.open(fileobj=io.BytesIO(data)) as tar_file:
        return {member.name: tar_file.extractfile(member).read() for member in tar_file}


def build_tar(files):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as tar_file:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            tar_file.addfile(info, io.BytesIO(content))
    return gzip.compress(buffer.getvalue())


def build_tar_with_recomputed_sums(files):
    """Repack the files as an attacker without keys would: the checksums match, but their seal does not."""
    digests = {name: hashlib.sha256(files[name]).hexdigest() for name in (layout.META_FILE, layout.STATE_FILE)}
    return build_tar({**files, layout.SUMS_FILE: layout.encode_sums(digests)})


async def test_modified_archive_is_rejected_without_force(stage):
    store = await create_store()
    files = extract_files(build_archive(store))
    records = [(key, record) for key, record in store.backend.open_read_view().items() if layout.is_archived(key)]
    fewer_records = [(key, record) for key, record in records if key != b"logical/3"]
    state = b"".join(stream_snapshot(iter(fewer_records), store.applied_index, 1))
    meta = files[layout.META_FILE].replace(b'"size": %d' % len(files[layout.STATE_FILE]), b'"size": %d' % len(state))
    edited = {**files, layout.META_FILE: meta, layout.STATE_FILE: state}
    with pytest.raises(ArchiveInvalid, match="SHA256SUMS"):
        stage.unpack(build_tar(edited))
    with pytest.raises(ArchiveInvalid, match="failed authentication"):
        stage.unpack(build_tar_with_recomputed_sums(edited))
    assert stage.unpack(build_tar_with_recomputed_sums(edited), is_forced=True).has_same_keys
    other = {**files, layout.SEALED_SUMS_FILE: layout.ChecksumAuthenticator(OTHER_ROOT).sign(files[layout.SUMS_FILE])}
    with pytest.raises(ArchiveInvalid, match="failed authentication"):
        stage.unpack(build_tar(other))


async def test_archive_with_a_newer_format_is_rejected_until_all_nodes_are_upgraded(stage):
    store = await create_store()
    newer = build_archive(store, version=LATEST_FORMAT)
    with pytest.raises(ArchiveInvalid, match="operator finalize-upgrade"):
        stage.unpack(newer, format=OLDEST_FORMAT)
    assert stage.unpack(newer).contents.format == LATEST_FORMAT
    assert stage.unpack(build_archive(store), format=OLDEST_FORMAT).contents.format == OLDEST_FORMAT


def forge_archive(store, records, position=None):
    """Build a correctly sealed archive with arbitrary records."""
    index, term = position or (store.applied_index, 1)
    state = b"".join(stream_snapshot(iter(sorted(records)), index, term))
    meta = layout.encode_meta(ORIGIN, Members(), (store.applied_index, 1), len(state), {})
    digests = {
        name: hashlib.sha256(content).hexdigest()
        for name, content in ((layout.META_FILE, meta), (layout.STATE_FILE, state))
    }
    sums = layout.encode_sums(digests)
    return build_tar(
        {
            layout.META_FILE: meta,
            layout.STATE_FILE: state,
            layout.SUMS_FILE: sums,
            layout.SEALED_SUMS_FILE: layout.ChecksumAuthenticator(ROOT).sign(sums),
        }
    )


STAMP = (1).to_bytes(8, "big")


@pytest.mark.parametrize(("key", "record"), [
    (b"k" * 501, STAMP + b"\x00xx"), (b"k", b"x"), (b"k", STAMP), (b"k", STAMP + b"\x00"),
    (b"k", STAMP + bytes(3 << 20)), (b"\x00unknown", b"12345678"), (b"\x00members", b"12345678"),
    (b"\x00applied", b"1" * 16), (b"\x00generation/keys", b"123"), (b"\x00generation/keys", b"\xff" * 8),
    (b"\x00generation/any", STAMP), (b"k", (10_000).to_bytes(8, "big") + b"\x00x"),
    (b"core/keyring", STAMP + b"\x01x"), (b"core/keyring", STAMP + b"\x02\x07"),
])  # fmt: skip
@pytest.mark.parametrize("is_forced", [False, True])
async def test_malformed_records_are_rejected(stage, key, record, is_forced):
    store = await create_store()
    records = {
        stored_key: stored
        for stored_key, stored in store.backend.open_read_view().items()
        if layout.is_archived(stored_key)
    }
    with pytest.raises(ArchiveInvalid):
        stage.unpack(forge_archive(store, {**records, key: record}.items()), is_forced=is_forced)


async def test_archive_without_keyring_or_with_mismatched_index_is_rejected(stage):
    store = await create_store()
    records = [(key, stored) for key, stored in store.backend.open_read_view().items() if layout.is_archived(key)]
    with pytest.raises(ArchiveInvalid, match="no keyring"):
        stage.unpack(forge_archive(store, [pair for pair in records if pair[0] != b"core/keyring"]), is_forced=True)
    with pytest.raises(ArchiveInvalid, match="index or term differs"):
        stage.unpack(forge_archive(store, records, (store.applied_index + 1, 1)))
    assert stage.unpack(forge_archive(store, records)).has_same_keys


async def test_validator_reads_plaintext_records_and_can_reject_the_archive(stage):
    store = await create_store()
    await store.barrier.put_plain({"core/seal-config": b"plain"})
    seal_configs = []
    stage.unpack(build_archive(store), validate=lambda get: seal_configs.append(get(b"core/seal-config")[9:]))
    assert seal_configs == [b"plain"]

    def reject(_get):
        raise ArchiveInvalid("another seal")

    with pytest.raises(ArchiveInvalid, match="another seal"):
        stage.unpack(build_archive(store), validate=reject, is_forced=True)


async def test_record_indexes_are_capped_at_the_restore_index(stage):
    store = await create_store(count=20)
    stage.unpack(build_archive(store), index=5)
    backend = stage.open()
    indexes = {
        key: int.from_bytes(backend.get(key)[:8], "big") for key in (b"logical/0", b"logical/19", b"core/keyring")
    }
    assert indexes == {b"logical/0": 2, b"logical/19": 5, b"core/keyring": 1}
    backend.close()


@pytest.mark.parametrize("rotates", [False, True])
async def test_raft_records_of_the_current_cluster_override_those_of_the_archive(stage, rotates):
    store = await create_store(rotates=rotates)
    await put(store, "core/raft/nodes/old", b"gone")
    await put(store, "core/raft/authorities", b"archive's")
    data = build_archive(store)
    carried = {"core/raft/authorities": b"today's", "core/raft/nodes/new": b"there"}
    stage.unpack(data, local_prefixes=(b"core/raft/nodes/",), overrides=carried)
    view = stage.barrier().view("core/raft/")
    assert view.get("authorities") == b"today's"
    assert view.walk("nodes/") == ["new"]
    assert view.get("nodes/new") == b"there"
    assert view.get_modify_index("nodes/new") == 1000


async def test_current_cluster_ca_is_not_carried_into_an_archive_with_another_root_key(stage):
    store = await create_store(root=OTHER_ROOT)
    await put(store, "core/raft/nodes/old", b"gone")
    await put(store, "core/raft/authorities", b"archive's")
    carried = {"core/raft/authorities": b"today's"}
    stage.unpack(
        build_archive(store, OTHER_ROOT), local_prefixes=(b"core/raft/nodes/",), overrides=carried, is_forced=True
    )
    view = stage.barrier(OTHER_ROOT).view("core/raft/")
    assert view.get("authorities") == b"archive's"
    assert view.walk("nodes/") == []


async def test_state_larger_than_the_free_space_is_rejected(stage, monkeypatch):
    store = await create_store()
    data = build_archive(store)
    for module in (staging, unpacking):
        monkeypatch.setattr(module, "FREE_BYTES_MIN", 1 << 60)
    with pytest.raises(StoreFull, match="must stay free"):
        stage.unpack(data)
    monkeypatch.setattr(staging, "FREE_BYTES_MIN", 0)
    monkeypatch.setattr(unpacking, "require_space", lambda *_arguments: None)
    with pytest.raises(ArchiveInvalid, match="larger"):
        stage.unpack(data)


@pytest.mark.integration
async def test_truncated_or_modified_archive_is_not_staged(stage):
    store = await create_store(count=50)
    original = build_archive(store)
    for part in range(50):
        offset = len(original) * part // 50
        with pytest.raises(ArchiveInvalid):
            stage.unpack(original[:offset], is_forced=True)
        if offset >= 10:
            data = original[:offset] + bytes([original[offset] ^ 0x10]) + original[offset + 1 :]
            try:
                stage.unpack(data)
            except ArchiveInvalid:
                continue
            assert extract_files(data) == extract_files(original)


async def test_record_with_an_index_above_the_snapshot_index_is_rejected(stage):
    store = await create_store()
    records = {key: stored for key, stored in store.backend.open_read_view().items() if layout.is_archived(key)}
    records[b"k"] = (store.applied_index + 1).to_bytes(8, "big") + b"\x00x"
    with pytest.raises(ArchiveInvalid, match="exceeds the snapshot index"):
        stage.unpack(forge_archive(store, records.items()))


async def test_archive_whose_state_has_another_term_than_its_metadata_is_rejected(stage):
    store = await create_store()
    records = [(key, stored) for key, stored in store.backend.open_read_view().items() if layout.is_archived(key)]
    with pytest.raises(ArchiveInvalid, match="index or term differs"):
        stage.unpack(forge_archive(store, records, (store.applied_index, 2)))


async def test_force_does_not_restore_a_format_that_some_nodes_cannot_read(stage):
    data = build_archive(await create_store(), version=LATEST_FORMAT)
    with pytest.raises(ArchiveInvalid, match="operator finalize-upgrade"):
        stage.unpack(data, format=LATEST_FORMAT - 1, is_forced=True)


async def test_record_index_just_above_the_restore_index_is_capped(stage):
    store = await create_store()
    stage.unpack(build_archive(store), index=store.applied_index - 1)
    backend = stage.open()
    record = backend.get(b"logical/4")
    backend.close()
    assert int.from_bytes(record[:8], "big") == store.applied_index - 1


def test_archive_of_vault_or_openbao_is_rejected_with_the_command_that_converts_it():
    state = b"\x4a\x0a\x0acore/audit\x12\x3c" + bytes(60)  # a length-delimited Protocol Buffers record
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz", format=tarfile.USTAR_FORMAT) as tar:
        for name, content in ((layout.META_FILE, b'{"Version": 1, "Index": 7, "Term": 1}'), (layout.STATE_FILE, state)):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    archive.seek(0)
    with pytest.raises(ArchiveInvalid, match=r"Vault or OpenBao.*operator takeover"):
        unpacking.read_archive_records(archive, [].extend, 1 << 20, [].append)
