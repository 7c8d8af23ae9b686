"""A stopped node's `vault.db` as a source, and files that are torn or hostile."""

import fcntl
import json
import struct

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.takeover.storage import encode_protobuf, list_reasons

from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.formats.bolt import BoltFile, compute_checksum

PAGE = 4096
ROOT, BRANCH, FIRST_LEAF = (number * PAGE for number in (2, 3, 4))
RECORDS = {b"a": b"1", b"b": b"2", b"c": b"3"}


def encode_leaf(number, records, flags=0):
    table = data = b""
    for key, value in records:
        table += struct.pack("<IIII", flags, 16 * len(records) - len(table) + len(data), len(key), len(value))
        data += key + value
    return struct.pack("<QHHI", number, 2, len(records), 0) + table + data


def build_file(name, records, config=()):
    """Build a file with an inline bucket `config`, and a bucket that has one leaf for each record."""
    leaves = [encode_leaf(4 + number, [record]) for number, record in enumerate(sorted(records.items()))]
    branch = struct.pack("<QHHI", 3, 1, len(leaves), 0)
    branch += b"".join(struct.pack("<IIQ", 0, 0, 4 + number) for number in range(len(leaves)))
    buckets = [(b"config", bytes(16) + encode_leaf(0, config)), (name, struct.pack("<QQ", 3, 0))]
    metas = []
    for transaction, root_page in enumerate((99, 2)):
        meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, root_page, 0, 0, 4 + len(leaves), transaction)
        metas.append(bytes(16) + meta + struct.pack("<Q", compute_checksum(meta)))
    return b"".join(page.ljust(PAGE, b"\0") for page in (*metas, encode_leaf(2, buckets, 1), branch, *leaves))


def read_file(directory, content, value_bytes_max=100):
    (directory / "bolt.db").write_bytes(content)
    with (directory / "bolt.db").open("rb") as file:
        return dict(BoltFile(file, value_bytes_max).iter_bucket(b"data"))


def patch(offset, replacement):
    content = build_file(b"data", RECORDS)
    return content[:offset] + replacement + content[offset + len(replacement) :]


def test_records_of_the_latest_transaction_are_read_up_to_a_size_limit(tmp_path):
    assert read_file(tmp_path, build_file(b"data", RECORDS)) == RECORDS
    with pytest.raises(FormatInvalid, match="a record has more than"):
        read_file(tmp_path, build_file(b"data", RECORDS), 0)


CORRUPT_FILES = {
    "is not a bbolt": b"x" * PAGE,
    "is truncated": build_file(b"data", RECORDS)[:-1],
    "has no bucket": build_file(b"other", RECORDS),
    "meta page is torn": patch(PAGE + 64, b"\7"),
    "page 3 is invalid, or is used twice": patch(BRANCH + 24, b"\3"),
    "page 5 is invalid, or is used twice": patch(FIRST_LEAF + 12, b"\1"),
    "page 4 is invalid": patch(FIRST_LEAF, bytes(PAGE)),
    "outside the file": patch(BRANCH + 24, b"\xff" * 8),
    "out of order": patch(FIRST_LEAF + 32, b"z"),
    "invalid header": patch(FIRST_LEAF + 10, b"\xff\xff"),
    f"{FIRST_LEAF} has an invalid element": patch(FIRST_LEAF + 28, b"\xff" * 4),
    f"{ROOT} has an invalid element": patch(ROOT + 36, b"\x10"),
}


@pytest.mark.parametrize("message", CORRUPT_FILES)
def test_corrupt_file_is_rejected_with_its_cause(tmp_path, message):
    with pytest.raises(FormatInvalid, match=message):
        read_file(tmp_path, CORRUPT_FILES[message])


@given(page=st.integers(0, 6), offset=st.integers(0, 110), replacement=st.binary(min_size=1, max_size=8))
def test_any_corruption_is_read_or_rejected_as_invalid(tmp_path_factory, page, offset, replacement):
    try:
        records = read_file(tmp_path_factory.getbasetemp(), patch(page * PAGE + offset, replacement))
    except FormatInvalid:
        return
    assert list(records) == sorted(records)


def write_directory(storage, directory, logged_keys):
    config = [(b"latest_config", encode_protobuf({2: ["", ""]})), (b"latest_indexes", encode_protobuf({1: 1, 2: 7}))]
    records = {key.encode(): value for key, value in storage.records.items()}
    (directory / "raft").mkdir(parents=True)
    (directory / "vault.db").write_bytes(build_file(b"data", records, config))
    entries = {
        index.to_bytes(8): msgspec.msgpack.encode({"Type": 0, "Data": encode_protobuf({1: {3: key, 4: b"\xff"}})})
        for index, key in logged_keys.items()
    }
    (directory / "raft/raft.db").write_bytes(build_file(b"logs", entries))
    return f'storage "raft" {{ path = "{directory}" }}'


@pytest.mark.integration
@pytest.mark.parametrize(("key", "omitted"), [("core/lock", []), ("logical/a", ["sys/storage/raft"])])
def test_write_that_the_node_has_not_applied_needs_consent(command, storage, tmp_path, key, omitted):
    old = write_directory(storage, tmp_path / "vault", {7: "logical/applied", 8: key})
    report = json.loads(command("-format=json", old=old)[1])
    assert (report["source"]["raft_index"], report["items"]["secrets"], list(list_reasons(report))) == (7, 1, omitted)
    assert "last active" in list_reasons(report, "changed")["sys/storage/raft"]


@pytest.mark.integration
def test_file_that_is_locked_or_corrupt_is_named(command, storage, tmp_path):
    old = write_directory(storage, tmp_path / "vault", {7: "a"})
    with (tmp_path / "vault/vault.db").open("r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert "vault.db is in use: stop the old server" in command(old=old)[2]
        file.truncate(3 * PAGE)
    assert "vault.db is corrupt: it is truncated" in command(old=old)[2]
