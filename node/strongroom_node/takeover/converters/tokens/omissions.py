"""The report's entries for omitted tokens and leases. All omissions of a mount share one entry."""

from collections import Counter, defaultdict
from typing import Final

from strongroom_node.takeover.context import SourceMount, SourceNamespace
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.report import escape_path

TOKENS: Final = "tokens that stop working"
LEASES: Final = "leases that will not be revoked"

_REASONS_MAX: Final = 8


def build_omission_path(mount: SourceMount | None) -> str:
    """Return the path under which the report lists a mount's omitted tokens and leases.

    This is the mount's own path if the whole mount is omitted, and its path below `sys/leases/lookup/` otherwise.
    """
    if mount is None:
        return "sys/leases/lookup/"
    return mount.entry.path if mount.omission else "sys/leases/lookup/" + mount.entry.path


class OmissionCounter:
    """Counts the omitted tokens and leases of one namespace, by path and reason."""

    def __init__(self, namespace: SourceNamespace) -> None:
        self._namespace = namespace
        self._counts: defaultdict[str, Counter[tuple[str, str]]] = defaultdict(Counter)

    def count(self, item: Item, kind: str) -> None:
        """Count a completed item if it was omitted. `kind` is TOKENS or LEASES."""
        if item.omission:
            counts = self._counts[item.path]
            is_listed = (item.omission, kind) in counts or len(counts) < _REASONS_MAX
            counts[item.omission if is_listed else "other reasons", kind] += 1

    def report(self) -> None:
        """Write one report entry per path, which lists each reason for omission with its counts."""
        for path, counts in self._counts.items():
            totals = defaultdict(list)
            for (reason, kind), count in sorted(counts.items()):
                totals[reason].append(f"{kind}: {count}")
            text = "; ".join(f"{reason} ({', '.join(kinds)})" for reason, kinds in totals.items())
            self._namespace.report.omitted[escape_path(self._namespace.path + path)] = escape_path(text)
