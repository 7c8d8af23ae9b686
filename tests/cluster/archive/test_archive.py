"""Archives: what was written is read, and nothing else is taken for it."""

import gzip
import hashlib
import io
import json
import tarfile
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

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
FACTS = ArchiveOrigin("1.15.2", "2026-01-02T03:04:05Z", 1_767_323_045, "cluster-id", "name", {"type": "shamir"}, 3)
MEMBERS = Members({"n1": "a:1", "n0": "b:1"}, {"n2": "c:1"})
RECORDS = {b"logical/%04d" % number: bytes([number % 256]) * (number % 40 + 10) for number in range(400)}
RESERVED = {b"\x00applied": b"a" * 16, b"\x00members": b"m", b"\x00generation/policy": b"\x00" * 7 + b"\x05"}
BIG = 1 << 30


def backend(records=RECORDS):
    made = InmemBackend()
    made.apply(list({**records, **RESERVED}.items()))
    return made


def write(records=RECORDS, root_key=ROOT_KEY):
    archive = ArchiveWriter(backend(records).open_read_view(), (77, 5), MEMBERS, FACTS, layout.SumsSealer(root_key))
    return b"".join(archive.iter_chunks())


WHOLE = write()


def read(data, step=1000, limit=BIG):
    state = bytearray()
    taking = ArchiveReader(state.extend, limit)
    for at in range(0, len(data), step):
        taking.feed(data[at : at + step])
    return taking.finish(), bytes(state)


def files(data=WHOLE):
    with tarfile.open(fileobj=io.BytesIO(data)) as opened:
        return {member.name: opened.extractfile(member).read() for member in opened}


def packed(*members, compress=gzip.compress, end=True):
    """A tar of (TarInfo or name, content)."""
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w", format=tarfile.GNU_FORMAT) as opened:
        for name, content in members:
            info = tarfile.TarInfo(name) if isinstance(name, str) else name
            info.size = len(content) if info.isreg() else info.size
            opened.addfile(info, io.BytesIO(content))
    plain = made.getvalue()
    return compress(plain if end else plain[:-10240])


@pytest.mark.parametrize("step", [1, 511, 100_000])
def test_what_was_written_is_read(step):
    contents, state = read(WHOLE, step)
    parser = SnapshotParser()
    found = dict(parser.feed(state))
    assert parser.is_complete
    assert (parser.index, parser.term) == (contents.index, contents.term) == (77, 5)
    assert found == {**RECORDS, b"\x00generation/policy": RESERVED[b"\x00generation/policy"]}
    assert layout.is_authenticated_by(ROOT_KEY, contents.sums, contents.sealed)


def test_other_tools_read_it_too():
    found = files()
    assert list(found) == ["meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"]
    sums = "".join(f"{hashlib.sha256(found[name]).hexdigest()}  {name}\n" for name in ("meta.json", "state.bin"))
    assert found["SHA256SUMS"].decode() == sums
    meta = json.loads(found["meta.json"])
    assert meta["configuration"]["servers"][2] == {"node_id": "n2", "address": "c:1", "voter": False}
    assert meta["keys"]["logical"]["records"] == meta["records"] == 400
    assert meta["keyring"] == {"term": 3}
    assert meta["seal"] == {"type": "shamir"}
    with tarfile.open(fileobj=io.BytesIO(WHOLE)) as opened:
        assert {(member.mode, member.mtime, member.isreg()) for member in opened} == {(0o600, 1_767_323_045, True)}


def test_repacked_by_other_tools_it_is_still_the_same():
    found = files()
    for order in (sorted(found), sorted(found, reverse=True)):
        contents, state = read(packed(*((name, found[name]) for name in order)))
        assert state == found["state.bin"]
        assert layout.is_authenticated_by(ROOT_KEY, contents.sums, contents.sealed)


def test_an_empty_store_is_an_archive():
    contents, state = read(write({}))
    assert contents.meta["records"] == 0
    assert len(state) == contents.meta["size"]


def test_a_long_measure_gives_signs_of_life(monkeypatch):
    from strongroom_cluster.archive import writer

    monkeypatch.setattr(writer, "_MEASURED_BYTES", 100)
    monkeypatch.setattr(snapshot, "BLOCK_BYTES", 200)
    pieces = list(
        ArchiveWriter(backend().open_read_view(), (77, 5), MEMBERS, FACTS, layout.SumsSealer(ROOT_KEY)).iter_chunks()
    )
    assert sum(piece == writer._NOTHING for piece in pieces) > 50
    assert sorted(SnapshotParser().feed(files(b"".join(pieces))["state.bin"]))[1:] == sorted(RECORDS.items())
    assert read(b"".join(pieces))[0].index == 77


def test_prefixes_are_bounded():
    many = {b"p%03d/x" % number: b"0123456789" for number in range(200)}
    meta = read(write(many))[0].meta
    assert len(meta["keys"]) == 65
    assert meta["keys"]["other"]["records"] == 200 - 64


SIZES = st.sampled_from([1, 2, 255, 256, 65_535, 65_536, 300_000])


@pytest.mark.integration
@settings(max_examples=60, deadline=None)
@given(st.lists(st.tuples(SIZES, SIZES), max_size=12), st.sampled_from([300, 70_000, 256 << 10]))
def test_the_length_of_a_stream_is_known_before(sizes, block):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshot, "BLOCK_BYTES", block)
        items = [(b"k" * key, b"r" * record) for key, record in sizes]
        meter = StreamSizeCounter()
        for key, record in items:
            meter.add(key, record)
        assert meter.total() == len(b"".join(stream_snapshot(iter(items), 7, 3)))


def test_the_length_of_a_stream_of_many_small_records():
    items = [(b"%06d" % number, b"x") for number in range(40_000)]
    meter = StreamSizeCounter()
    for key, record in items:
        meter.add(key, record)
    assert meter.total() == len(b"".join(stream_snapshot(iter(items), 7, 3)))


# What somebody may have done to it


def test_cut_anywhere_it_is_refused():
    for part in range(50):
        end = len(WHOLE) * part // 50
        with pytest.raises(ArchiveInvalid):
            read(WHOLE[:end])
    for lost in range(1, 9):
        with pytest.raises(ArchiveInvalid):
            read(WHOLE[:-lost])


def test_edited_anywhere_it_is_refused_or_the_same():
    good = files()
    for part in range(50):
        at = len(WHOLE) * part // 50 + part % 7
        data = bytearray(WHOLE)
        data[at] ^= 1 << part % 8
        try:
            contents, state = read(bytes(data))
        except ArchiveInvalid:
            continue
        # The compressed form has bits that mean nothing.
        assert (state, contents.sums, contents.sealed) == (
            good["state.bin"],
            good["SHA256SUMS"],
            good["SHA256SUMS.sealed"],
        )


@pytest.mark.integration
def test_edited_inside_it_is_refused():
    plain = gzip.decompress(WHOLE)
    end = plain.index(b"SHA256SUMS.sealed") + 500  # what comes then is checked with the root key
    for part in range(100):
        at = end * part // 100 + part % 11
        data = bytearray(plain)
        data[at] ^= 1 << part % 8
        with pytest.raises(ArchiveInvalid):
            read(gzip.compress(bytes(data)))


def test_wrong_sums_are_refused():
    good = files()
    meta, state, sums, sealed = good.values()
    other = hashlib.sha256(b"other").hexdigest()
    for wrong in (
        b"", sums[:-1] + b"x", sums.replace(b"meta.json", b"meta.jsom"), sums + sums, sums + f"{other}  more\n".encode(),
        sums.splitlines(keepends=True)[0], sums.upper(), sums.replace(b"  ", b" "), sums + b"\xff",
    ):  # fmt: skip
        with pytest.raises(ArchiveInvalid, match="SHA256SUMS"):
            read(
                packed(
                    (layout.META_FILE, meta),
                    (layout.STATE_FILE, state),
                    (layout.SUMS_FILE, wrong),
                    (layout.SEALED_SUMS_FILE, sealed),
                )
            )


def test_a_seal_is_of_one_key_and_of_these_sums():
    sums, sealed = b"sums", layout.SumsSealer(ROOT_KEY).seal(b"sums")
    assert layout.is_authenticated_by(ROOT_KEY, sums, sealed)
    assert layout.SumsSealer(ROOT_KEY).seal(sums) != sealed
    assert not layout.is_authenticated_by(ROOT_KEY[::-1], sums, sealed)
    assert not layout.is_authenticated_by(ROOT_KEY, b"Sums", sealed)
    for at in range(len(sealed)):
        assert not layout.is_authenticated_by(ROOT_KEY, sums, sealed[:at] + bytes([sealed[at] ^ 1]) + sealed[at + 1 :])
        assert not layout.is_authenticated_by(ROOT_KEY, sums, sealed[:at])
    assert not layout.is_authenticated_by(ROOT_KEY, sums, sealed + b"x")


@pytest.mark.parametrize("told", [
    b"", b"[]", b"{", b'{"version": 99, "index": 1, "term": 1, "size": 1}', b'{"version": 1}', b"[" * 100_000,
    b'{"version": 1, "index": -1, "term": 1, "size": 1}', b'{"version": 1, "index": true, "term": 1, "size": 1}',
    b'{"version": 1, "index": 1.5, "term": 1, "size": 1}', b'{"version": 1, "index": 1, "term": 1, "size": 9999}',
])  # fmt: skip
def test_what_tells_nothing_sensible_is_refused(told):
    state = files()["state.bin"]
    sums = layout.encode_sums({
        layout.META_FILE: hashlib.sha256(told).hexdigest(), layout.STATE_FILE: hashlib.sha256(state).hexdigest()
    })  # fmt: skip
    with pytest.raises(ArchiveInvalid):
        read(
            packed(
                (layout.META_FILE, told),
                (layout.STATE_FILE, state),
                (layout.SUMS_FILE, sums),
                (layout.SEALED_SUMS_FILE, b""),
            )
        )


def member(kind, name="meta.json", **more):
    info = tarfile.TarInfo(name)
    info.type = kind
    for key, value in more.items():
        setattr(info, key, value)
    return info


@pytest.mark.parametrize("first", [
    member(tarfile.SYMTYPE, linkname="/etc/passwd"), member(tarfile.LNKTYPE, linkname="state.bin"),
    member(tarfile.DIRTYPE, "meta.json/"), member(tarfile.CHRTYPE), member(tarfile.BLKTYPE), member(tarfile.FIFOTYPE),
    member(tarfile.CONTTYPE), member(tarfile.GNUTYPE_SPARSE), member(tarfile.XHDTYPE), member(tarfile.XGLTYPE),
    member(tarfile.GNUTYPE_LONGNAME), "../meta.json", "/meta.json", "./meta.json", "meta.json ", "etc/passwd",
    "other", "META.JSON", "m" * 200, member(tarfile.REGTYPE, linkname="state.bin"),
], ids=lambda first: first if isinstance(first, str) else f"{first.name}-{first.type.decode()}")  # fmt: skip
def test_only_known_regular_files_may_be_there(first):
    found = files()
    rest = [(name, content) for name, content in found.items() if name != "meta.json"]
    with pytest.raises(ArchiveInvalid):
        read(packed((first, found["meta.json"]), *rest))
    with pytest.raises(ArchiveInvalid):
        read(packed(*found.items(), (first, b"")))


def test_each_file_is_there_once():
    found = files()
    with pytest.raises(ArchiveInvalid):
        read(packed(*found.items(), ("meta.json", found["meta.json"])))
    for name in found:
        with pytest.raises(ArchiveInvalid, match="truncated"):
            read(packed(*((key, content) for key, content in found.items() if key != name)))


def test_sizes_are_bounded_before_anything_is_taken():
    taken = bytearray()
    reading = ArchiveReader(taken.extend, 1000)
    with pytest.raises(ArchiveInvalid, match=r"state\.bin is larger than the 1000 bytes"):
        reading.feed(WHOLE)
    assert not taken
    for name, limit in (
        (layout.META_FILE, layout.META_BYTES_MAX),
        (layout.SUMS_FILE, layout.SUMS_BYTES_MAX),
        (layout.SEALED_SUMS_FILE, 4096),
    ):
        with pytest.raises(ArchiveInvalid, match="larger"):
            read(packed((name, bytes(limit + 1))))


def test_a_size_of_any_form_is_read_or_refused():
    whole = bytearray(tar.build_header("state.bin", 5, 0))
    for field, wanted in (
        (b"00000000005\x00", 5), (b"5          \x00", 5), (b"\x80" + bytes(10) + b"\x05", 5), (b"\xff" * 12, None),
        (b"-0000000005\x00", None), (b"0000000008\x00\x00", None), (b"            ", None), (b"\x80" + b"\xff" * 11, None),
    ):  # fmt: skip
        block = whole[:124] + field + whole[136:]
        total = sum(block[:148]) + sum(block[156:]) + 256
        block[148:156] = b"%06o\x00 " % total
        taken = TarReader({"state.bin": BIG})
        if wanted is None:
            with pytest.raises(ArchiveInvalid):
                list(taken.feed(bytes(block)))
        else:
            assert list(taken.feed(bytes(block) + b"x" * wanted + bytes(512 - wanted))) == [
                ("state.bin", b"x" * wanted)
            ]


def test_a_state_beyond_eight_gigabytes_has_a_header():
    taken = TarReader({"state.bin": 1 << 50})
    assert list(taken.feed(tar.build_header("state.bin", 1 << 40, 0) + b"a")) == [("state.bin", b"a")]


@pytest.mark.integration
def test_a_gzip_bomb_is_bounded():
    bomb = gzip.compress(bytes(200 << 20), 9)
    assert len(bomb) < 1 << 20
    began = time.process_time()
    with pytest.raises(ArchiveInvalid, match="after the end"):
        read(bomb)
    assert time.process_time() - began < 1
    largest = 0

    class Watching(TarReader):
        def feed(self, data):
            nonlocal largest
            largest = max(largest, len(data))
            return super().feed(data)

    found = files()
    flat = {**found, "state.bin": bytes(50 << 20)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reader, "TarReader", Watching)
        with pytest.raises(ArchiveInvalid, match="does not match"):
            read(packed(*flat.items()), step=1 << 20)
    assert largest <= 256 << 10


def test_what_follows_the_end_is_refused():
    plain = gzip.decompress(WHOLE)
    assert read(gzip.compress(plain + bytes(9000)))[0].index == 77
    for more in (b"x", bytes(5000) + b"x", bytes(2 << 20)):
        with pytest.raises(ArchiveInvalid, match="after the end"):
            read(gzip.compress(plain + more))
    for more in (b"x", WHOLE, b"\x00"):
        for step in (100, 1 << 30):
            with pytest.raises(ArchiveInvalid, match="after the end"):
                read(WHOLE + more, step)


@pytest.mark.integration
@given(st.binary(max_size=2000))
@settings(max_examples=100)
def test_garbage_is_refused(data):
    with pytest.raises(ArchiveInvalid):
        read(data)
    with pytest.raises(ArchiveInvalid):
        read(gzip.compress(data))


def test_which_records_belong_into_an_archive():
    assert layout.is_archived(b"core/keyring")
    assert layout.is_archived(b"\x00generation/keys")
    assert not layout.is_archived(b"\x00applied")
    assert not layout.is_archived(b"\x00members")
    assert not layout.is_archived(b"\x00anything")
