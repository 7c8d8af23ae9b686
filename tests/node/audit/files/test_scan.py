"""A search reads rotated and compressed files, and reports each period that they do not cover."""

import bz2
import gzip
import lzma

import pytest
from support.samples.audit_logs import RECORDS, START, build_records

from strongroom_node.audit import search
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.files import backwards, compression, scan
from strongroom_node.audit.files.coverage import format_time
from strongroom_node.audit.files.file_set import LogFileSet
from strongroom_node.audit.table import AuditDevice

ALL_IDS = list(range(19, -1, -1))
COMPRESSORS = {
    ".gz": lambda data: gzip.compress(data[:100]) + gzip.compress(data[100:]),
    ".bz2": lambda data: bz2.compress(data, 1),
    ".xz": lambda data: lzma.compress(data, preset=0),
}
NUMBERED = "audit.log.10.gz audit.log.2.gz audit.log.1 audit.log"
LAYOUTS = [
    NUMBERED,
    "audit.log.1 audit.log.2 audit.log.3 audit.log",
    "audit.log.3.xz audit.log.2.bz2 audit.log.1.gz audit.log.0",
    "audit.log-20231112.gz audit.log-2023111300.gz audit.log-20231114-1700000000 audit.log",
    "audit.2.log.gz audit.1.log audit-2023-11-14.log audit.log",
    "audit.log.000001-20990101T000000Z.gz audit.log.000002-20230101T000000Z audit.log.1 audit.log",
]


@pytest.fixture(autouse=True)
def _small_windows(monkeypatch):
    monkeypatch.setattr(backwards, "WINDOW_BYTES", 1000)
    monkeypatch.setattr(scan, "SCAN_SECONDS_MAX", 600)
    backwards._get_index.cache_clear()
    yield
    backwards._get_index.cache_clear()


def write_files(directory, layout=NUMBERED, records=RECORDS):
    paths = [directory / name for name in layout.split()]
    for index, path in enumerate(paths):
        path.write_bytes(COMPRESSORS.get(path.suffix, bytes)(b"".join(records[5 * index : 5 * index + 5])))
    return paths


def find(directory, start_time=0.0, end_time=0.0, limit=100, between_pages=lambda: None, device_files=()):
    """Return the request IDs and the uncovered periods of all pages."""
    device = AuditDevice(uuid="u", path="file/", type="file", options={"file_path": str(directory / "audit.log")})
    ids, periods, position = [], [], None
    while True:
        query = search.SearchQuery("file/", ("kv/a",), start_time, end_time, limit, position)
        page = search.search_device(device, AllowedDirectories((directory,)), query, device_files)
        assert not page.error
        ids += [int(access.request_id) for access in page.accesses]
        periods += page.uncovered
        if not (position := page.position):
            return ids, periods
        between_pages()


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize(("limit", "seconds"), [(1, 600), (100, 600), (100, 0)])
def test_each_record_of_rotated_files_is_found_once_and_in_order(tmp_path, monkeypatch, layout, limit, seconds):
    monkeypatch.setattr(scan, "SCAN_SECONDS_MAX", seconds)
    write_files(tmp_path, layout)
    assert find(tmp_path, limit=limit) == (ALL_IDS, [])


@pytest.mark.parametrize("limit", [1, 100])
@pytest.mark.parametrize(("removed", "start", "end"), [(0, None, 5), (1, 4, 10), (2, 9, 15)])
def test_removed_file_is_reported_if_it_overlaps_the_period(tmp_path, limit, removed, start, end):
    write_files(tmp_path)[removed].unlink()
    ids, [period] = find(tmp_path, limit=limit)
    assert len(ids) == 15
    assert (period.start, period.end) == (start and format_time(START + 60 * start), format_time(START + 60 * end))
    assert find(tmp_path, START + 60 * end + 1)[1] == []


@pytest.mark.parametrize("limit", [1, 100])
@pytest.mark.parametrize("block_bytes", [500, 4096])
@pytest.mark.parametrize("count", range(5, 10))
def test_period_in_which_the_device_was_disabled_is_reported(tmp_path, monkeypatch, limit, block_bytes, count):
    monkeypatch.setattr(scan, "BLOCK_BYTES", block_bytes)
    write_files(tmp_path, records=RECORDS[:count] + build_records(range(60, 80), "cd" * 8))
    ids, [period] = find(tmp_path, limit=limit)
    assert ids[::-1] == [*range(count), *range(20 - count)]
    assert (period.start, period.end) == (format_time(START + 60 * (count - 1)), format_time(START + 3600))
    assert find(tmp_path, START + 3601)[1] == []


def test_chain_that_starts_beside_a_running_one_is_no_interruption(tmp_path):
    write_files(tmp_path, "audit.log", [RECORDS[0], *build_records([0.5], "cd" * 8), RECORDS[1]])
    assert find(tmp_path)[1] == []


def test_period_before_the_first_record_is_reported(tmp_path):
    (tmp_path / "audit.log").touch()
    assert [period.reason for period in find(tmp_path, START)[1]] == ["it has no records"]
    write_files(tmp_path)
    [period] = find(tmp_path, START - 1)[1]
    assert (period.start, period.end) == (format_time(START - 1), format_time(START))


@pytest.mark.parametrize(
    ("damage", "count", "reason"),
    [
        (lambda path: path.write_bytes(path.read_bytes()[:-30]), 19, "truncated"),
        (lambda path: path.write_bytes(path.read_bytes()[:5]), 15, "truncated"),
        (lambda path: path.write_bytes(b"\x1f\x8b" + bytes(50)), 15, "corrupt"),
        (lambda path: path.write_bytes(b"\x28\xb5\x2f\xfd"), 15, "zstd"),
        (lambda path: path.write_bytes(gzip.compress(RECORDS[5] + bytes(8000))), 15, "too long"),
        (lambda path: path.write_bytes(gzip.compress(RECORDS[5] + b"\n" * 20_000)), 16, "too large"),
        (lambda path: path.symlink_to(path.rename(path.with_name("elsewhere"))), 15, "symbolic"),
    ],
)
def test_unreadable_file_is_reported_and_the_other_records_are_found(tmp_path, monkeypatch, damage, count, reason):
    monkeypatch.setattr(backwards, "LINE_BYTES_MAX", 5000)
    monkeypatch.setattr(backwards, "CONTENT_BYTES_MAX", 10_000)
    damage(write_files(tmp_path)[1])
    ids, [period] = find(tmp_path)
    assert (len(ids), reason in period.reason) == (count, True)


def test_copies_and_files_of_other_logs_are_not_searched(tmp_path):
    paths = write_files(tmp_path)
    (tmp_path / "audit.log.1.gz").write_bytes(gzip.compress(paths[2].read_bytes())[:-30])
    (tmp_path / "audit.log.0").write_bytes(RECORDS[15])
    write_files(tmp_path, "audit.log.7 audit-2.log audit.log2 audit.log.7.1", build_records(range(20), "cd" * 8))
    assert find(tmp_path, device_files=[str(tmp_path / "audit.log.7")]) == (ALL_IDS, [])


@pytest.mark.parametrize("moment", ["between pages", "inspect_file", "open_file", "_read_range"])
@pytest.mark.parametrize("is_truncated", [False, True])
def test_rotation_during_a_search_loses_and_repeats_no_record(tmp_path, monkeypatch, moment, is_truncated):
    *_, previous, current = write_files(tmp_path, "audit.log.4 audit.log.3 audit.log.1 audit.log")

    def rotate_once():
        if previous.exists():
            previous.rename(tmp_path / "audit.log.2")
            (tmp_path / "audit.log.1.gz").write_bytes(gzip.compress(current.read_bytes()))
            if not is_truncated:
                current.unlink()
            current.write_bytes(b"")

    for owner in (LogFileSet, backwards.BackwardReader):
        if method := getattr(owner, moment, None):
            monkeypatch.setattr(owner, moment, lambda *arguments, method=method: rotate_once() or method(*arguments))
    assert find(tmp_path, limit=2, between_pages=rotate_once) == (ALL_IDS, [])


def test_search_continues_past_a_file_from_a_clock_that_was_behind(tmp_path):
    write_files(tmp_path, records=build_records([*range(10), *range(-900, -895), *range(15, 20)]))
    assert find(tmp_path, START + 1)[0] == [*range(19, 14, -1), *range(9, 0, -1)]


def test_pages_do_not_decompress_a_gzip_file_from_its_start_again(tmp_path, monkeypatch):
    content = b"".join(build_records(range(1000)))
    (tmp_path / "audit.log.1.gz").write_bytes(gzip.compress(content))
    chunks = []
    read = compression.Decompressor.read
    monkeypatch.setattr(compression.Decompressor, "read", lambda *call: chunks.append(read(*call)) or chunks[-1])
    assert len(find(tmp_path)[0]) == 1000
    assert sum(map(len, chunks)) < 3 * len(content)


@pytest.mark.parametrize(("port", "policy", "count"), [(0, b"root", 0), (4711, b"root", 1), (0, b"app", 1)])
def test_chain_of_an_older_self_initialization_is_followed_by_no_interruption(tmp_path, port, policy, count):
    request = b'"auth/token/revoke-self","remote_address":"127.0.0.1","remote_port":%d,"namespace":{}' % port
    last = RECORDS[0].replace(b'"kv/a"', request).replace(b'"policies":["app"]', b'"token_policies":["%b"]' % policy)
    write_files(tmp_path, "audit.log", [last, *build_records([1], "cd" * 8)])
    assert len(find(tmp_path)[1]) == count
