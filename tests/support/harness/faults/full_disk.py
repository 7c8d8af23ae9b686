"""Simulate a full disk: system calls that need space fail as they do in the kernel."""

import errno
import os
from pathlib import Path

import pytest


class FullDisk:
    """Patches `posix_fallocate` and `pwrite` for the files below `folders`.

    `tears` is the number of bytes of a write that still fit. Without it, a write to preallocated space succeeds, as on
    ext4, XFS and tmpfs.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folders: list[Path] = []
        self.tears: int | None = None
        self.refused = 0
        self._allocate, self._pwrite, self._open = os.posix_fallocate, os.pwrite, os.open
        monkeypatch.setattr(os, "posix_fallocate", self._posix_fallocate)
        monkeypatch.setattr(os, "pwrite", self._pwrite_torn)
        monkeypatch.setattr(os, "open", self._open_unless_full)

    def _is_full(self, path: str) -> bool:
        return any(Path(path).is_relative_to(folder) for folder in self.folders)

    def _build_enospc(self) -> OSError:
        self.refused += 1
        return OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _posix_fallocate(self, handle: int, offset: int, size: int) -> None:
        if self._is_full(_get_path(handle)) and offset + size > os.fstat(handle).st_blocks * 512:
            raise self._build_enospc()
        self._allocate(handle, offset, size)

    def _pwrite_torn(self, handle: int, data: bytes, offset: int) -> int:
        if self.tears is None or not self._is_full(_get_path(handle)):
            return self._pwrite(handle, data, offset)
        if self.tears == 0:
            raise self._build_enospc()
        taken = self._pwrite(handle, data[: self.tears], offset)
        self.tears -= taken
        return taken

    def _open_unless_full(self, path, flags, mode=0o777, *, dir_fd=None) -> int:
        if flags & os.O_CREAT and self._is_full(str(path)) and not os.path.exists(path):
            raise self._build_enospc()
        return self._open(path, flags, mode, dir_fd=dir_fd)


def _get_path(handle: int) -> str:
    return os.readlink(f"/proc/self/fd/{handle}")
