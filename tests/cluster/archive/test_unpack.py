"""From an archive to a staged state: what is refused, what stays today's, and what no cache can confuse."""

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
from strongroom_cluster.archive.unpack import ArchiveKeysMismatch, RestoreContext, unpack_archive
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT
from strongroom_cluster.membership import MEMBERS_KEY, Members
from strongroom_cluster.snapshots import staging
from strongroom_cluster.snapshots.staging import StageDraft, StagingRejected
from strongroom_cluster.snapshots.stream import stream_snapshot
from strongroom_cluster.store import open_store
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import APPLIED_KEY

ROOT, OTHER_ROOT = bytes(range(32)), bytes(range(32))[::-1]
FACTS = ArchiveOrigin("1", "now", 1, "id", "name", {}, 1)


async def made(*, root=ROOT, rotates=False, count=5):
    """A store with some records."""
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


def archive(store, root=ROOT, position=None, version=OLDEST_FORMAT):
    position = position or (store.applied_index, 1)
    members = Members({"n": "a:1"}, format=version)
    return b"".join(
        ArchiveWriter(store.backend.open_read_view(), position, members, FACTS, layout.SumsSealer(root)).iter_chunks()
    )


class Staging:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def unpack(self, data, *, root=ROOT, index=1000, forced=False, judge=lambda _get: None, **more):
        file = self.folder / "upload"
        file.write_bytes(data)
        draft = StageDraft(self.folder, "built")
        try:
            return unpack_archive(file, draft, RestoreContext(root, index, **more), judge, is_forced=forced)
        except BaseException:
            draft.discard()
            raise

    def open(self):
        return LMDBBackend(self.folder / "built" / "live", read_only=True)

    def barrier(self, root=ROOT):
        barrier = Barrier(self.open(), None)
        barrier.unseal(root)
        return barrier


@pytest.fixture
def place(tmp_path):
    return Staging(tmp_path)


async def test_a_state_is_staged_twice_and_opens(place):
    store = await made()
    unpacked = place.unpack(archive(store))
    assert unpacked.has_same_keys
    assert unpacked.contents.index == store.applied_index
    barrier = place.barrier()
    assert [barrier.view("logical/").get(str(number)) for number in range(5)] == [b"%d" % n for n in range(5)]
    assert barrier.backend.get(APPLIED_KEY) is None
    assert barrier.backend.get(MEMBERS_KEY) is None
    live, checkpoint = (place.folder / "built" / part / "data.mdb" for part in ("live", "checkpoint"))
    assert live.read_bytes() == checkpoint.read_bytes()
    assert live.stat().st_mode & 0o777 == 0o600
    barrier.backend.close()


async def test_other_keys_need_force(place):
    data = archive(await made(root=OTHER_ROOT), OTHER_ROOT)
    with pytest.raises(ArchiveKeysMismatch):
        place.unpack(data)
    unpacked = place.unpack(data, forced=True)
    assert not unpacked.has_same_keys
    barrier = place.barrier(OTHER_ROOT)
    assert barrier.view("logical/").get("3") == b"3"
    barrier.backend.close()


async def test_before_a_rekey_needs_force(place):
    store = await made()
    data = archive(store)
    await store.barrier.keyring.rekey(OTHER_ROOT)
    with pytest.raises(ArchiveKeysMismatch):
        place.unpack(data, root=OTHER_ROOT)
    assert not place.unpack(data, root=OTHER_ROOT, forced=True).has_same_keys


def unpacked_files(data):
    with tarfile.open(fileobj=io.BytesIO(data)) as opened:
        return {member.name: opened.extractfile(member).read() for member in opened}


def packed(files):
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w", format=tarfile.GNU_FORMAT) as opened:
        for name, content in files.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            opened.addfile(info, io.BytesIO(content))
    return gzip.compress(made.getvalue())


def resummed(files):
    """As somebody would who has no keys: the sums fit, their seal does not."""
    digests = {name: hashlib.sha256(files[name]).hexdigest() for name in (layout.META_FILE, layout.STATE_FILE)}
    return packed({**files, layout.SUMS_FILE: layout.encode_sums(digests)})


async def test_an_edited_archive_is_refused_without_force(place):
    store = await made()
    files = unpacked_files(archive(store))
    records = [(key, record) for key, record in store.backend.open_read_view().items() if layout.is_archived(key)]
    less = [(key, record) for key, record in records if key != b"logical/3"]
    state = b"".join(stream_snapshot(iter(less), store.applied_index, 1))
    meta = files[layout.META_FILE].replace(b'"size": %d' % len(files[layout.STATE_FILE]), b'"size": %d' % len(state))
    edited = {**files, layout.META_FILE: meta, layout.STATE_FILE: state}
    with pytest.raises(ArchiveInvalid, match="SHA256SUMS"):
        place.unpack(packed(edited))
    with pytest.raises(ArchiveInvalid, match="without its keys"):
        place.unpack(resummed(edited))
    assert place.unpack(resummed(edited), forced=True).has_same_keys
    other = {**files, layout.SEALED_SUMS_FILE: layout.SumsSealer(OTHER_ROOT).seal(files[layout.SUMS_FILE])}
    with pytest.raises(ArchiveInvalid, match="without its keys"):
        place.unpack(packed(other))


async def test_an_archive_waits_until_all_nodes_can_read_it(place):
    store = await made()
    newer = archive(store, version=LATEST_FORMAT)
    with pytest.raises(ArchiveInvalid, match="upgrade all of them first"):
        place.unpack(newer, format=OLDEST_FORMAT)
    assert place.unpack(newer).contents.format == LATEST_FORMAT
    assert place.unpack(archive(store), format=OLDEST_FORMAT).contents.format == OLDEST_FORMAT


def forged(store, records, position=None):
    """An archive by somebody who has the keys, with any records."""
    index, term = position or (store.applied_index, 1)
    state = b"".join(stream_snapshot(iter(sorted(records)), index, term))
    meta = layout.encode_meta(FACTS, Members(), (store.applied_index, 1), len(state), {})
    digests = {
        name: hashlib.sha256(content).hexdigest()
        for name, content in ((layout.META_FILE, meta), (layout.STATE_FILE, state))
    }
    sums = layout.encode_sums(digests)
    return packed(
        {
            layout.META_FILE: meta,
            layout.STATE_FILE: state,
            layout.SUMS_FILE: sums,
            layout.SEALED_SUMS_FILE: layout.SumsSealer(ROOT).seal(sums),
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
@pytest.mark.parametrize("forced", [False, True])
async def test_records_that_no_store_holds_are_refused(place, key, record, forced):
    store = await made()
    records = {found: kept for found, kept in store.backend.open_read_view().items() if layout.is_archived(found)}
    with pytest.raises(ArchiveInvalid):
        place.unpack(forged(store, {**records, key: record}.items()), forced=forced)


async def test_without_a_keyring_or_of_another_moment_it_is_refused(place):
    store = await made()
    records = [(key, kept) for key, kept in store.backend.open_read_view().items() if layout.is_archived(key)]
    with pytest.raises(ArchiveInvalid, match="no keyring"):
        place.unpack(forged(store, [pair for pair in records if pair[0] != b"core/keyring"]), forced=True)
    with pytest.raises(ArchiveInvalid, match="index or term differs"):
        place.unpack(forged(store, records, (store.applied_index + 1, 1)))
    assert place.unpack(forged(store, records)).has_same_keys


async def test_the_judge_sees_what_is_readable(place):
    store = await made()
    await store.barrier.put_plain({"core/seal-config": b"plain"})
    seen = []
    place.unpack(archive(store), judge=lambda get: seen.append(get(b"core/seal-config")[9:]))
    assert seen == [b"plain"]

    def refuse(_get):
        raise ArchiveInvalid("another seal")

    with pytest.raises(ArchiveInvalid, match="another seal"):
        place.unpack(archive(store), judge=refuse, forced=True)


async def test_no_record_claims_an_index_that_is_still_to_come(place):
    store = await made(count=20)
    place.unpack(archive(store), index=5)
    backend = place.open()
    stamps = {
        key: int.from_bytes(backend.get(key)[:8], "big") for key in (b"logical/0", b"logical/19", b"core/keyring")
    }
    assert stamps == {b"logical/0": 2, b"logical/19": 5, b"core/keyring": 1}
    backend.close()


@pytest.mark.parametrize("rotates", [False, True])
async def test_what_is_of_todays_cluster_stays(place, rotates):
    store = await made(rotates=rotates)
    await put(store, "core/raft/nodes/old", b"gone")
    await put(store, "core/raft/authorities", b"archive's")
    data = archive(store)
    carried = {"core/raft/authorities": b"today's", "core/raft/nodes/new": b"there"}
    place.unpack(data, own=(b"core/raft/nodes/",), carried=carried)
    view = place.barrier().view("core/raft/")
    assert view.get("authorities") == b"today's"
    assert view.walk("nodes/") == ["new"]
    assert view.get("nodes/new") == b"there"
    assert view.index_of("nodes/new") == 1000


async def test_with_other_keys_nothing_can_be_carried(place):
    store = await made(root=OTHER_ROOT)
    await put(store, "core/raft/nodes/old", b"gone")
    await put(store, "core/raft/authorities", b"archive's")
    carried = {"core/raft/authorities": b"today's"}
    place.unpack(archive(store, OTHER_ROOT), own=(b"core/raft/nodes/",), carried=carried, forced=True)
    view = place.barrier(OTHER_ROOT).view("core/raft/")
    assert view.get("authorities") == b"archive's"
    assert view.walk("nodes/") == []


async def test_a_state_that_does_not_fit_is_refused(place, monkeypatch):
    store = await made()
    data = archive(store)
    for module in (staging, unpacking):
        monkeypatch.setattr(module, "SPARE_BYTES", 1 << 60)
    with pytest.raises(StagingRejected, match="must stay free"):
        place.unpack(data)
    monkeypatch.setattr(staging, "SPARE_BYTES", 0)
    with pytest.raises(ArchiveInvalid, match="larger"):
        place.unpack(data)


@pytest.mark.integration
async def test_cut_or_edited_anywhere_nothing_is_staged(place):
    store = await made(count=50)
    whole = archive(store)
    for part in range(50):
        at = len(whole) * part // 50
        with pytest.raises(ArchiveInvalid):
            place.unpack(whole[:at], forced=True)
        if at >= 10:
            data = whole[:at] + bytes([whole[at] ^ 0x10]) + whole[at + 1 :]
            try:
                place.unpack(data)
            except ArchiveInvalid:
                continue
            assert unpacked_files(data) == unpacked_files(whole)
