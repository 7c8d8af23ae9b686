"""A small tmpfs that a test can fill. Mounting needs root; without it, the test is skipped."""

import errno
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


class Unmountable(Exception):
    """This machine cannot mount a tmpfs; the message has the reason."""


class TinyDisk:
    """A mounted tmpfs."""

    def __init__(self, folder: Path, mebibytes: int) -> None:
        self.folder = folder
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        _mount("-t", "tmpfs", "-o", f"size={mebibytes}m,mode=0700", "strongroom-test", str(folder))

    def resize(self, mebibytes: int) -> None:
        """Resize the file system."""
        _mount("-o", f"remount,size={mebibytes}m", str(self.folder))

    @property
    def free_bytes(self) -> int:
        space = os.statvfs(self.folder)
        return space.f_bavail * space.f_frsize

    def fill(self, left_bytes: int = 0) -> None:
        """Fill the free space except for a number of bytes, as an unrotated log file would."""
        with (self.folder / "ballast").open("ab") as file:
            size, step = 0, self.free_bytes
            while step >= 4096 and self.free_bytes > left_bytes:
                try:
                    wanted = max(4096, min(step, self.free_bytes - left_bytes))
                    os.posix_fallocate(file.fileno(), size, wanted)
                    size += wanted
                except OSError as error:  # another writer filled it first
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def empty(self) -> None:
        """Free the filled space."""
        (self.folder / "ballast").unlink()

    def close(self) -> None:
        subprocess.run(["umount", "--lazy", str(self.folder)], check=True)


@contextmanager
def tiny_disks(*folders: Path, mebibytes: int) -> Iterator[list[TinyDisk]]:
    """Mount a tmpfs on each directory until the block exits."""
    disks: list[TinyDisk] = []
    try:
        try:
            for folder in folders:
                disks.append(TinyDisk(folder, mebibytes))
        except Unmountable as reason:
            pytest.skip(f"NOT TESTED: {reason}")
        yield disks
    finally:
        for disk in disks:
            disk.close()


def _mount(*arguments: str) -> None:
    if os.geteuid() != 0:
        raise Unmountable("a small disk needs root to be mounted")
    done = subprocess.run(["mount", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unmountable(f"a small disk cannot be mounted here: {done.stderr.strip()}")
