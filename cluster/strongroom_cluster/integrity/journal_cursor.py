"""Read a journal's files from any index on, even if earlier records are corrupt or the journal is being written."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_cluster import record
from strongroom_cluster.errors import JournalCorrupt
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.segment import HEADER_BYTES, parse_file_name_index, segment_path


class JournalCursor:
    """A position in a journal, after the entry `index`. It changes no file. Raises JournalCorrupt or OSError."""

    def __init__(self, directory: Path, index: int) -> None:
        self.index = index
        self._directory = directory
        self._path = segment_path(directory, index + 1)
        self._offset: int | None = HEADER_BYTES
        earlier_paths = [path for path in list_matching(directory, "*.log") if parse_file_name_index(path) <= index]
        if earlier_paths and not path_exists(self._path):
            self._path = max(earlier_paths)
            self._offset = _find_offset_after(self._path.read_bytes(), index)

    def read_until(self, last_index: int) -> Iterator[JournalEntry]:
        """Yield the entries up to `last_index`. Raises JournalCorrupt at the first that is missing or corrupt."""
        while self.index < last_index:
            if path_exists(next_path := segment_path(self._directory, self.index + 1)):
                self._path = next_path
                self._offset = HEADER_BYTES
            start_index = self.index
            yield from self._read_segment(last_index)
            if self.index == start_index:
                raise JournalCorrupt(f"entry {self.index + 1} in {self._directory} is corrupt or missing")

    def _read_segment(self, last_index: int) -> Iterator[JournalEntry]:
        if self._offset is None or not path_exists(self._path):
            return
        with self._path.open("rb") as file:
            file.seek(self._offset)
            while self.index < last_index:
                header_bytes = file.read(record.HEADER_BYTES)
                header = record.decode_header(header_bytes, 0)
                if header is None or header.index != self.index + 1:
                    return
                data = record.read_data(header_bytes + file.read(header.length + 1), 0, header)
                if data is None:
                    return
                self.index = header.index
                self._offset += header.record_bytes
                yield JournalEntry(header.index, header.term, data)

    def is_at_end(self) -> bool:
        """Return whether nothing follows but an interrupted write, which was never acknowledged."""
        if self._offset is None or not self._is_in_last_segment():
            return False
        buffer = self._path.read_bytes()
        state, _ = record.classify_record(buffer, self._offset)
        is_unwritten = state in {record.RecordState.END, record.RecordState.TORN}
        return is_unwritten and record.find_durability_proof(buffer, self._offset, self.index + 1) is None

    def has_later_entries(self) -> bool:
        """Return whether there is any trace of an entry after this position."""
        if not self._is_in_last_segment():
            return any(list_matching(self._directory, "*.log"))
        buffer = self._path.read_bytes()
        return bool(record.find_header(buffer, self.index + 1) or record.find_durability_proof(buffer, 0, self.index))

    def _is_in_last_segment(self) -> bool:
        return self._path == max(list_matching(self._directory, "*.log"), default=None)


def find_replay_obstacle(
    directory: Path, indexes: range, can_replay: Callable[[JournalEntry], bool], is_stopping: Callable[[], bool] = bool
) -> str:
    """Return why a journal's entries could not rebuild a store, or "". Raises OSError, or InterruptedError."""
    try:
        for entry in JournalCursor(directory, indexes.start - 1).read_until(indexes.stop - 1):
            if is_stopping():
                raise InterruptedError
            if not can_replay(entry):
                return f"entry {entry.index} in {directory} restores a snapshot, whose checkpoint is missing"
    except JournalCorrupt as error:
        return str(error)
    return ""


def is_journal_cut_off(directory: Path, index: int) -> bool:
    """Return whether a journal ends before an entry without a sign of corruption, as when files were deleted."""
    last_path = max(list_matching(directory, "*.log"), default=None)
    if last_path is None or not last_path.stat().st_size:
        return True
    cursor = JournalCursor(directory, parse_file_name_index(last_path) - 1)
    with suppress(JournalCorrupt):
        for _ in cursor.read_until(index):
            pass
    return cursor.index < index and cursor.is_at_end()


def _find_offset_after(buffer: bytes, index: int) -> int | None:
    if (current := record.find_header(buffer, index)) is not None:
        return current[0] + current[1].record_bytes
    following = record.find_header(buffer, index + 1)
    return None if following is None else following[0]
