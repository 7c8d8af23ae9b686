"""Scan all files of an audit log backwards, one page at a time, and report the periods that they do not cover."""

import time
from collections.abc import Callable
from typing import Final

from strongroom_node.audit.files.backwards import BackwardReader
from strongroom_node.audit.files.coverage import (
    RecordStamp,
    UncoveredPeriod,
    build_period,
    build_start_period,
    find_gap,
    find_interruption,
    find_last_stamp,
    iter_chain_starts,
    parse_stamp,
)
from strongroom_node.audit.files.file_set import (
    LogFile,
    LogFileSet,
    compute_fingerprint,
    describe_error,
    read_first_line,
)

SCAN_BYTES_MAX: Final = 64 << 20
"""The most bytes that one page scans, about 25,000 requests. Most blocks need only one substring search."""

SCAN_SECONDS_MAX: Final = 3.0
"""When a page ends early, because decompression is slow. It is well below the timeout of a request to a peer."""

BLOCK_BYTES: Final = 256 << 10
"""The size of each read. It is small enough that the thread never holds the GIL for long."""

OUT_OF_ORDER_MARGIN_SECONDS: Final = 300.0
"""How far a scan reads back past `start_time`, because nodes that share a file write their records out of order."""

_END_OF_FILE: Final = 0
"""The offset of a position in a file whose scan has not started."""

ScanPosition = tuple[int, int]
"""The first 60 bits of a file's fingerprint, and the offset before which to continue."""

BlockVisitor = Callable[[bytes], int | None]
"""Receives a block of lines. To end the page, it returns the offset of the earliest line that it has consumed."""


class LogChanged(Exception):
    """A file was deleted or truncated while it was needed. The page must be scanned again."""


class BackwardScan:
    """One page of a scan. The public attributes are its result."""

    def __init__(self, file_set: LogFileSet, start_time: float, visit: BlockVisitor) -> None:
        """List the files. `start_time` is a Unix time, or 0 for the whole log. Raises OSError."""
        self.position: ScanPosition | None = None
        """Where the next page starts, if there is one."""
        self.remaining_bytes = 0
        self.oldest_time = 0.0
        self.uncovered: list[UncoveredPeriod] = []
        self.interruptions: list[tuple[str, UncoveredPeriod]] = []
        """Those of `uncovered` in which a chain seems to end, each with that chain's ID."""
        self._file_set = file_set
        self._start_time = start_time
        self._visit = visit
        self._deadline = time.monotonic() + SCAN_SECONDS_MAX
        self._scanned_bytes = 0
        self._is_full = False
        self._successors: dict[str, RecordStamp] = {}
        """By chain, the first record of a later file, until the record before it is found."""
        self._chain_start: RecordStamp | None = None
        """The line after the next block to read, if it is the first record of a chain."""
        files = file_set.list_files()
        if not files or (files[-1].rotated_name is None and files[-1].error):
            self._require_current_file(has_rotated_files=len(files) > 1)
        self._files = [file for file in files if file.fingerprint or (file.error and file.rotated_name)]
        self.first = next((file.first for file in self._files if file.fingerprint), RecordStamp())
        """The log's oldest record."""
        self.start_period: UncoveredPeriod | None = None
        """The period before that record, if no records are missing there and the scan was asked for earlier ones."""

    def _require_current_file(self, *, has_rotated_files: bool) -> None:
        try:
            with self._file_set.open_name(self._file_set.name) as source:
                read_first_line(source)
        except FileNotFoundError:
            if not has_rotated_files:
                raise
        raise LogChanged

    def run(self, position: ScanPosition | None, latest: RecordStamp | None = None) -> None:
        """Scan from a position, or from the end of the log. Raises LogChanged, or OSError for the current file.

        `latest` is a record that the log must have reached. The files alone cannot show that their end is missing.
        """
        first_index, end = self._locate(position)
        if latest is not None and (first_index, end) == (len(self._files) - 1, _END_OF_FILE):
            self._successors[latest.chain] = RecordStamp(0, latest.chain, latest.number + 1)
        for index in range(first_index, -1, -1):
            file = self._files[index]
            if file.fingerprint and self._is_full:
                self._pause(index, _END_OF_FILE)
                return
            if end == _END_OF_FILE and index + 1 < len(self._files):
                self._expect_predecessor(file, self._files[index + 1])
            if not self._try_file(index, end):
                return
            end = _END_OF_FILE
        self._report_start()

    def _locate(self, position: ScanPosition | None) -> tuple[int, int]:
        if position is None:
            return len(self._files) - 1, _END_OF_FILE
        for index, file in enumerate(self._files):
            if file.fingerprint and _get_file_id(file) == position[0]:
                return index, position[1]
        raise LogChanged

    def _try_file(self, index: int, end: int) -> bool:
        """Scan a file, or report that it cannot be read. Return whether the page continues with the previous file."""
        file = self._files[index]
        error = file.error
        try:
            if not error:
                with self._file_set.open_file(file) as source:
                    should_continue = self._scan_file(index, BackwardReader(source), end)
                    if compute_fingerprint(read_first_line(source)) != file.fingerprint:  # copytruncate
                        raise LogChanged
                return should_continue
        except FileNotFoundError:
            error = "it was deleted during the search"
        except OSError as failure:
            if file.rotated_name is None:
                raise
            error = describe_error(failure)
        self._report_unreadable(index, error)
        return True

    def _scan_file(self, index: int, reader: BackwardReader, end: int) -> bool:
        if not reader.prepare(self._deadline):
            self._pause(index, end)
            return False
        if not 0 <= end <= reader.size:
            raise LogChanged
        if reader.error and end == _END_OF_FILE:
            self._report_unreadable(index, reader.error)
        # After the clock was set back, records of the period can precede records that seem too old.
        latest_start = max(file.first.time for file in self._files[: index + 1])
        for block_offset, block in reader.read_blocks(end or reader.size, BLOCK_BYTES):
            self._find_predecessors(block)
            if self._is_full:
                self._pause(index, block_offset + len(block), reader)
                return False
            stop = self._visit(block)
            line_start = stop or 0
            self._find_interruptions(block, line_start)
            oldest_time = parse_stamp(block[line_start : block.find(b"\n", line_start)]).time
            self.oldest_time = oldest_time or self.oldest_time
            if oldest_time and max(oldest_time, latest_start) < self._start_time - OUT_OF_ORDER_MARGIN_SECONDS:
                return False
            self._scanned_bytes += len(block)
            is_exhausted = self._scanned_bytes >= SCAN_BYTES_MAX or time.monotonic() >= self._deadline
            self._is_full = stop is not None or is_exhausted
            # The next page would not know of a chain start, so this one reads the block before it.
            if self._is_full and block_offset + line_start and self._chain_start is None:
                self._pause(index, block_offset + line_start, reader)
                return False
        return True

    def _pause(self, index: int, offset: int, reader: BackwardReader | None = None) -> None:
        """End the page. `remaining_bytes` counts bytes on the disk, so it is proportional in a compressed file."""
        file = self._files[index]
        self.position = _get_file_id(file), offset
        self.remaining_bytes = sum(earlier.size for earlier in self._files[:index])
        self.remaining_bytes += reader.file_size * offset // reader.size if reader else file.size

    def _expect_predecessor(self, file: LogFile, later_file: LogFile) -> None:
        self.oldest_time = later_file.first.time or self.oldest_time
        self._chain_start = later_file.first if later_file.first.number == 1 else None
        if later_file.first.number > 1:
            self._successors[later_file.first.chain] = later_file.first
        # Between different chains, as in a file that nodes share, only the names may reveal a gap.
        if 0 < file.sequence < later_file.sequence - 1 and file.first.chain != later_file.first.chain:
            reason = f"the file before {later_file.name} is missing"
            self.uncovered.append(build_period(file.first.time, later_file.first.time, reason))

    def _find_interruptions(self, block: bytes, offset: int) -> None:
        for line_start, first in iter_chain_starts(block, offset):
            if line_start:
                self._report_interruption(block, line_start, first)
            else:
                self._chain_start = first

    def _report_interruption(self, block: bytes, line_start: int, first: RecordStamp) -> None:
        previous_line = block[block.rfind(b"\n", 0, line_start - 1) + 1 : line_start]
        previous = parse_stamp(previous_line)
        is_continued = find_last_stamp(block, previous.chain) != previous  # in a file that nodes share
        if not is_continued and (period := find_interruption(previous_line, first)):
            self.uncovered.append(period)
            self.interruptions.append((previous.chain, period))

    def _find_predecessors(self, block: bytes) -> None:
        if self._chain_start is not None:
            self._report_interruption(block, len(block), self._chain_start)
            self._chain_start = None
        for chain in list(self._successors):
            if (stamp := find_last_stamp(block, chain)) and (gap := find_gap(stamp, self._successors.pop(chain))):
                self.uncovered.append(gap)

    def _report_unreadable(self, index: int, error: str) -> None:
        start = next((file.first.time for file in self._files[index::-1] if file.first.time), 0.0)
        end = next((file.first.time for file in self._files[index + 1 :] if file.first.time), 0.0)
        self.uncovered.append(build_period(start, end, f"{self._files[index].name} cannot be read: {error}"))
        self._successors.clear()

    def _report_start(self) -> None:
        """Report what precedes the oldest file."""
        gaps = [gap for stamp in (*self._successors.values(), self.first) if (gap := find_gap(RecordStamp(), stamp))]
        if gaps:
            self.uncovered.append(gaps[0])
        elif self._start_time:
            self.start_period = build_start_period(self.first.time or self.oldest_time)


def _get_file_id(file: LogFile) -> int:
    return int(file.fingerprint[:15], 16)
