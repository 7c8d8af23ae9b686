"""The log file and its rotation."""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

FILE_MODE: Final = 0o600
_DEFAULT_NAME: Final = "vault.log"
_NANOSECONDS_PER_SECOND: Final = 1_000_000_000


def resolve_log_path(configured_path: str) -> Path:
    """Return the log file's path.

    A directory (trailing slash) gets `vault.log`; a name without a suffix gets `.log`.
    """
    path = Path(configured_path) / _DEFAULT_NAME if configured_path.endswith("/") else Path(configured_path)
    return path if path.suffix else path.with_name(path.name + ".log")


class LogFile:
    """A log file that is rotated after `bytes_max` bytes or `age_seconds_max` seconds; 0 disables either limit.

    A rotated file has its rotation time, in nanoseconds, added to its name. `files_max` rotated files are retained: 0
    keeps all, and a negative number keeps none. `now` returns Unix seconds.
    """

    def __init__(
        self, path: Path, bytes_max: int, age_seconds_max: float, files_max: int, now: Callable[[], float]
    ) -> None:
        """Open the file. Raises OSError."""
        self.path = path
        self._bytes_max = bytes_max
        self._age_seconds_max = age_seconds_max
        self._files_max = files_max
        self._now = now
        self._descriptor = -1
        self._size = 0
        self._opened_at = 0.0
        self.lines_lost = 0
        """Lines that could not be written, for example because the disk was full or the directory was deleted."""
        self._open()

    def write(self, line: str) -> None:
        """Append a line. Never raises: a node does not stop because it cannot log."""
        data = line.encode(errors="backslashreplace")
        try:
            if self._needs_rotation(len(data)):
                self._rotate_file()
            if self._descriptor < 0:
                self._open()
            self._size += os.write(self._descriptor, data)
        except OSError:
            self.lines_lost += 1

    def reopen(self) -> None:
        """Reopen the path, because the file may have been rotated externally."""
        self.close()
        try:
            self._open()
        except OSError:
            self.lines_lost += 1

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _open(self) -> None:
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        self._descriptor = os.open(self.path, flags, FILE_MODE)
        self._size = os.fstat(self._descriptor).st_size
        self._opened_at = self._now()

    def _needs_rotation(self, added_bytes: int) -> bool:
        if 0 < self._bytes_max < self._size + added_bytes and self._size:
            return True
        return self._age_seconds_max > 0 and self._size > 0 and self._now() - self._opened_at >= self._age_seconds_max

    def _rotate_file(self) -> None:
        self.close()
        timestamp = int(self._now() * _NANOSECONDS_PER_SECOND)
        with suppress(OSError):  # if the rename fails, keep logging under the same name
            self.path.rename(self.path.with_name(f"{self.path.stem}-{timestamp}{self.path.suffix}"))
        self._open()
        with suppress(OSError):
            self._delete_old_files()

    def _delete_old_files(self) -> None:
        if self._files_max == 0:
            return
        prefix = f"{self.path.stem}-"
        rotated_files = [
            (int(digits), log_file)
            for log_file in self.path.parent.iterdir()
            if log_file.suffix == self.path.suffix
            and log_file.stem.startswith(prefix)
            and (digits := log_file.stem.removeprefix(prefix)).isdecimal()
        ]
        retained_count = max(self._files_max, 0)
        for _, log_file in sorted(rotated_files, reverse=True)[retained_count:]:
            log_file.unlink(missing_ok=True)
