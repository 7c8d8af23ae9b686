"""A mapping is let go when it is large, and reads the same afterwards."""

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


def file_pages() -> int:
    return int(Path("/proc/self/statm").read_text().split()[2])


def test_lets_go_and_reads_the_same(tmp_path: Path) -> None:
    backend = LMDBBackend(tmp_path)
    backend.apply([(b"%05d" % n, bytes([n % 256]) * 3000) for n in range(4000)])
    records = [backend.get(b"%05d" % n) for n in range(4000)]
    before = file_pages()
    assert ResidentLimit(tmp_path / DATA_FILE, 1 << 40).enforce() == CHECK_INTERVAL_SECONDS
    assert file_pages() == before
    limit, left = ResidentLimit(tmp_path / DATA_FILE, 0), [before]
    for _ in range(64):
        assert limit.enforce() == RELEASE_INTERVAL_SECONDS
        left.append(file_pages())
    assert before - left[-1] > 2000
    assert max(more - fewer for more, fewer in pairwise(left)) < (before - left[-1]) / 8  # no part takes long
    assert [backend.get(b"%05d" % n) for n in range(4000)] == records
    backend.file.rename(tmp_path / "moved")
    assert limit.enforce() == CHECK_INTERVAL_SECONDS
    (tmp_path / "moved").rename(backend.file)
    backend.apply([(b"later", b"v")])
    backend.trim()
    assert backend.get(b"later") == b"v"
    backend.close()


def test_forgets_a_mapping_that_has_moved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What stands in its place by then would lose what it holds."""
    backend = LMDBBackend(tmp_path, map_bytes_min=1 << 20)
    monkeypatch.setattr(backend, "_resident", ResidentLimit(backend.file, 0))
    places = []
    for size in (1, 2000, 1):
        backend.apply([(b"%05d" % n, bytes(1000)) for n in range(size)])
        assert backend.trim() == RELEASE_INTERVAL_SECONDS
        places.append((backend._resident._mapping, find_mapping(backend.file)))
    assert all(known == found for known, found in places)
    assert places[0] != places[1]
    backend.close()
    assert backend.trim() == CHECK_INTERVAL_SECONDS


def test_finds_only_its_own_mapping(tmp_path: Path) -> None:
    (tmp_path / "unmapped").write_bytes(b"x")
    assert find_mapping(tmp_path / "unmapped") is None
    assert find_mapping(tmp_path / "absent") is None
    assert ResidentLimit(tmp_path / "unmapped", 0).enforce() == CHECK_INTERVAL_SECONDS


def test_harmless_without_proc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resident, "_STATM", tmp_path / "absent")
    monkeypatch.setattr(resident, "_MAPS", tmp_path / "absent")
    assert ResidentLimit(tmp_path, 0).enforce() == CHECK_INTERVAL_SECONDS
    assert find_mapping(tmp_path) is None
