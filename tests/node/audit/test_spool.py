"""The spool retains accepted records through crashes, full disks and corruption."""

import errno
import fcntl
import json
import os

import pytest

from strongroom_node.audit import chain, spool
from strongroom_node.audit.spool import Spool, SpoolPosition

A, B = "a" * 36, "b" * 36


@pytest.fixture
def directory(tmp_path):
    return tmp_path / "audit"


def open_spool(directory, **settings):
    writer = Spool(directory, **settings)
    writer.open()
    return writer


def encode_record(number):
    return json.dumps({"time": "now", "number": number}).encode()


def read_numbers(writer, device=A, position=SpoolPosition()):
    """Return the record numbers for a device from a position on, and assert that their chain is intact."""
    result, last = [], None
    while position < writer.end:
        block, position = writer.read(device, position)
        for line in block.splitlines():
            record = chain.parse_chain_fields(line)
            assert chain.is_hash_valid(line, record)
            assert last is None or record.previous == last
            last = record.link.hash
            result.append(json.loads(line)["number"])
    return result


def test_each_device_reads_its_own_records_in_order(directory):
    writer = open_spool(directory, segment_bytes=2000)
    for number in range(20):
        writer.append([(A, encode_record(number)), (B, encode_record(-number))])
    assert read_numbers(writer) == list(range(20))
    assert read_numbers(writer, B) == [-number for number in range(20)]
    assert len(list(directory.glob("*.log"))) > 2
    assert {path.stat().st_mode & 0o777 for path in directory.iterdir()} == {0o600}


def test_hash_chains_continue_after_a_restart(directory):
    writer = open_spool(directory, segment_bytes=1500)
    for number in range(7):
        writer.append([(A, encode_record(number)), (B, encode_record(number))])
    writer.close()
    reopened = open_spool(directory, segment_bytes=1500)
    assert (reopened.heads, reopened.end) == (writer.heads, writer.end)
    reopened.append([(A, encode_record(7))])
    assert read_numbers(reopened) == list(range(8))


def test_each_write_is_synced(directory):
    """This holds for a new segment, and for one that an earlier process created."""
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    writer.close()
    reopened = open_spool(directory)
    assert fcntl.fcntl(reopened._file, fcntl.F_GETFL) & os.O_DSYNC
    reopened._start_segment()
    assert fcntl.fcntl(reopened._file, fcntl.F_GETFL) & os.O_DSYNC


@pytest.mark.parametrize("tail", [b"x", A.encode() + b' {"time":', b"\x00" * 5000, b"half\n\x00\x00", b"\n"])
def test_torn_tail_is_truncated(directory, tail):
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    writer.close()
    with next(directory.glob("*.log")).open("r+b") as file:
        file.seek(writer.end.offset)
        file.write(tail)
    reopened = open_spool(directory)
    assert reopened.end == writer.end
    reopened.append([(A, encode_record(1))])
    assert read_numbers(reopened) == [0, 1]


def test_small_writes_do_not_grow_the_file(directory):
    writer = open_spool(directory)
    sizes = set()
    for number in range(20):
        writer.append([(A, encode_record(number))])
        sizes.add(next(directory.glob("*.log")).stat().st_size)
    assert sizes == {writer.size}
    assert read_numbers(writer) == list(range(20))


def test_complete_segment_has_no_padding(directory):
    writer = open_spool(directory, segment_bytes=1000)
    for number in range(20):
        writer.append([(A, encode_record(number))])
    assert {path.read_bytes()[-3:] for path in sorted(directory.glob("*.log"))[:-1]} == {b"}}\n"}


def zero_bytes(directory, offset, count):
    with next(directory.glob("*.log")).open("r+b") as file:
        file.seek(offset)
        file.write(bytes(count))


def test_write_whose_first_sector_was_not_persisted_is_truncated(directory):
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    acknowledged_end = writer.end
    writer.append([(A, encode_record(number)) for number in range(1, 9)])
    writer.close()
    zero_bytes(directory, acknowledged_end.offset, 512)
    reopened = open_spool(directory)
    assert reopened.end == acknowledged_end
    reopened.append([(A, encode_record(9))])
    assert read_numbers(reopened) == [0, 9]


def test_zeroed_bytes_in_the_middle_of_a_segment_do_not_truncate_later_records(directory):
    writer = open_spool(directory)
    writer.append([(A, encode_record(number)) for number in range(8)])
    writer.close()
    zero_bytes(directory, 100, 512)
    assert open_spool(directory).end == writer.end


def test_partially_created_segment_is_discarded(directory):
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    writer.close()
    (directory / f"{writer.end.segment + 1:016d}.log").write_bytes(b'{"half')
    reopened = open_spool(directory)
    assert reopened.heads == writer.heads
    assert read_numbers(reopened) == [0]


def test_segment_header_with_invalid_utf8_loses_no_record(directory):
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    writer.close()
    path = next(directory.glob("*.log"))
    path.write_bytes(b'{"\xff":{}}\n' + path.read_bytes().partition(b"\n")[2])
    assert read_numbers(open_spool(directory)) == [0]


def test_corruption_affects_only_its_record_and_is_detected(directory):
    writer = open_spool(directory)
    for number in range(3):
        writer.append([(A, encode_record(number))])
    writer.close()
    path = next(directory.glob("*.log"))
    path.write_bytes(path.read_bytes().replace(b'"number": 1,', b'"number": 7,').replace(b"{", b"[", 1))
    reopened = open_spool(directory)
    reopened.append([(A, encode_record(3))])
    block, _ = reopened.read(A, SpoolPosition())
    report = chain.verify_lines(block.splitlines(keepends=True), lambda _: {4: reopened.heads[A].link.hash})
    assert [fault.description for fault in report.faults] == ["record 2 was changed"]


@pytest.mark.parametrize("lost", ["write", "sync"])
def test_append_on_a_full_disk_fails_without_corrupting_the_spool(directory, monkeypatch, lost):
    writer = open_spool(directory)
    writer.append([(A, encode_record(0))])
    before = writer.end, writer.heads

    def raise_no_space(*_):
        raise OSError(errno.ENOSPC, "full")

    write = os.pwrite
    failing = {
        "write": lambda file, data, offset: (
            write(file, data[:9], offset) if offset == writer.end.offset else raise_no_space()
        ),
        "sync": lambda file, data, offset: write(file, data, offset) and raise_no_space(),
    }
    with monkeypatch.context() as patched:
        patched.setattr(os, "pwrite", failing[lost])
        with pytest.raises(OSError, match="full"):
            writer.append([(A, encode_record(1)), (A, encode_record(2))])
    assert (writer.end, writer.heads) == before
    assert writer.size == next(directory.glob("*.log")).stat().st_size
    writer.append([(A, encode_record(3))])
    assert read_numbers(writer) == [0, 3]
    writer.close()
    assert read_numbers(open_spool(directory)) == [0, 3]


def test_delivered_records_are_deleted_by_segment(directory):
    writer = open_spool(directory, segment_bytes=1000)
    for number in range(30):
        writer.append([(A, encode_record(number))])
    position = SpoolPosition()
    while position.segment < 3:
        _, position = writer.read(A, position)
    writer.delete_before(position)
    assert min(int(path.stem) for path in directory.glob("*.log")) == 3
    assert read_numbers(writer, position=position)[-1] == 29
    writer.delete_before(SpoolPosition(99))
    assert len(list(directory.glob("*.log"))) == 1
    assert writer.size == sum(path.stat().st_size for path in directory.glob("*.log"))


def test_spool_is_full_while_records_are_undelivered_or_the_disk_is_low(directory, monkeypatch):
    writer = open_spool(directory, segment_bytes=1000, bytes_max=3000)
    for number in range(12):
        writer.append([(A, encode_record(number))])
    assert writer.is_full
    writer.delete_before(writer.end)
    assert not writer.is_full
    monkeypatch.setattr(spool, "_FREE_SPACE_CHECK_THRESHOLD_BYTES", 10)
    monkeypatch.setattr(spool, "free_bytes", lambda _: spool.FREE_BYTES_MIN - 1)
    writer.update_is_full()
    assert writer.is_full


def test_hash_chain_of_a_removed_audit_device_is_dropped(directory):
    writer = open_spool(directory, segment_bytes=10)
    writer.append([(A, encode_record(0)), (B, encode_record(0))])
    writer.drop_chain(A)
    writer.append([(B, encode_record(1))])
    assert set(writer.heads) == {B}
