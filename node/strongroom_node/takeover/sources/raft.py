"""Read the Raft directory of a stopped Vault or OpenBao: its state in `vault.db`, and the end of its log."""

import fcntl
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from strongroom_client.common.paths import is_file, path_exists
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_node.takeover.formats.bolt import BoltFile
from strongroom_node.takeover.report import Report
from strongroom_node.takeover.sources.snapshot import RECORD_BYTES_MAX

_REPORT_PATH: Final = "sys/storage/raft"
_LEADERSHIP_PREFIXES: Final = ("core/leader/", "core/lock")
"""An active node deletes these when it stops. If the other nodes stopped first, the entries are never committed."""

_INDEX_BYTES: Final = 8
_COMMAND_ENTRY: Final = 0


class _LogEntry(msgspec.Struct, rename="pascal"):
    type: int
    data: msgspec.Raw


class RaftDirectoryReader:
    """Reads a directory once. `index` is valid once `iter_records` is exhausted."""

    def __init__(self, directory: str, report: Report) -> None:
        if not directory:
            raise TakeoverFailed('the old storage "raft" has no path')
        self._directory = Path(directory)
        self._report = report
        self.index = 0

    def iter_records(self) -> Generator[tuple[bytes, bytes]]:
        """Yield the records in key order, and report what this node may lack. Raises TakeoverFailed."""
        with _open_database(self._directory / "vault.db") as state:
            for key, value in state.iter_bucket(b"config"):
                if key == b"latest_indexes":
                    self.index = max(ProtobufFields(value).integer(2), 0)
                elif key == b"latest_config" and len(ProtobufFields(value).messages(2)) > 1:
                    reason = "the state is that of one node: unless it was the last active one, recent writes are lost"
                    self._report.add_change(_REPORT_PATH, reason)
            self._check_log()
            yield from state.iter_bucket(b"data")

    def _check_log(self) -> None:
        path = self._directory / "raft" / "raft.db"
        if not path_exists(path):
            self._report.add_change(_REPORT_PATH, "without raft/raft.db, writes that were not applied yet are unknown")
            return
        with _open_database(path) as log:
            entries = log.iter_bucket(b"logs", (self.index + 1).to_bytes(_INDEX_BYTES))
            count = sum(_is_write(entry) for _, entry in entries)
        if count:
            reason = (
                f"writes in the log that this node has not applied ({count}), which a client may have seen succeed:"
                " start the old cluster, and save a snapshot"
            )
            self._report.add_omission(_REPORT_PATH, reason)


def _is_write(encoded_entry: bytes) -> bool:
    """Return whether a log entry may change a record other than the leadership."""
    try:
        entry = msgspec.msgpack.decode(encoded_entry, type=_LogEntry)
        if entry.type != _COMMAND_ENTRY:
            return False
        operations = ProtobufFields(_strip_msgpack_header(bytes(entry.data))).messages(1)
        return not operations or not all(operation.text(3).startswith(_LEADERSHIP_PREFIXES) for operation in operations)
    except FormatInvalid, ValueError, RecursionError:  # such as one chunk of a large write
        return True


def _strip_msgpack_header(value: bytes) -> bytes:
    """Return the content of a msgpack string or binary. Go writes bytes as a string, which need not be UTF-8."""
    header_bytes = {0xC4: 2, 0xC5: 3, 0xC6: 5, 0xD9: 2, 0xDA: 3, 0xDB: 5}.get(value[0], 1)
    return value[header_bytes:]


@contextmanager
def _open_database(path: Path) -> Iterator[BoltFile]:
    """Open a file with bbolt's shared lock, which also keeps the old server from starting."""
    if not is_file(path):
        raise TakeoverFailed(f"the old storage has no file {path}: use -from-snapshot, or run this on an old node")
    with path.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise TakeoverFailed(f"{path} is in use: stop the old server, or use -from-snapshot") from None
        try:
            yield BoltFile(file, RECORD_BYTES_MAX)
        except FormatInvalid as error:
            advice = "copy it only while the server is stopped, or use another node or a snapshot"
            raise TakeoverFailed(f"{path} is corrupt: {error}; {advice}") from error
