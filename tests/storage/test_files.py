"""Atomic replacement of small files, and detection of a full disk."""

import errno
import os
from pathlib import Path

import pytest
from support.harness.faults.full_disk import FullDisk

from strongroom_storage.errors import StoreFull
from strongroom_storage.files import free_bytes, has_space_for, is_disk_full_error, replace_file


def test_replace_file_is_atomic_and_sets_mode_0600(tmp_path: Path) -> None:
    path = tmp_path / "state"
    replace_file(path, b"old, and longer")
    (tmp_path / "state.new").write_bytes(b"left by a crash")
    replace_file(path, b"new")
    assert path.read_bytes() == b"new"
    assert path.stat().st_mode & 0o777 == 0o600
    assert [entry.name for entry in tmp_path.iterdir()] == ["state"]


def test_partial_write_to_a_full_disk_preserves_the_old_content(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "state"
    replace_file(path, b"old")
    disk = FullDisk(monkeypatch)
    real_pwrite = os.pwrite
    monkeypatch.setattr(os, "pwrite", lambda handle, data, offset: real_pwrite(handle, data[:2], offset))
    replace_file(path, b"written in pieces")
    assert path.read_bytes() == b"written in pieces"
    disk.folders, disk.tears = [tmp_path], 3
    monkeypatch.setattr(os, "pwrite", disk._pwrite_torn)
    monkeypatch.setattr(os, "open", disk._open)
    with pytest.raises(OSError, match="No space") as raised:
        replace_file(path, b"another")
    assert is_disk_full_error(raised.value)
    assert path.read_bytes() == b"written in pieces"


def test_disk_full_errors_are_distinguished_from_other_errors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for code, expected in ((errno.ENOSPC, True), (errno.EDQUOT, True), (errno.EIO, False), (errno.EROFS, False)):
        assert is_disk_full_error(OSError(code, "")) is expected
    assert is_disk_full_error(StoreFull())
    assert not is_disk_full_error(None)
    assert not is_disk_full_error(ValueError())
    assert has_space_for(tmp_path, 1 << 20)
    assert not has_space_for(tmp_path, 2 * free_bytes(tmp_path))
    disk = FullDisk(monkeypatch)
    disk.folders = [tmp_path]
    assert not has_space_for(tmp_path, 1 << 20)
    assert not list(tmp_path.iterdir())
