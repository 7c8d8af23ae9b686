"""File system helpers: atomic file replacement, directory syncs, and detection of a full disk."""

import ctypes
import errno
import os
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from strongroom_storage.errors import StoreFull
from strongroom_storage.process_memory import load_libc

# A full disk, an exceeded quota and a file size limit. None corrupts data, and all can clear without a restart.
_DISK_FULL_ERRORS: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})

_PUNCH_HOLE_MODE: Final = 3  # FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE

_thread_state: Final = threading.local()


def set_progress_callback(callback: Callable[[], None]) -> None:
    """Set the function that `report_progress` calls on the current thread."""
    _thread_state.on_progress = callback


def report_progress() -> None:
    """Report that a sync has completed, between the syncs of one operation. Each sync then has its own deadline."""
    if (callback := getattr(_thread_state, "on_progress", None)) is not None:
        callback()


def is_disk_full_error(error: BaseException | None) -> bool:
    """Return whether an error only indicates a lack of space."""
    return isinstance(error, StoreFull) or (isinstance(error, OSError) and error.errno in _DISK_FULL_ERRORS)


def free_bytes(directory: Path) -> int:
    """Return the free bytes on a directory's file system, ignoring quotas."""
    space = os.statvfs(directory)
    return space.f_bavail * space.f_frsize


def has_space_for(directory: Path, size: int) -> bool:
    """Return whether a file of `size` bytes fits in the directory. Raises OSError for other failures."""
    if free_bytes(directory) < size:
        return False
    probe = directory / "probe.new"
    try:
        descriptor = os.open(probe, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        try:
            os.posix_fallocate(descriptor, 0, size)  # only an allocation detects a quota
        finally:
            os.close(descriptor)
            probe.unlink(missing_ok=True)
    except OSError as error:
        if is_disk_full_error(error):
            return False
        raise
    return True


def is_file_at(path: Path, status: os.stat_result) -> bool:
    """Return whether a path still names the open file that has `status`."""
    try:
        return os.path.samestat(status, path.stat())
    except FileNotFoundError:
        return False


def punch_hole(descriptor: int, offset: int, size: int) -> None:
    """Return a range of a file to the file system. It then reads as zeros. Raises OSError."""
    if load_libc().fallocate(descriptor, _PUNCH_HOLE_MODE, ctypes.c_int64(offset), ctypes.c_int64(size)):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def sync_directory(directory: Path) -> None:
    """Sync a directory so that its entries are durable."""
    report_progress()  # the sync of the new file
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    report_progress()


def open_subdirectory(root: Path, parts: Iterable[str]) -> int:
    """Open a directory under `root` and return its descriptor. Missing directories are created with mode 0700.

    Each component is opened relative to its parent's descriptor without following symlinks, so an attacker cannot swap
    in a link after a check. Raises OSError with the full path of the component that failed.
    """
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
    current_path, descriptor = root, -1
    try:
        descriptor = os.open(root, flags)
        for part in parts:
            current_path = current_path / part
            with suppress(FileExistsError):
                os.mkdir(part, 0o700, dir_fd=descriptor)
                os.fsync(descriptor)
            child_descriptor = os.open(part, flags, dir_fd=descriptor)
            os.close(descriptor)
            descriptor = child_descriptor
    except OSError as error:
        if descriptor >= 0:
            os.close(descriptor)
        error.filename = str(current_path)
        raise
    return descriptor


def replace_file(path: Path, content: bytes) -> None:
    """Replace a small file atomically and durably, with mode 0600."""
    temporary_path = path.with_name(path.name + ".new")
    temporary_path.unlink(missing_ok=True)  # a file left by a crash may have another mode, or be a symlink
    descriptor = os.open(temporary_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        write_all(descriptor, content, 0)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    temporary_path.replace(path)
    sync_directory(path.parent)


def write_all(descriptor: int, content: bytes, offset: int) -> None:
    """Write all of `content` at an offset. A full disk can cause a short write and fail only on the next call."""
    written = 0
    while written < len(content):
        written += os.pwrite(descriptor, content[written:] if written else content, offset + written)
