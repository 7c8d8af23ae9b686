"""The report of a restore or its dry run, as text."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from strongroom_node.cli.formats.table import escape_controls

INTRODUCTION: Final = (
    "A restore logs nobody out: the tokens, users, keys, mounts and policies that are younger than the snapshot stay,"
    " and what was revoked stays revoked. After an intrusion, the intruder's stay too: remove them as"
    ' "Restore after an intrusion" in the manual describes.'
)

HEADINGS: Final = frozendict(
    returned_with_credentials="Returned with the snapshot's credentials",
    returned_soft_deleted="Returned soft-deleted",
    still_deleted="Still deleted, which only -exact undoes",
    kept="Younger than the snapshot, and kept",
    changed="Changed since the snapshot, and kept",
    renamed="At another path",
    unchanged="Not restored, because of their plugin",
)

_HEADING_WIDTH: Final = max(map(len, HEADINGS.values())) + len(":  ")


def describe_paths(report: Mapping[str, Any]) -> Iterator[str]:
    """Yield a line for each path, the first of each list with its heading."""
    for name, heading in HEADINGS.items():
        for number, path in enumerate(report.get(name) or ()):
            yield f"{'' if number else heading + ':':<{_HEADING_WIDTH}}{escape_controls(str(path))}"


def parse_warning(header: str) -> tuple[list[str] | None, list[str]]:
    """Split a restore's warning header into the summary of its report and the other warnings.

    The summary is None if the credentials were not kept, as after an exact restore, or by a server of 0.10.0.
    """
    text = header.encode("latin-1", "replace").decode("unicode_escape", "backslashreplace")
    lines = [escape_controls(line) for line in text.split("\n") if line]
    if not text.startswith(INTRODUCTION.partition(":")[0]):
        return None, lines
    headings = tuple(f"{heading}:" for heading in HEADINGS.values())
    summary = [line for line in lines if line.startswith(headings)]
    return summary, [line for line in lines[1:] if line not in summary]
