"""Atomic replacement of files."""

import errno
import os
from pathlib import Path

import pytest

from strongroom_client.common.files import write_atomically


def test_write_to_a_full_disk_keeps_the_old_file_and_leaves_no_temporary_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A leftover temporary file would hold part of a token or a policy."""
    path = tmp_path / "token"
    write_atomically(str(path), b"old", 0o640)

    def fsync(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match="No space"):
        write_atomically(str(path), b"new", 0o640)
    assert os.listdir(tmp_path) == ["token"]
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"old", 0o640)
