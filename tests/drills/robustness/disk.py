"""A disk that can lose its power: ext4 on a sparse image, mounted through a loop device. Needs root."""

import fcntl
import os
import struct
import subprocess
from pathlib import Path

from support.harness.faults.tiny_disk import TinyDisk, Unmountable

_EXT4_IOC_SHUTDOWN = 0x8004587D
_EXT4_GOING_FLAGS_NOLOGFLUSH = 2  # write neither data nor the file system's journal


class Ext4Disk(TinyDisk):
    """A file system whose image is beside its mount point. It can be filled, but not resized. Raises Unmountable."""

    def __init__(self, folder: Path, mebibytes: int) -> None:
        if os.geteuid() != 0:
            raise Unmountable("needs root to mount a disk")
        self.folder = folder
        self._image = folder.with_suffix(".ext4")
        folder.mkdir(parents=True, exist_ok=True)
        lazily = "lazy_itable_init=1,lazy_journal_init=1"
        _run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-E", lazily, self._image, f"{mebibytes}M")
        self._mount()
        (folder / "lost+found").rmdir()
        folder.chmod(0o700)

    def cut_power(self) -> None:
        """Discard all that has not reached the disk, and mount the rest again. No process may be using it."""
        descriptor = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self._require_own_file_system(descriptor)
            fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, struct.pack("I", _EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)
        super().close()
        # Another mount namespace may still hold the stopped file system, and `mount` would reuse it for the same file.
        copy = self._image.with_suffix(".next")
        _run("cp", "--sparse=always", self._image, copy)
        copy.replace(self._image)
        self._mount()

    def close(self) -> None:
        if self.folder.is_mount():
            super().close()
        self._image.unlink()

    def _mount(self) -> None:
        # A sync ends in the image's page cache, which no fault discards. A barrier would only wait for the host's disk.
        _run("mount", "-t", "ext4", "-o", "loop,nobarrier,noinit_itable", self._image, self.folder)

    def _require_own_file_system(self, descriptor: int) -> None:
        """Without the mount, the shutdown would stop the host's file system."""
        device = os.fstat(descriptor).st_dev
        backing_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
        if not (backing_file.exists() and self._image.samefile(backing_file.read_text().removesuffix("\n"))):
            raise Unmountable(f"{self.folder} is not mounted from {self._image}")


def _run(*command: str | Path) -> None:
    try:
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError as error:
        raise Unmountable(f"needs {command[0]}") from error
    if result.returncode:
        raise Unmountable(f"{command[0]} failed: {result.stderr.strip()}")
