"""Atomic and durable replacement of a user's file."""

import contextlib
import os
import sys


def write_atomically(path: str, content: bytes, mode: int) -> None:
    """Replace a file atomically, with the given mode. A failure leaves the old file and no temporary file.

    Raises OSError.
    """
    temporary = f"{path}.{os.getpid()}.tmp"
    with contextlib.suppress(FileNotFoundError):  # left by a crashed process with the same PID
        os.unlink(temporary)  # noqa: PTH108  -- pathlib costs 5 ms at each start
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if sys.platform != "win32":  # there, the file inherits the access list of its directory
                os.fchmod(descriptor, mode)
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        os.replace(temporary, path)  # noqa: PTH105
    except BaseException:
        os.unlink(temporary)  # noqa: PTH108
        raise


def sync_directory(directory: str | os.PathLike[str]) -> None:
    """Make the creations and renames in a directory durable. Raises OSError."""
    if sys.platform == "win32":  # it cannot open a directory
        return
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
