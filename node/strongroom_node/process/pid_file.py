"""The PID file."""

import errno
import os
import stat
from pathlib import Path
from typing import Final

_FLAGS: Final = os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
"""The `open` flags. O_TRUNC is omitted because another user may have replaced the file, so `write` checks it first."""


class PidFile:
    """A PID file, which is removed only if it still holds this process's PID."""

    def __init__(self, path: str) -> None:
        """Set the path. An empty path disables the PID file."""
        self._path = Path(path) if path else None

    def write(self) -> None:
        """Write the PID. Raises OSError, also if the path is a symlink, a pipe or a file with several hard links."""
        if self._path is None:
            return
        with os.fdopen(os.open(self._path, _FLAGS, 0o600), "w") as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode) or status.st_nlink != 1:
                raise OSError(errno.EINVAL, "the pid file is not a regular file", str(self._path))
            file.truncate(0)
            file.write(f"{os.getpid()}\n")
            os.fchmod(file.fileno(), 0o644)

    def remove(self) -> None:
        """Delete the file, unless another process has written its own PID to it."""
        try:
            if self._path is not None and self._path.read_text().strip() == str(os.getpid()):
                self._path.unlink()
        except OSError:
            return
