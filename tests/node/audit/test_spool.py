"""The spool keeps what it took, through crashes, full disks and damage."""

import errno
import fcntl
import json
import os

import pytest

from strongroom_node.audit import chain, spool
from strongroom_node.audit.spool import Spool, SpoolPosition

A, B = "a" * 36, "b" * 36


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "audit"


def opened(folder, **settings):
    made = Spool(folder, **settings)
    made.open()
    return made


def body(number):
    return json.dumps({"time": "now", "number": number}).encode()


def numbers(some, device=A, position=SpoolPosition()):
    """What a device is to get from a position on; its chain is whole."""
    found, last = [], None
    while position < some.end:
        lines, position = some.read(device, position)
        for line in lines:
            record = chain.parse_chain_fields(line)
            assert chain.is_hash_valid(line, record)
            assert last is None or record.previous == last
            last = record.link.hash
            found.append(json.loads(line)["number"])
    return found


def test_devices_get_their_own_in_order(folder):
    some = opened(folder, segment_bytes=2000)
    for number in range(20):
        some.append([(A, body(number)), (B, body(-number))])
    assert numbers(some) == list(range(20))
    assert numbers(some, B) == [-number for number in range(20)]
    assert len(list(folder.glob("*.log"))) > 2
    assert {path.stat().st_mode & 0o777 for path in folder.iterdir()} == {0o600}


def test_chains_go_on_after_a_restart(folder):
    some = opened(folder, segment_bytes=1500)
    for number in range(7):
        some.append([(A, body(number)), (B, body(number))])
    some.close()
    again = opened(folder, segment_bytes=1500)
    assert (again.heads, again.end) == (some.heads, some.end)
    again.append([(A, body(7))])
    assert numbers(again) == list(range(8))


def test_each_write_is_synced(folder):
    """In a new segment, and in one that an earlier life began."""
    some = opened(folder)
    some.append([(A, body(0))])
    some.close()
    again = opened(folder)
    assert fcntl.fcntl(again._file, fcntl.F_GETFL) & os.O_DSYNC
    again._start_segment()
    assert fcntl.fcntl(again._file, fcntl.F_GETFL) & os.O_DSYNC


@pytest.mark.parametrize("tail", [b"x", A.encode() + b' {"time":', b"\x00" * 5000, b"half\n\x00\x00", b"\n"])
def test_a_torn_end_is_cut_off(folder, tail):
    some = opened(folder)
    some.append([(A, body(0))])
    some.close()
    with next(folder.glob("*.log")).open("ab") as file:
        file.write(tail)
    again = opened(folder)
    assert again.end == some.end
    again.append([(A, body(1))])
    assert numbers(again) == [0, 1]


def test_a_segment_that_was_just_being_made(folder):
    some = opened(folder)
    some.append([(A, body(0))])
    some.close()
    (folder / f"{some.end.segment + 1:016d}.log").write_bytes(b'{"half')
    again = opened(folder)
    assert again.heads == some.heads
    assert numbers(again) == [0]


def test_damage_costs_what_is_damaged_and_shows(folder):
    some = opened(folder)
    for number in range(3):
        some.append([(A, body(number))])
    some.close()
    path = next(folder.glob("*.log"))
    path.write_bytes(path.read_bytes().replace(b'"number": 1,', b'"number": 7,').replace(b"{", b"[", 1))
    again = opened(folder)
    again.append([(A, body(3))])
    lines, _ = again.read(A, SpoolPosition())
    report = chain.verify_lines([line + b"\n" for line in lines], lambda _: {4: again.heads[A].link.hash})
    assert [fault.what for fault in report.faults] == ["record 2 was changed"]


@pytest.mark.parametrize("lost", ["write", "sync"])
def test_a_full_disk_takes_nothing_and_spoils_nothing(folder, monkeypatch, lost):
    some = opened(folder)
    some.append([(A, body(0))])
    before = some.end, some.heads

    def full(*_):
        raise OSError(errno.ENOSPC, "full")

    write = os.write
    failing = {
        "write": lambda file, data: write(file, data[:9]) if len(data) > 100 else full(),
        "sync": lambda file, data: write(file, data) and full(),
    }
    with monkeypatch.context() as patched:
        patched.setattr(os, "write", failing[lost])
        with pytest.raises(OSError, match="full"):
            some.append([(A, body(1)), (A, body(2))])
    assert (some.end, some.heads) == before
    some.append([(A, body(3))])
    assert numbers(some) == [0, 3]
    some.close()
    assert numbers(opened(folder)) == [0, 3]


def test_what_everybody_has_goes_by_segments(folder):
    some = opened(folder, segment_bytes=1000)
    for number in range(30):
        some.append([(A, body(number))])
    position = SpoolPosition()
    while position.segment < 3:
        _, position = some.read(A, position)
    some.delete_before(position)
    assert min(int(path.stem) for path in folder.glob("*.log")) == 3
    assert numbers(some, position=position)[-1] == 29
    some.delete_before(SpoolPosition(99))
    assert len(list(folder.glob("*.log"))) == 1
    assert some.size == sum(path.stat().st_size for path in folder.glob("*.log"))


def test_devices_that_take_nothing_fill_it(folder, monkeypatch):
    some = opened(folder, segment_bytes=1000, bytes_max=3000)
    for number in range(12):
        some.append([(A, body(number))])
    assert some.is_full
    some.delete_before(some.end)
    assert not some.is_full
    monkeypatch.setattr(spool, "_PILED_BYTES", 10)
    monkeypatch.setattr(spool, "free_bytes", lambda _: spool.FREE_BYTES_MIN - 1)
    some.update_is_full()
    assert some.is_full


def test_the_chain_of_a_device_that_is_gone_is_forgotten(folder):
    some = opened(folder, segment_bytes=10)
    some.append([(A, body(0)), (B, body(0))])
    some.drop_chain(A)
    some.append([(B, body(1))])
    assert set(some.heads) == {B}
