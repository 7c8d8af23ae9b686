"""`ResidentLimit` releases the resident pages of a large memory map without changing its content."""

from itertools import pairwise
from pathlib import Path

import pytest

from strongroom_storage.backends import resident
from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.resident import (
    CHECK_INTERVAL_SECONDS,
    RELEASE_INTERVAL_SECONDS,
    ResidentLimit,
    find_mapping,
)


def count_resident_file_pages() -> int:
    return int(Path("/proc/self/statm").read_text().split()[2])


def test_resident_pages_are_released_incrementally_and_records_are_unchanged(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"%05d" % n, bytes([n % 256]) * 3000) for n in range(4000)])
    records = [backend.get(b"%05d" % n) for n in range(4000)]
    before = count_resident_file_pages()
    assert ResidentLimit(tmp_path / DATA_FILE, 1 << 40).enforce() == CHECK_INTERVAL_SECONDS
    assert count_resident_file_pages() == before
    limit, page_counts = ResidentLimit(tmp_path / DATA_FILE, 0), [before]
    for _ in range(64):
        assert limit.enforce() == RELEASE_INTERVAL_SECONDS
        page_counts.append(count_resident_file_pages())
    assert before - page_counts[-1] > 2000
    # each step is short
    assert max(more - fewer for more, fewer in pairwise(page_counts)) < (before - page_counts[-1]) / 8
    assert [backend.get(b"%05d" % n) for n in range(4000)] == records
    backend.file.rename(tmp_path / "moved")
    assert limit.enforce() == CHECK_INTERVAL_SECONDS
    (tmp_path / "moved").rename(backend.file)
    backend.apply([(b"later", b"v")])
    backend.trim()
    assert backend.get(b"later") == b"v"
    backend.close()


def test_cached_mapping_is_refreshed_after_a_remap(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Releasing the old address range would discard the content of whatever is mapped there now."""
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    monkeypatch.setattr(backend, "_resident_limit", ResidentLimit(backend.file, 0))
    mappings = []
    for size in (1, 2000, 1):
        backend.apply([(b"%05d" % n, bytes(1000)) for n in range(size)])
        assert backend.trim() == RELEASE_INTERVAL_SECONDS
        mappings.append((backend._resident_limit._mapping, find_mapping(backend.file)))
    assert all(cached == actual for cached, actual in mappings)
    assert mappings[0] != mappings[1]
    backend.close()
    assert backend.trim() == CHECK_INTERVAL_SECONDS


def test_find_mapping_returns_none_for_an_unmapped_file(tmp_path: Path) -> None:
    (tmp_path / "unmapped").write_bytes(b"x")
    assert find_mapping(tmp_path / "unmapped") is None
    assert find_mapping(tmp_path / "absent") is None
    assert ResidentLimit(tmp_path / "unmapped", 0).enforce() == CHECK_INTERVAL_SECONDS


def test_resident_memory_limit_is_a_noop_without_procfs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resident, "_STATM", tmp_path / "absent")
    monkeypatch.setattr(resident, "_MAPS", tmp_path / "absent")
    assert ResidentLimit(tmp_path, 0).enforce() == CHECK_INTERVAL_SECONDS
    assert find_mapping(tmp_path) is None
