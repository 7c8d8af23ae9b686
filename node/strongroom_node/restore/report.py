"""The report of a restore: what did not simply become the snapshot's. The latest one is stored with its state."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Final

import msgspec

from strongroom_node.backup.snapshots.layout import RESTORE_REPORT_PREFIX
from strongroom_node.sdk.restore.states import Outcome
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import VALUE_BYTES_MAX

REPORT_PATH: Final = "sys/storage/raft/snapshot-report"

INTRODUCTION: Final = (
    "A restore logs nobody out: the tokens, users, keys, mounts and policies that are younger than the snapshot stay,"
    " and what was revoked stays revoked. After an intrusion, the intruder's stay too: remove them as"
    ' "Restore after an intrusion" in the manual describes.'
)

HEADINGS: Final = frozendict(
    {
        Outcome.RETURNED: "Returned with the snapshot's credentials",
        Outcome.SOFT_DELETED: "Returned soft-deleted",
        Outcome.STILL_DELETED: "Still deleted, which only -exact undoes",
        Outcome.KEPT: "Younger than the snapshot, and kept",
        Outcome.CHANGED: "Changed since the snapshot, and kept",
        Outcome.RENAMED: "At another path",
        Outcome.UNCHANGED: "Not restored, because of their plugin",
    }
)

_SUMMARY_NAMES_MAX: Final = 10
_SUMMARY_LINE_BYTES_MAX: Final = 250
"""All lines and the other warnings must fit in the 4 KiB that nginx accepts for a response's headers by default."""

_CHUNK_BYTES: Final = VALUE_BYTES_MAX // 2


class RestoreReport(msgspec.Struct, frozen=True, kw_only=True):
    """`paths` has the sorted API paths of each `Outcome`. The times are in RFC 3339."""

    restored_at: str
    snapshot_created: str
    snapshot_index: int
    paths: dict[str, list[str]]


def iter_lines(paths: Mapping[str, Sequence[str]], *, is_summary: bool = False) -> Iterator[str]:
    """Yield a line for each list that has a path. A summary has only a few, mounts and namespaces first."""
    width = max(map(len, HEADINGS.values())) + 2
    for outcome, heading in HEADINGS.items():
        if names := paths.get(outcome):
            yield f"{heading + ':':<{width}} {_summarize(names) if is_summary else ', '.join(names)}"


def _summarize(paths: Sequence[str], location: str = f" in {REPORT_PATH}") -> str:
    first_paths = sorted(paths, key=lambda path: not path.endswith("/"))[:_SUMMARY_NAMES_MAX]
    sizes = accumulate(len(path.encode("unicode_escape")) + 2 for path in first_paths)
    names = [path for path, size in zip(first_paths, sizes, strict=True) if size <= _SUMMARY_LINE_BYTES_MAX]
    if omitted_count := len(paths) - len(names):
        names.append(f"{omitted_count} more{location}")
    return ", ".join(names)


def describe_older_credentials(current: Barrier, snapshot_index: int) -> list[str]:
    """Warn if the previous restore had an older snapshot than this one, and brought back credentials from it."""
    report = read_report(current)
    restore_index = current.view(RESTORE_REPORT_PREFIX).get_modify_index(_build_chunk_key(0))
    if report is None or not report.snapshot_index < snapshot_index < restore_index:
        return []
    if not (paths := report.paths[Outcome.RETURNED]):
        return []
    warning = (
        f"These keep the credentials of the older snapshot that was restored before: {_summarize(paths, '')}. To give"
        " them this snapshot's, delete or erase them, and restore again."
    )
    return [warning]


def _build_chunk_key(offset: int) -> str:
    return f"{offset:016x}"


def store_report(barrier: Barrier, report: RestoreReport) -> None:
    """Store a report in a state that has none, and whose transactions apply at once."""
    packed = msgspec.msgpack.encode(report)
    for offset in range(0, len(packed), _CHUNK_BYTES):
        with barrier.view(RESTORE_REPORT_PREFIX).transaction() as tx:
            tx.put(_build_chunk_key(offset), packed[offset : offset + _CHUNK_BYTES])


def read_report(barrier: Barrier) -> RestoreReport | None:
    """Return the report of the latest restore, or None if there was none, or if it was exact."""
    view = barrier.view(RESTORE_REPORT_PREFIX)
    packed = b"".join(view.get(name) or b"" for name in view.list_page())
    return msgspec.msgpack.decode(packed, type=RestoreReport) if packed else None
