"""Snapshot archives round-trip, and modified or malformed archives are rejected."""

import gzip
import hashlib
import io
import json
import tarfile

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.faults.pauses import counted_calls

from strongroom_cluster.archive import layout, reader, tar
from strongroom_cluster.archive.layout import ArchiveOrigin
from strongroom_cluster.archive.reader import ArchiveReader
from strongroom_cluster.archive.tar import ArchiveInvalid, TarReader
from strongroom_cluster.archive.writer import ArchiveWriter
from strongroom_cluster.membership import Members
from strongroom_cluster.snapshots import stream as snapshot
from strongroom_cluster.snapshots.stream import SnapshotParser, StreamSizeCounter, stream_snapshot
from strongroom_storage.backends.inmem import InmemBackend

ROOT_KEY = bytes(range(32))
ORIGIN = ArchiveOrigin("1.15.2", "2026-01-02T03:04:05Z", 1_767_323_045, "cluster-id", "name", {"type": "shamir"}, 3)
MEMBERS = Members({"n1": "a:1", "n0": "b:1"}, {"n2": "c:1"})
RECORDS = {b"logical/%04d" % number: bytes([number % 256]) * (number % 40 + 10) for number in range(400)}
RESERVED = {b"\x00applied": b"a" * 16, b"\x00members": b"m", b"\x00generation/policy": b"\x00" * 7 + b"\x05"}
LARGE_LIMIT_BYTES = 1 << 30


def create_backend(records=RECORDS):
    store = InmemBackend()
    store.apply(list({**records, **RESERVED}.items()))
    return store


def write_archive(records=RECORDS, root_key=ROOT_KEY):
    archive = ArchiveWriter(
        create_backend(records).open_read_view(), (77, 5), MEMBERS, ORIGIN, layout.ChecksumAuthenticator(root_key)
    )
    return b"".join(archive.iter_chunks())


ARCHIVE = write_archive()


def read_archive(data, step=1000, limit=LARGE_LIMIT_BYTES):
    state = bytearray()
    archive_reader = ArchiveReader(state.extend, limit)
    for offset in range(0, len(data), step):
        archive_reader.feed(data[offset : offset + step])
    return archive_reader.finish(), bytes(state)


def extract_files(data=ARCHIVE):
    with tarfile.open(fileobj=io.BytesIO(data)) as tar_file:
        return {create_member.name: tar_file.extractfile(create_member).read() for create_member in tar_file}


def build_tar(*members, compress=gzip.compress, end=True):
    """Build a compressed tar from pairs of a name or `TarInfo` and the content."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as tar_file:
        for name, content in members:
            info = tarfile.TarInfo(name) if isinstance(name, str) else name
            info.size = len(content) if info.isreg() else info.size
            tar_file.addfile(info, io.BytesIO(content))
    plain = buffer.getvalue()
    return compress(plain if end else plain[:-10240])


@pytest.mark.parametrize("step", [1, 511, 100_000])
def test_archive_round_trips(step):
    contents, state = read_archive(ARCHIVE, step)
    parser = SnapshotParser()
    records = dict(parser.feed(state))
    assert parser.is_complete
    assert (parser.index, parser.term) == (contents.index, contents.term) == (77, 5)
    assert records == {**RECORDS, b"\x00generation/policy": RESERVED[b"\x00generation/policy"]}
    assert layout.is_authenticated_by(ROOT_KEY, contents.sums, contents.sealed_sums)


def test_archive_is_a_standard_tar_with_sha256sums():
    files = extract_files()
    assert list(files) == ["meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"]
    sums = "".join(f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in ("meta.json", "state.bin"))
    assert files["SHA256SUMS"].decode() == sums
    meta = json.loads(files["meta.json"])
    assert meta["configuration"]["servers"][2] == {"node_id": "n2", "address": "c:1", "voter": False}
    assert meta["keys"]["logical"]["records"] == meta["records"] == 400
    assert meta["keyring"] == {"term": 3}
    assert meta["seal"] == {"type": "shamir"}
    with tarfile.open(fileobj=io.BytesIO(ARCHIVE)) as tar_file:
        assert {(create_member.mode, create_member.mtime, create_member.isreg()) for create_member in tar_file} == {
            (0o600, 1_767_323_045, True)
        }


def test_archive_repacked_in_any_order_is_accepted():
    files = extract_files()
    for order in (sorted(files), sorted(files, reverse=True)):
        contents, state = read_archive(build_tar(*((name, files[name]) for name in order)))
        assert state == files["state.bin"]
        assert layout.is_authenticated_by(ROOT_KEY, contents.sums, contents.sealed_sums)


def test_empty_store_can_be_archived():
    contents, state = read_archive(write_archive({}))
    assert contents.meta["records"] == 0
    assert len(state) == contents.meta["size"]


def test_writer_yields_empty_keepalive_chunks_while_it_computes_the_state_size(monkeypatch):
    from strongroom_cluster.archive import writer

    monkeypatch.setattr(writer, "_KEEPALIVE_INTERVAL_BYTES", 100)
    monkeypatch.setattr(snapshot, "BLOCK_BYTES", 200)
    chunks = list(
        ArchiveWriter(
            create_backend().open_read_view(), (77, 5), MEMBERS, ORIGIN, layout.ChecksumAuthenticator(ROOT_KEY)
        ).iter_chunks()
    )
    assert sum(chunk == writer._EMPTY_BLOCK for chunk in chunks) > 50
    assert sorted(SnapshotParser().feed(extract_files(b"".join(chunks))["state.bin"]))[1:] == sorted(RECORDS.items())
    assert read_archive(b"".join(chunks))[0].index == 77


def test_number_of_prefixes_in_metadata_is_bounded():
    records = {b"p%03d/x" % number: b"0123456789" for number in range(200)}
    meta = read_archive(write_archive(records))[0].meta
    assert len(meta["keys"]) == 65
    assert meta["keys"]["other"]["records"] == 200 - 64


SIZES = st.sampled_from([1, 2, 255, 256, 65_535, 65_536, 300_000])


@pytest.mark.integration
@settings(max_examples=60, deadline=None)
@given(st.lists(st.tuples(SIZES, SIZES), max_size=12), st.sampled_from([300, 70_000, 256 << 10]))
def test_size_counter_predicts_the_stream_length(sizes, block):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshot, "BLOCK_BYTES", block)
        items = [(b"k" * key, b"r" * record) for key, record in sizes]
        counter = StreamSizeCounter()
        for key, record in items:
            counter.add(key, record)
        assert counter.total() == len(b"".join(stream_snapshot(iter(items), 7, 3)))


def test_size_counter_predicts_the_length_for_many_small_records():
    items = [(b"%06d" % number, b"x") for number in range(40_000)]
    counter = StreamSizeCounter()
    for key, record in items:
        counter.add(key, record)
    assert counter.total() == len(b"".join(stream_snapshot(iter(items), 7, 3)))


# Modified and malformed archives


def test_archive_truncated_at_any_offset_is_rejected():
    for part in range(50):
        end = len(ARCHIVE) * part // 50
        with pytest.raises(ArchiveInvalid):
            read_archive(ARCHIVE[:end])
    for missing_bytes in range(1, 9):
        with pytest.raises(ArchiveInvalid):
            read_archive(ARCHIVE[:-missing_bytes])


def test_flipped_bit_in_the_gzip_stream_is_rejected_or_harmless():
    original_files = extract_files()
    for part in range(50):
        offset = len(ARCHIVE) * part // 50 + part % 7
        data = bytearray(ARCHIVE)
        data[offset] ^= 1 << part % 8
        try:
            contents, state = read_archive(bytes(data))
        except ArchiveInvalid:
            continue
        # Some bits of the gzip format are insignificant.
        assert (state, contents.sums, contents.sealed_sums) == (
            original_files["state.bin"],
            original_files["SHA256SUMS"],
            original_files["SHA256SUMS.sealed"],
        )


@pytest.mark.guarantee(label="G22")
@pytest.mark.integration
def test_flipped_bit_in_the_tar_is_rejected():
    plain = gzip.decompress(ARCHIVE)
    end = plain.index(b"SHA256SUMS.sealed") + 500  # the remainder is authenticated with the root key
    for part in range(100):
        offset = end * part // 100 + part % 11
        data = bytearray(plain)
        data[offset] ^= 1 << part % 8
        with pytest.raises(ArchiveInvalid):
            read_archive(gzip.compress(bytes(data)))


def test_wrong_checksums_are_rejected():
    original_files = extract_files()
    meta, state, sums, sealed = original_files.values()
    other = hashlib.sha256(b"other").hexdigest()
    for wrong_sums in (
        b"", sums[:-1] + b"x", sums.replace(b"meta.json", b"meta.jsom"), sums + sums, sums + f"{other}  more\n".encode(),
        sums.splitlines(keepends=True)[0], sums.upper(), sums.replace(b"  ", b" "), sums + b"\xff",
    ):  # fmt: skip
        with pytest.raises(ArchiveInvalid, match="SHA256SUMS"):
            read_archive(
                build_tar(
                    (layout.META_FILE, meta),
                    (layout.STATE_FILE, state),
                    (layout.SUMS_FILE, wrong_sums),
                    (layout.SEALED_SUMS_FILE, sealed),
                )
            )


def test_sealed_checksums_authenticate_only_with_the_same_key_and_checksums():
    sums, sealed = b"sums", layout.ChecksumAuthenticator(ROOT_KEY).sign(b"sums")
    assert layout.is_authenticated_by(ROOT_KEY, sums, sealed)
    assert layout.ChecksumAuthenticator(ROOT_KEY).sign(sums) != sealed
    assert not layout.is_authenticated_by(ROOT_KEY[::-1], sums, sealed)
    assert not layout.is_authenticated_by(ROOT_KEY, b"Sums", sealed)
    for offset in range(len(sealed)):
        assert not layout.is_authenticated_by(
            ROOT_KEY, sums, sealed[:offset] + bytes([sealed[offset] ^ 1]) + sealed[offset + 1 :]
        )
        assert not layout.is_authenticated_by(ROOT_KEY, sums, sealed[:offset])
    assert not layout.is_authenticated_by(ROOT_KEY, sums, sealed + b"x")


@pytest.mark.parametrize("meta", [
    b"", b"[]", b"{", b'{"version": 99, "index": 1, "term": 1, "size": 1}', b'{"version": 1}', b"[" * 100_000,
    b'{"version": 1, "index": -1, "term": 1, "size": 1}', b'{"version": 1, "index": true, "term": 1, "size": 1}',
    b'{"version": 1, "index": 1.5, "term": 1, "size": 1}', b'{"version": 1, "index": 1, "term": 1, "size": 9999}',
])  # fmt: skip
def test_invalid_metadata_is_rejected(meta):
    state = extract_files()["state.bin"]
    sums = layout.encode_sums({
        layout.META_FILE: hashlib.sha256(meta).hexdigest(), layout.STATE_FILE: hashlib.sha256(state).hexdigest()
    })  # fmt: skip
    with pytest.raises(ArchiveInvalid):
        read_archive(
            build_tar(
                (layout.META_FILE, meta),
                (layout.STATE_FILE, state),
                (layout.SUMS_FILE, sums),
                (layout.SEALED_SUMS_FILE, b""),
            )
        )


def create_member(kind, name="meta.json", **attributes):
    info = tarfile.TarInfo(name)
    info.type = kind
    for key, value in attributes.items():
        setattr(info, key, value)
    return info


@pytest.mark.parametrize("first_member", [
    create_member(tarfile.SYMTYPE, linkname="/etc/passwd"), create_member(tarfile.LNKTYPE, linkname="state.bin"),
    create_member(tarfile.DIRTYPE, "meta.json/"), create_member(tarfile.CHRTYPE), create_member(tarfile.BLKTYPE), create_member(tarfile.FIFOTYPE),
    create_member(tarfile.CONTTYPE), create_member(tarfile.GNUTYPE_SPARSE), create_member(tarfile.XHDTYPE), create_member(tarfile.XGLTYPE),
    create_member(tarfile.GNUTYPE_LONGNAME), "../meta.json", "/meta.json", "./meta.json", "meta.json ", "etc/passwd",
    "other", "META.JSON", "m" * 200, create_member(tarfile.REGTYPE, linkname="state.bin"),
], ids=lambda info: info if isinstance(info, str) else f"{info.name}-{info.type.decode()}")  # fmt: skip
def test_only_expected_regular_files_are_accepted(first_member):
    files = extract_files()
    rest = [(name, content) for name, content in files.items() if name != "meta.json"]
    with pytest.raises(ArchiveInvalid):
        read_archive(build_tar((first_member, files["meta.json"]), *rest))
    with pytest.raises(ArchiveInvalid):
        read_archive(build_tar(*files.items(), (first_member, b"")))


def test_duplicate_or_missing_file_is_rejected():
    files = extract_files()
    with pytest.raises(ArchiveInvalid):
        read_archive(build_tar(*files.items(), ("meta.json", files["meta.json"])))
    for name in files:
        with pytest.raises(ArchiveInvalid, match="truncated"):
            read_archive(build_tar(*((key, content) for key, content in files.items() if key != name)))


def test_oversized_file_is_rejected_before_it_is_read():
    state = bytearray()
    archive_reader = ArchiveReader(state.extend, 1000)
    with pytest.raises(ArchiveInvalid, match=r"state\.bin is larger than the limit of 1000 bytes"):
        archive_reader.feed(ARCHIVE)
    assert not state
    for name, limit in (
        (layout.META_FILE, layout.META_BYTES_MAX),
        (layout.SUMS_FILE, layout.SUMS_BYTES_MAX),
        (layout.SEALED_SUMS_FILE, 4096),
    ):
        with pytest.raises(ArchiveInvalid, match="larger"):
            read_archive(build_tar((name, bytes(limit + 1))))


def test_tar_size_field_is_parsed_or_rejected():
    header = bytearray(tar.build_header("state.bin", 5, 0))
    for field, expected_size in (
        (b"00000000005\x00", 5), (b"5          \x00", 5), (b"\x80" + bytes(10) + b"\x05", 5), (b"\xff" * 12, None),
        (b"-0000000005\x00", None), (b"0000000008\x00\x00", None), (b"            ", None), (b"\x80" + b"\xff" * 11, None),
    ):  # fmt: skip
        block = header[:124] + field + header[136:]
        total = sum(block[:148]) + sum(block[156:]) + 256
        block[148:156] = b"%06o\x00 " % total
        tar_reader = TarReader({"state.bin": LARGE_LIMIT_BYTES})
        if expected_size is None:
            with pytest.raises(ArchiveInvalid):
                list(tar_reader.feed(bytes(block)))
        else:
            assert list(tar_reader.feed(bytes(block) + b"x" * expected_size + bytes(512 - expected_size))) == [
                ("state.bin", b"x" * expected_size)
            ]


def test_tar_header_supports_a_state_above_eight_gigabytes():
    tar_reader = TarReader({"state.bin": 1 << 50})
    assert list(tar_reader.feed(tar.build_header("state.bin", 1 << 40, 0) + b"a")) == [("state.bin", b"a")]


@pytest.mark.integration
def test_gzip_bomb_is_bounded():
    bomb = gzip.compress(bytes(200 << 20), 9)
    assert len(bomb) < 1 << 20
    with counted_calls() as calls, pytest.raises(ArchiveInvalid, match="after the end"):
        read_archive(bomb)
    assert 0 < calls.by_name["decompress"] < 10  # the whole bomb has 800 steps of the size that is checked below
    largest = 0

    class RecordingTarReader(TarReader):
        def feed(self, data):
            nonlocal largest
            largest = max(largest, len(data))
            return super().feed(data)

    files = extract_files()
    zeroed_files = {**files, "state.bin": bytes(50 << 20)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reader, "TarReader", RecordingTarReader)
        with pytest.raises(ArchiveInvalid, match="does not match"):
            read_archive(build_tar(*zeroed_files.items()), step=1 << 20)
    assert largest <= 256 << 10


def test_trailing_data_is_rejected():
    plain = gzip.decompress(ARCHIVE)
    assert read_archive(gzip.compress(plain + bytes(9000)))[0].index == 77
    for trailer in (b"x", bytes(5000) + b"x", bytes(2 << 20)):
        with pytest.raises(ArchiveInvalid, match="after the end"):
            read_archive(gzip.compress(plain + trailer))
    for trailer in (b"x", ARCHIVE, b"\x00"):
        for step in (100, 1 << 30):
            with pytest.raises(ArchiveInvalid, match="after the end"):
                read_archive(ARCHIVE + trailer, step)


@pytest.mark.integration
@given(st.binary(max_size=2000))
@settings(max_examples=100)
def test_arbitrary_bytes_are_rejected(data):
    with pytest.raises(ArchiveInvalid):
        read_archive(data)
    with pytest.raises(ArchiveInvalid):
        read_archive(gzip.compress(data))


def test_node_local_records_are_not_archived():
    assert layout.is_archived(b"core/keyring")
    assert layout.is_archived(b"\x00generation/keys")
    assert not layout.is_archived(b"\x00applied")
    assert not layout.is_archived(b"\x00members")
    assert not layout.is_archived(b"\x00anything")
