"""The `file` audit device: appends each record as a line to a file in an allowed directory, or to standard output.

Permission to enable audit devices must not allow arbitrary writes on the host. The device therefore does not follow
symlinks, and writes only to non-executable audit logs.
"""

import errno
import fcntl
import os
import select
import stat
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

import structlog

from strongroom_node.audit import chain
from strongroom_node.audit.files.backwards import BackwardReader
from strongroom_node.audit.files.coverage import find_last_stamp, parse_stamp
from strongroom_node.audit.files.file_set import LogFileSet, describe_error
from strongroom_node.audit.files.rotation import RotationPolicy, apply_retention, parse_rotation_policy, rotate_file
from strongroom_node.audit.options import parse_prefix
from strongroom_node.audit.sink import Sink, SinkFailed, split_lines
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.files import open_subdirectory

_log = structlog.get_logger("audit")

DEFAULT_MODE: Final = 0o600
STDOUT_TIMEOUT_SECONDS: Final = 2.0
"""How long the reader of standard output may block a write."""

LOCK_TIMEOUT_SECONDS: Final = 2.0
_STDOUT: Final = 1
_PATH_CHARACTERS_MAX: Final = 1024
_ROTATED_NAME_BYTES_MAX: Final = 220
"""The longest name of a file that rotates. With its suffixes, it stays within the 255 bytes of a file name."""

_TAIL_BYTES: Final = 64 << 20
"""How much of the log's end is searched for records written before a crash. Other nodes may have appended since."""

_TAIL_TIMEOUT_SECONDS: Final = 5.0
"""How long that search may decompress files: half the time after which a device is reported as lagging."""

_HEAD_BYTES: Final = 1 << 20
"""How much of an existing file is read to recognize its first record."""

_VAULT_RECORD_PREFIXES: Final = (b'{"auth":{', b'{"error":"', b'{"forwarded', b'{"request":{')
_VAULT_RECORD_SUFFIXES: Final = (b',"type":"request"}', b',"type":"response"}')
"""How Vault's records start and end. Vault sorts their keys, so `time` is not the first and `type` is the last."""

_FIRST_RECORD_BYTES: Final = 8 << 10
"""How much of a record is read for its time. Ours start with the time, and most of Vault's are shorter than this."""

_REOPENS_MAX: Final = 100
_BLOCK_BYTES: Final = 1 << 16
_EXECUTE_BITS: Final = 0o111


class PathNotAllowed(BadRequest):
    """A file is not below one of the allowed directories."""


@dataclass(frozen=True, slots=True)
class AllowedDirectories:
    """The trusted, absolute directories below which audit files are allowed."""

    allowed: tuple[Path, ...] = ()

    def split_path(self, text: str) -> tuple[Path, tuple[str, ...]]:
        """Split a path into its allowed directory and the remaining components, file name last. Raises BadRequest."""
        requested = PurePosixPath(text)
        if (
            len(text) > _PATH_CHARACTERS_MAX
            or not text.isprintable()
            or not requested.is_absolute()
            or ".." in requested.parts
        ):
            raise PathNotAllowed("file_path must be an absolute path without .. in it")
        for directory in self.allowed:
            if requested.is_relative_to(directory) and requested != PurePosixPath(directory):
                return directory, requested.relative_to(directory).parts
        allowed = ", ".join(map(str, self.allowed)) or "none"
        raise PathNotAllowed(
            f'sanity check failed; unable to open "{text}" for writing: audit files must be below one of the'
            f" configured audit_file_dirs: {allowed}"
        )


def get_file_path(options: Mapping[str, str]) -> str:
    """Return the path of a device's file, or "" if the device has none."""
    path = options.get("file_path") or options.get("path", "")
    return "" if path in {"discard", "/dev/null", "stdout", "/dev/stdout"} else path


def create_sink(options: Mapping[str, str], directories: AllowedDirectories, salt: bytes = b"") -> Sink:
    """Create the sink from the device's options. A sink that is only probed needs no `salt`. Raises BadRequest."""
    path = options.get("file_path") or options.get("path", "")
    prefix, mode = parse_prefix(options), _parse_mode(options)
    rotation = parse_rotation(options)
    match path:
        case "":
            raise BadRequest("file_path is required")
        case "discard" | "/dev/null":
            return DiscardSink()
        case "stdout" | "/dev/stdout":  # opens no file, so the directory restriction still holds
            return StdoutSink(prefix)
        case _:
            return FileSink(*directories.split_path(path), mode, prefix, rotation, salt)


def parse_rotation(options: Mapping[str, str]) -> RotationPolicy | None:
    """Parse the rotation options, and check that they suit the path. Return None if they are off. Raises BadRequest."""
    rotation = parse_rotation_policy(options)
    name = PurePosixPath(get_file_path(options)).name
    if rotation is not None and not name:
        raise BadRequest("max_bytes, max_duration and max_files require a file_path other than stdout or discard")
    if rotation is not None and len(name.encode(errors="replace")) > _ROTATED_NAME_BYTES_MAX:
        raise BadRequest(f"the name of a file that is rotated may have at most {_ROTATED_NAME_BYTES_MAX} bytes")
    return rotation


def _parse_mode(options: Mapping[str, str]) -> int | None:
    """Parse the `mode` option. Return None to keep the file's current mode. Raises BadRequest."""
    text = options.get("mode", "")
    if not text:
        return DEFAULT_MODE
    try:
        mode = int(text, 8)
    except ValueError:
        raise BadRequest('option "mode" must be an octal number') from None
    if mode & _EXECUTE_BITS or not 0 <= mode <= 0o777 or (mode and not mode & stat.S_IWUSR):
        raise BadRequest('option "mode" must be writable by the owner and must not be executable')
    return mode or None


class FileSink:
    """A sink that appends to a file, and optionally rotates it. Several nodes on one host may share the file."""

    def __init__(
        self,
        directory: Path,
        parts: tuple[str, ...],
        mode: int | None,
        prefix: bytes,
        rotation: RotationPolicy | None,
        salt: bytes,
    ) -> None:
        self.path = directory.joinpath(*parts)
        self._directory = directory
        self._path_parts = parts
        self._mode = mode
        self._prefix = prefix
        self.rotation = rotation
        self._salt = salt
        self._file = -1
        self._creation_mode = mode or DEFAULT_MODE
        self._is_retention_due = True
        self._is_directory_synced = False
        self._logged_errors: dict[str, str] = {}
        self._last_record_numbers: dict[str, int] = {}
        """The sequence number of the latest record in the log, by hash chain ID."""

    @property
    def is_rotation_failing(self) -> bool:
        """Return whether the latest attempt at rotation or retention failed."""
        return bool(self._logged_errors)

    def open(self) -> None:
        """See Sink."""
        if self._file >= 0:
            return
        with self._open_file_set() as file_set:
            # Reject symlinks, which could point anywhere, and do not block on a FIFO that has no reader.
            flags = os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
            file = os.open(file_set.name, flags, self._creation_mode, dir_fd=file_set.directory)
        try:
            self._require_audit_log(file)
            if self._mode is not None:
                os.fchmod(file, self._mode)
        except BaseException:
            os.close(file)
            raise
        self._file = file
        self._is_retention_due = True
        self._is_directory_synced = False

    def write(self, block: bytes) -> None:
        """See Sink. Lines that a previous process or a failed call already wrote are skipped."""
        block = self._skip_written_lines(block)
        if block and self._prefix:
            block = self._prefix + block[:-1].replace(b"\n", b"\n" + self._prefix) + b"\n"
        while block:
            self._lock_current_file()
            try:
                block = block[self._append_or_rotate(block) :]
            finally:
                fcntl.flock(self._file, fcntl.LOCK_UN)

    def close(self) -> None:
        """See Sink."""
        file, self._file = self._file, -1
        if file >= 0:
            os.close(file)

    @contextmanager
    def _open_file_set(self) -> Iterator[LogFileSet]:
        directory = open_subdirectory(self._directory, self._path_parts[:-1])
        try:
            yield LogFileSet(directory, self._path_parts[-1])
        finally:
            os.close(directory)

    def _lock_current_file(self) -> None:
        """Open and lock the file at the device's path. Another node may rotate it until the lock is held."""
        for _ in range(_REOPENS_MAX):
            self.open()
            if not self._has_moved():
                _lock_file(self._file)
                if not self._has_moved():
                    return
            self.close()
        raise SinkFailed("another process keeps replacing the file")

    def _append_or_rotate(self, block: bytes) -> int:
        """Append the lines that fit into the locked file, and return their size. Rotate the file if none fit."""
        size = _truncate_partial_line(self._file)
        if not self._is_directory_synced:  # records are durable only if the names of their files are
            with self._open_file_set() as file_set:
                _sync_directory(file_set.directory)
            self._is_directory_synced = True
        if self.rotation is not None:
            if self._is_retention_due:
                self._apply_retention(self.rotation)
            count = self.rotation.count_fitting_bytes(size, block)
            if count and not (size and self._is_too_old(self.rotation, block)):
                block = block[:count]
                if not size:  # another process has rotated the file
                    self._logged_errors.pop("rotation", None)
            elif self._try_rotation():
                return 0
        self._append_lines(block, size)
        return len(block)

    def _is_too_old(self, rotation: RotationPolicy, block: bytes) -> bool:
        if not rotation.seconds_max:
            return False
        first_time = self._parse_time(os.pread(self._file, _FIRST_RECORD_BYTES, 0))
        return rotation.is_file_too_old(first_time, self._parse_time(block[:_FIRST_RECORD_BYTES]), time.time())

    def _parse_time(self, head: bytes) -> float:
        return parse_stamp(head.removeprefix(self._prefix).partition(b"\n")[0]).time

    def _try_rotation(self) -> bool:
        with self._log_failure("rotation"), self._open_file_set() as file_set:
            os.fdatasync(self._file)  # a killed process may not have synced its last write
            self._creation_mode = stat.S_IMODE(os.fstat(self._file).st_mode)
            rotate_file(file_set, self._salt)
        return "rotation" not in self._logged_errors

    def _apply_retention(self, rotation: RotationPolicy) -> None:
        with self._log_failure("retention"), self._open_file_set() as file_set:
            apply_retention(file_set, rotation.files_max, self._salt, stat.S_IMODE(os.fstat(self._file).st_mode))
            self._is_retention_due = False

    @contextmanager
    def _log_failure(self, step: str) -> Iterator[None]:
        """Log and suppress an OSError. A log that exceeds its limits is better than a device that rejects records."""
        try:
            yield
        except OSError as error:
            reason = describe_error(error)
            if self._logged_errors.get(step) != reason:
                _log.error("audit log exceeds its limits", file=self._path_parts[-1], step=step, reason=reason)
            self._logged_errors[step] = reason
        else:
            self._logged_errors.pop(step, None)

    def _has_moved(self) -> bool:
        """Return whether the file was renamed or deleted, so that new records would not appear at its path."""
        try:
            path_stat = self.path.lstat()
        except FileNotFoundError:
            return True
        return not os.path.samestat(path_stat, os.fstat(self._file))

    def _require_audit_log(self, file: int) -> None:
        """Raise SinkFailed unless the file is safely owned and is either empty or starts like an audit log."""
        stat_result = os.fstat(file)
        is_safely_owned = stat_result.st_uid in {os.geteuid(), 0} and stat_result.st_nlink == 1
        if not stat.S_ISREG(stat_result.st_mode) or stat_result.st_mode & _EXECUTE_BITS or not is_safely_owned:
            raise SinkFailed(
                "file_path must be a regular, non-executable file that this user owns, with no other hard links"
            )
        if stat_result.st_size and not _starts_with_record(os.pread(file, _HEAD_BYTES, 0), self._prefix):
            raise SinkFailed("file_path refers to an existing file that is not an audit log")

    def _get_last_record_number(self, chain_id: str) -> int:
        if chain_id not in self._last_record_numbers:
            self.open()
            with self._open_file_set() as file_set:
                self._last_record_numbers[chain_id] = _find_last_record_number(file_set, chain_id)
        return self._last_record_numbers[chain_id]

    def _skip_written_lines(self, block: bytes) -> bytes:
        """Return the lines that the log does not have yet. They are in order, so the first new line ends the scan."""
        start = 0
        while end := block.find(b"\n", start) + 1:
            record = chain.parse_chain_fields(block[start : end - 1])
            if record is None or record.link.number > self._get_last_record_number(record.chain):
                break
            start = end
        return block[start:]

    def _append_lines(self, block: bytes, size: int) -> None:
        data = memoryview(block)
        try:
            while data:
                data = data[os.write(self._file, data) :]
            os.fdatasync(self._file)  # needed because the spool (the local queue) deletes delivered records
        except OSError:
            os.ftruncate(self._file, size)
            raise
        record = chain.parse_chain_fields(block[block.rfind(b"\n", 0, -1) + 1 : -1])
        if record is not None:
            self._last_record_numbers[record.chain] = record.link.number


class StdoutSink:
    """A sink that writes to the process's standard output."""

    def __init__(self, prefix: bytes) -> None:
        self._prefix = prefix
        self._written_count = 0
        """How many lines the previous `write` completed before it failed. `_unwritten` is the rest of the next line."""
        self._unwritten = b""

    def open(self) -> None:
        """Do nothing: standard output is always open."""

    def write(self, block: bytes) -> None:
        """See Sink. A retry passes the same lines again, possibly followed by more."""
        poll = select.poll()
        poll.register(_STDOUT, select.POLLOUT)
        for line in split_lines(block)[self._written_count :]:
            self._unwritten = self._unwritten or self._prefix + line + b"\n"
            while self._unwritten:
                if not poll.poll(STDOUT_TIMEOUT_SECONDS * 1000):
                    raise SinkFailed("standard output is not being read")
                # A writable pipe accepts PIPE_BUF bytes atomically, so other writers cannot interleave within a chunk.
                self._unwritten = self._unwritten[os.write(_STDOUT, self._unwritten[: select.PIPE_BUF]) :]
            self._written_count += 1
        self._written_count = 0

    def close(self) -> None:
        """Leave standard output open."""


class DiscardSink:
    """A sink that discards all records, for benchmarks and tests."""

    def open(self) -> None:
        """Do nothing."""

    def write(self, block: bytes) -> None:
        """Discard the lines."""

    def close(self) -> None:
        """Do nothing."""


def _find_last_record_number(file_set: LogFileSet, chain_id: str) -> int:
    """Return the number of a chain's last record near the end of the log, which may be in a rotated file, or 0."""
    deadline = time.monotonic() + _TAIL_TIMEOUT_SECONDS
    remaining_bytes = _TAIL_BYTES
    for file in reversed(file_set.list_files()):
        with suppress(OSError), file_set.open_file(file) as source:  # an unreadable old file must not stop the device
            reader = BackwardReader(source)
            if not reader.prepare(deadline):
                break
            for _, block in reader.read_blocks(reader.size):
                if stamp := find_last_stamp(block, chain_id):
                    return stamp.number
                remaining_bytes -= len(block)
                if remaining_bytes <= 0:
                    return 0
    return 0


def _sync_directory(directory: int) -> None:
    try:
        os.fsync(directory)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems cannot sync a directory
            raise


def _starts_with_record(head: bytes, prefix: bytes) -> bool:
    """Return whether the start of a file is an audit record of Strongroom, OpenBao or Vault."""
    if (prefix + b'{"time":"').startswith(head):  # a crash interrupted the file's first write
        return True
    if not head.startswith(prefix):
        return False
    line = head[len(prefix) :].partition(b"\n")[0]
    is_truncated = len(prefix) + len(line) == _HEAD_BYTES
    is_vault_record = line.startswith(_VAULT_RECORD_PREFIXES) and (
        is_truncated or line.endswith(_VAULT_RECORD_SUFFIXES)
    )
    return is_vault_record or line.startswith(b'{"time":"')


def _lock_file(file: int) -> None:
    """Lock the file against writes by other nodes. Raises SinkFailed on timeout."""
    deadline = time.monotonic() + LOCK_TIMEOUT_SECONDS
    while True:
        try:
            return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if time.monotonic() > deadline:
                raise SinkFailed("another process has locked the file") from None
        time.sleep(0.01)


def _truncate_partial_line(file: int) -> int:
    """Truncate a partial last line that a crash may have left, and return the resulting file size."""
    size = end = os.fstat(file).st_size
    if size and os.pread(file, 1, size - 1) == b"\n":
        return size
    while end:
        start = max(end - _BLOCK_BYTES, 0)
        newline_index = os.pread(file, end - start, start).rfind(b"\n")
        if newline_index >= 0:
            end = start + newline_index + 1
            break
        end = start
    if end < size:
        os.ftruncate(file, end)
    return end
