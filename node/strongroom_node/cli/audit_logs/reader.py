"""Read the audit files that a command names, together with their rotated files, from the oldest to the latest."""

import io
import itertools
import os
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Final, cast

import msgspec

from strongroom_client.common.paths import is_file, is_symlink, path_exists
from strongroom_node.audit.chain import parse_chain_fields
from strongroom_node.audit.files.compression import open_decompressed
from strongroom_node.audit.files.coverage import (
    RecordStamp,
    UncoveredPeriod,
    build_period,
    describe_uncovered,
    find_gap,
    find_interruption,
    parse_stamp,
)
from strongroom_node.audit.files.file_set import (
    LINE_BYTES_MAX,
    LogFile,
    LogFileSet,
    compute_fingerprint,
    describe_error,
    sort_files,
)
from strongroom_node.audit.files.manifest import Manifest, read_manifest
from strongroom_node.audit.files.names import NamingScheme, find_log_name, is_manifest_name, select_device_names
from strongroom_node.cli.context import Context
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.progress import ProgressLine

PERIODS_MAX: Final = 100
"""How many gaps are reported. A log that was filtered with grep has one after most lines."""

_PARTIAL_LINE_WAIT_SECONDS: Final = 0.5
_PROGRESS_STEP_BYTES: Final = 1 << 20
"""An update of the progress for each line would take a fifth of the time."""


class FileUnreadable(Exception):
    """A file that the command names cannot be read. The message has its path and the reason."""


@dataclass(slots=True)
class LocalLog:
    """The files to read of one log."""

    directory: Path
    file_set: LogFileSet
    files: list[LogFile]
    named: set[str]
    """The names that the command line has. The other files were discovered."""


class LogReader:
    """Reads logs once. A log's current file stands for all its files, unless rotated ones are named too."""

    def __init__(
        self, stack: ExitStack, paths: Sequence[str], stdin: IO[bytes], *, requires_chain: bool = False
    ) -> None:
        """Find the files. `stack` owns their directories. `requires_chain` skips another server's earlier files."""
        self.uncovered: list[UncoveredPeriod] = []
        self.errors: list[str] = []
        """Why files that the device rotated could not be read."""
        self.optional_file = ""
        """The path of the file being read, if the command does not name it and it precedes the device's own files."""
        self.has_retained_files = False
        """Whether the manifest of the log being read shows where the device's own files start."""
        self.fingerprints: set[str] = set()
        self.file_starts: list[tuple[int, str]] = []
        """For each file that was read, the number of lines before it, and its path."""
        self._stdin = stdin
        self._requires_chain = requires_chain
        self._rotated_chains: set[str] = set()
        """The chains that were read from a file that the device rotated, which loses no record."""
        self._line_count = 0
        self._last_line = b""
        self._last_records: dict[str, tuple[int, bytes]] = {}
        self._interruptions: dict[str, UncoveredPeriod] = {}
        """By chain, the period until the next chain starts. In a file that nodes share, a later record removes it."""
        paths = [path for path in paths if not is_manifest_name(Path(path).name)]
        counts = Counter(map(_get_log_path, paths))
        groups = itertools.groupby(paths, _get_log_path)
        self._sources = [_open_log(stack, list(group), is_expanded=counts[log] == 1) for log, group in groups]
        self.logs = [source for source in self._sources if isinstance(source, LocalLog)]

    def read_lines(self, progress: ProgressLine, phase: str) -> Iterator[bytes]:
        """Yield the lines with their newlines. Raises FileUnreadable."""
        for source in self._sources:
            if isinstance(source, LocalLog):
                yield from self._read_log(source, progress, phase)
                self.optional_file = ""
                if _lacks_latest_file(source):
                    reason = f"the latest rotated file of {source.file_set.name} is missing"
                    self.uncovered.append(build_period(parse_stamp(self._last_line).time, 0, reason))
                continue
            for path in source:
                self._last_line = b""
                try:
                    with self._open_path(path) as file:
                        yield from self._read_file(path, file, progress, phase)
                except OSError as error:
                    raise FileUnreadable(f"{path}: {describe_error(error)}") from error
        self.uncovered += self._interruptions.values()

    def _open_path(self, path: str) -> io.BufferedReader:
        return io.BufferedReader(cast("io.RawIOBase", self._stdin)) if path == "-" else Path(path).open("rb")

    def _read_log(self, log: LocalLog, progress: ProgressLine, phase: str) -> Iterator[bytes]:
        self._last_line = b""
        read_numbers = {chain: number for chain, (number, _) in self._last_records.items()}
        retained = set(_read_unverified_manifest(log).retained.values())  # these files may have been renamed
        self.has_retained_files = bool(retained)
        has_device_rotated = False
        for index, file in enumerate(_follow_rotations(log)):
            path = str(log.directory / file.name)
            is_discovered = file.name not in log.named
            has_device_name = file.sequence or select_device_names(find_log_name(file.name), [file.name])
            if has_device_name or file.fingerprint in retained or file.first.chain in self._rotated_chains:
                has_device_rotated = True
                self._rotated_chains |= {file.first.chain} - {""}
            self.optional_file = path if is_discovered and not has_device_rotated else ""
            if is_discovered and 0 < file.first.number <= read_numbers.get(file.first.chain, 0):
                continue  # an earlier argument named a copy or a later file
            next_time = log.files[index + 1].first.time if index + 1 < len(log.files) else 0.0
            is_foreign = file.fingerprint and not file.first.chain and file.first.time
            if self._requires_chain and is_discovered and is_foreign and not self._last_line:
                reason = f"{path} was skipped, because it starts with a record that has no hash chain"
                self.uncovered.append(build_period(file.first.time, next_time, reason))
                continue
            try:
                with log.file_set.open_file(file) as source:
                    yield from self._read_file(path, source, progress, phase)
            except OSError as error:
                reason = f"{path}: {describe_error(error)}"
                if not is_discovered:
                    raise FileUnreadable(reason) from error
                self.uncovered.append(build_period(parse_stamp(self._last_line).time, next_time, reason))
                may_have_expired = not self._last_line and isinstance(error, FileNotFoundError)
                if not self.optional_file and not may_have_expired:
                    self.errors.append(reason)

    def _read_file(self, path: str, source: io.BufferedReader, progress: ProgressLine, phase: str) -> Iterator[bytes]:
        self.file_starts.append((self._line_count, path))
        file_count = sum(len(each.files if isinstance(each, LocalLog) else each) for each in self._sources)
        progress.start_step(len(self.file_starts), file_count)
        size = 0 if path == "-" or not source.seekable() else os.fstat(source.fileno()).st_size
        content = open_decompressed(source)
        read_bytes = 0
        next_progress_bytes = 0
        while line := content.readline(LINE_BYTES_MAX):
            if self._requires_chain and not line.endswith(b"\n"):  # a live log can end with a write in progress
                time.sleep(_PARTIAL_LINE_WAIT_SECONDS)
                line += content.readline(LINE_BYTES_MAX)
            if not read_bytes:
                self.fingerprints.add(compute_fingerprint(line))
            read_bytes += len(line)
            if read_bytes >= next_progress_bytes:
                next_progress_bytes = read_bytes + _PROGRESS_STEP_BYTES
                progress.show_bytes(phase, source.tell() if size and content is not source else read_bytes, size)
            self._track_line(line)
            yield line

    def _track_line(self, line: bytes) -> None:
        self._line_count += 1
        previous_line = self._last_line
        self._last_line = line
        if (record := parse_chain_fields(line[:-1])) is None:
            return
        may_report = record.link.number == 1 and len(self._interruptions) < PERIODS_MAX
        if may_report and (period := find_interruption(previous_line, parse_stamp(line))):
            self._interruptions[parse_stamp(previous_line).chain] = period
        self._interruptions.pop(record.chain, None)
        last_number, last_line = self._last_records.get(record.chain, (0, b""))
        if record.link.number > last_number + 1 and len(self.uncovered) < PERIODS_MAX:
            gap = find_gap(parse_stamp(last_line) if last_line else RecordStamp(), parse_stamp(line))
            self.uncovered += [gap] if gap else []
        if record.link.number > last_number:
            self._last_records[record.chain] = record.link.number, line


def format_periods(periods: Sequence[UncoveredPeriod]) -> list[dict[str, Any]]:
    """Return the `uncovered` field of a command's JSON output."""
    return [msgspec.to_builtins(period) for period in periods]


def warn_uncovered(context: Context, rows: Sequence[dict[str, Any]]) -> None:
    """Print a warning for each row of an `uncovered` field, unless the output has that field."""
    if context.format != "table":
        return
    context.streams.flush()
    for row in rows:
        context.streams.print_stderr(escape_controls(f"WARNING! {describe_uncovered(row)}"))


def _get_log_path(path: str) -> Path:
    return Path(path).parent / find_log_name(Path(path).name)


def _open_log(stack: ExitStack, group: list[str], *, is_expanded: bool) -> LocalLog | list[str]:
    """List the files for paths of one log. Return the paths if they must be read as they are named, such as pipes."""
    if not hasattr(os, "O_DIRECTORY"):  # Windows cannot open a directory
        return group
    with suppress(OSError):
        paths = [path.resolve() if is_symlink(path) else path for path in map(Path, group)]
        directory = paths[0].parent
        if "-" in group or any(path.parent != directory or (path_exists(path) and not is_file(path)) for path in paths):
            return group
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        stack.callback(os.close, descriptor)
        names = [path.name for path in paths]
        file_set = LogFileSet(descriptor, names[0] if is_expanded else find_log_name(names[0]))
        files = file_set.list_files() if is_expanded else list(map(file_set.inspect_file, names))
        if any(earlier.first > later.first for earlier, later in itertools.pairwise(files)):
            files = sort_files(files)  # a shell pattern does not expand in chronological order
        if files:
            return LocalLog(directory, file_set, files, set(names))
    return group


def _lacks_latest_file(log: LocalLog) -> bool:
    """Return whether names show a gap before an empty current file, where no later record can show it."""
    latest = next((file for file in reversed(log.files) if file.fingerprint or file.rotated_name), None)
    if latest is None or latest.rotated_name is None or log.file_set.name not in log.named:
        return False
    if latest.rotated_name.scheme is NamingScheme.NUMBERED:
        return abs(latest.rotated_name.sequence) > 1
    return 0 < latest.sequence < _read_unverified_manifest(log).last_sequence


def _read_unverified_manifest(log: LocalLog) -> Manifest:
    """Return the log's manifest, or an empty one. `check_retention` reports one that is unreadable or forged."""
    with suppress(OSError, ValueError):
        if signed := read_manifest(log.file_set):
            return signed.manifest
    return Manifest()


def _follow_rotations(log: LocalLog) -> Iterator[LogFile]:
    """Yield a log's files, and those that rotations have added by the time that the current file is reached."""
    yield from log.files[:-1]
    index = len(log.files) - 1
    last_file = log.files[index]
    if last_file.rotated_name is None and last_file.fingerprint:
        with suppress(OSError, ValueError):
            files = log.file_set.list_files()
            log.files += files[[file.fingerprint for file in files].index(last_file.fingerprint) + 1 :]
    yield from log.files[index:]
