"""Find and open the files of an audit log, while the device or logrotate renames, compresses and deletes them.

A file is identified by its *fingerprint*, a hash of its first line. Unlike a name or an inode number, the fingerprint
survives renaming, compression and `copytruncate`.
"""

import hashlib
import heapq
import io
import os
import stat
from collections.abc import Collection, Iterable
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

from strongroom_node.audit.files.compression import open_decompressed
from strongroom_node.audit.files.coverage import RecordStamp, parse_stamp
from strongroom_node.audit.files.names import NamingScheme, RotatedName, parse_rotated_name, strip_compression_suffix

LINE_BYTES_MAX: Final = 128 << 20
"""Maximum length of a log line: four times the largest request, because an HMAC can be longer than its plaintext."""

ATTEMPTS_MAX: Final = 5
"""How often an operation is tried if rotations interfere with it."""


class LogFile(NamedTuple):
    """One file of a log. `fingerprint` is empty if the file has no complete line, or has an `error`."""

    name: str
    rotated_name: RotatedName | None
    """None for the current file."""
    size: int = 0
    fingerprint: str = ""
    first: RecordStamp = RecordStamp()
    error: str = ""

    @property
    def sequence(self) -> int:
        """The file's sequence number if the device rotated it, and otherwise 0."""
        name = self.rotated_name
        return name.sequence if name is not None and name.scheme is NamingScheme.DEVICE else 0


class LogFileSet:
    """The current and rotated files of one log. Symbolic links are not followed."""

    def __init__(self, directory: int, name: str, excluded_names: Collection[str] = ()) -> None:
        """Borrow a directory's descriptor. `excluded_names` are the current files of other devices."""
        self.directory = directory
        self.name = name
        self._excluded_names = excluded_names

    def list_files(self) -> list[LogFile]:
        """Return the files, oldest first. Of a file and its copy, only one is listed. Raises OSError."""
        inodes = self.list_names()
        files: dict[tuple[str, int], LogFile] = {}
        for _ in range(ATTEMPTS_MAX):
            files = {key: files.get(key) or self.inspect_file(key[0]) for key in inodes.items()}
            inodes = self.list_names()
            if files.keys() == inodes.items():
                break
            files = {key: file for key, file in files.items() if file.sequence}  # only these names are never reused
        else:
            files = {key: files.get(key) or self.inspect_file(key[0]) for key in inodes.items()}
        return sort_files(_drop_copies(files.values()))

    def list_names(self) -> dict[str, int]:
        """Return the inode numbers of the files by name, without opening them. Raises OSError."""
        with os.scandir(self.directory) as entries:
            return {
                entry.name: entry.inode()
                for entry in entries
                if entry.name == self.name
                or (entry.name not in self._excluded_names and parse_rotated_name(self.name, entry.name))
            }

    def inspect_file(self, name: str) -> LogFile:
        """Read a file's size and first line. A failure is returned in `error`."""
        rotated_name = parse_rotated_name(self.name, name)
        try:
            with self.open_name(name) as source:
                line = read_first_line(source)
                size = os.fstat(source.fileno()).st_size
        except OSError as error:
            return LogFile(name, rotated_name, error=describe_error(error))
        return LogFile(name, rotated_name, size, compute_fingerprint(line), parse_stamp(line))

    def open_file(self, file: LogFile) -> io.BufferedReader:
        """Open a listed file under the name that it has now. Raises FileNotFoundError if it is gone, or OSError."""
        name = file.name
        for _ in range(ATTEMPTS_MAX):
            with suppress(FileNotFoundError), ExitStack() as stack:
                source = stack.enter_context(self.open_name(name))
                if not file.fingerprint or compute_fingerprint(read_first_line(source)) == file.fingerprint:
                    stack.pop_all()
                    return source
            if file.fingerprint:
                name = next((each.name for each in self.list_files() if each.fingerprint == file.fingerprint), name)
        raise FileNotFoundError("the file was deleted while the log was being read")

    def open_name(self, name: str) -> io.BufferedReader:
        """Open a regular file of the directory, without blocking on a FIFO. Raises OSError."""
        descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=self.directory)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            raise OSError("not a regular file")
        return os.fdopen(descriptor, "rb")


def read_first_line(source: io.BufferedReader) -> bytes:
    """Read the first line from the disk, not from the buffer, and rewind the file. Raises OSError."""
    source.seek(0, os.SEEK_END)  # discards the buffer
    source.seek(0)
    line = open_decompressed(source).readline(LINE_BYTES_MAX)
    source.seek(0)
    if len(line) == LINE_BYTES_MAX:
        raise OSError("a line is too long for an audit record")
    return line


def compute_fingerprint(first_line: bytes) -> str:
    """Return the fingerprint of a file, or "" if its first line is incomplete."""
    return hashlib.sha256(first_line).hexdigest() if first_line.endswith(b"\n") else ""


def describe_error(error: OSError) -> str:
    """Return the reason of an error, without its number and path."""
    return error.strerror or str(error)


def sort_files(files: Iterable[LogFile]) -> list[LogFile]:
    """Sort files from the oldest to the current one.

    Record numbers decide within one chain, and otherwise names. Times only merge naming schemes, because clocks step.
    """
    current_files = []
    by_scheme: dict[NamingScheme, list[tuple[int, str, LogFile]]] = {scheme: [] for scheme in NamingScheme}
    for file in files:
        if file.rotated_name is None:
            current_files.append(file)
        else:
            scheme, sequence = file.rotated_name
            by_scheme[scheme].append((sequence, strip_compression_suffix(file.name), file))
    runs = ([file for _, _, file in sorted(entries)] for entries in by_scheme.values())
    rotated_files = list(heapq.merge(*runs, key=lambda file: file.first))
    if len({file.first.chain for file in rotated_files}) == 1:
        rotated_files.sort(key=lambda file: file.first.number)
    return [*rotated_files, *current_files]


def _drop_copies(files: Collection[LogFile]) -> list[LogFile]:
    """Drop the incomplete copies that exist during a compression or a `copytruncate`."""
    names = {file.name for file in files}
    originals: dict[str, LogFile] = {}
    for file in sorted(files, key=lambda file: (file.rotated_name is None, file.size)):
        plain_name = strip_compression_suffix(file.name)
        if file.fingerprint or plain_name == file.name or plain_name not in names:
            originals[file.fingerprint or file.name] = file
    return list(originals.values())
