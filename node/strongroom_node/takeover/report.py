"""The report of a takeover, which is an offline migration from Vault or OpenBao.

The report contains names and counts, never a stored value.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

from strongroom_node.sdk.parsing.timestamps import format_rfc3339


@dataclass(frozen=True, slots=True)
class SourceInfo:
    """The source cluster. `version` is empty before Vault 1.9, and `raft_index` is 0 for a storage other than Raft."""

    product: str
    version: str
    cluster_name: str
    raft_index: int


@dataclass(slots=True)
class Report:
    """The findings of a conversion. Paths are API paths, prefixed with their namespace's path."""

    items: Counter[str] = field(default_factory=Counter)
    """The number of converted items of each kind, such as mounts."""
    omitted: dict[str, str] = field(default_factory=dict)
    changed: dict[tuple[str, str], None] = field(default_factory=dict)
    """An ordered set of (path, reason) for the items that were converted but behave differently than on the source."""
    expired_leases: Counter[str] = field(default_factory=Counter)
    next_rotation: float = 0.0
    latest_write_time: float = 0.0
    change_count: int = 0
    """The number of changes that were reported, including repeated ones."""

    def add_omission(self, path: str, reason: str) -> None:
        """Report an omission. A path has one entry, with its first reason."""
        self.omitted.setdefault(escape_path(path), escape_path(reason))

    def add_change(self, path: str, reason: str) -> None:
        """Report an item that was converted but behaves differently than on the source."""
        self.changed[escape_path(path), escape_path(reason)] = None
        self.change_count += 1

    def add_rotation(self, time: float) -> None:
        """Report when a scheduled rotation is due, in Unix seconds."""
        self.next_rotation = min(self.next_rotation or time, time)

    def create_savepoint(self) -> tuple[Counter[str], int, int, float]:
        """Return the current state, for `roll_back`."""
        return self.items.copy(), len(self.omitted), len(self.changed), self.next_rotation

    def roll_back(self, savepoint: tuple[Counter[str], int, int, float]) -> None:
        """Drop what the conversion of a mount has reported since a savepoint."""
        self.items, omitted_count, changed_count, self.next_rotation = savepoint
        self.omitted = dict(islice(self.omitted.items(), omitted_count))
        self.changed = dict(islice(self.changed.items(), changed_count))

    def describe(self, source: SourceInfo, record_counts: dict[str, int]) -> dict[str, Any]:
        """Build the JSON object that the command prints."""
        return {
            "source": {
                "product": source.product,
                "version": source.version,
                "cluster_name": source.cluster_name,
                "raft_index": source.raft_index,
                "newest_record": _format_time(self.latest_write_time),
            },
            "records": record_counts,
            "items": {kind: count for kind, count in sorted(self.items.items()) if count},
            "omitted": [{"path": path, "reason": reason} for path, reason in sorted(self.omitted.items())],
            "changed": [{"path": path, "reason": reason} for path, reason in sorted(self.changed)],
            "due": {
                "expired_leases": dict(sorted(self.expired_leases.items())),
                "next_rotation": _format_time(self.next_rotation),
            },
        }


def escape_path(path: str) -> str:
    """Escape unprintable characters and invalid UTF-8, so that a path fits on one line of an `-omit-file`."""
    if path.isprintable():
        return path
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in path)


def _format_time(seconds: float) -> str | None:
    return format_rfc3339(int(seconds)) if seconds else None
