"""`audit verify`: check an audit log's hash chain, and compare it with the hashes (links) stored in the cluster."""

import os
import time
from collections.abc import Iterator
from contextlib import nullcontext
from typing import IO, Any, Final

from strongroom_node.audit.chain import verify_lines
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import format_table
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

_ERROR_PREFIX: Final = "Error verifying the audit log"
_PARTIAL_LINE_WAIT_SECONDS: Final = 0.5

_LAST_ANCHORED_FIELD: Final = "known_to"
"""The output field that holds the number of a chain's last record for which the cluster stores a hash (an anchor)."""


def _wait_for_line_end(partial_line: bytes, file: IO[bytes]) -> bytes:
    """Wait for the rest of an unterminated line. A reader of a live log can see part of a write in progress."""
    time.sleep(_PARTIAL_LINE_WAIT_SECONDS)
    return partial_line + file.readline()


class _LogLines:
    """The concatenated lines of several files, with a mapping back to file and line number."""

    def __init__(self, context: Context, progress: ProgressLine) -> None:
        self._progress = progress
        self._stdin = context.streams.stdin
        self._paths = context.arguments
        self._file_starts: list[tuple[int, str]] = []

    def __iter__(self) -> Iterator[bytes]:
        count = 0
        for number, path in enumerate(self._paths, 1):
            self._progress.start_step(number, len(self._paths))
            self._file_starts.append((count, path))
            try:
                with nullcontext(self._stdin) if path == "-" else open(path, "rb") as file:  # noqa: PTH123
                    read_bytes = 0
                    size = 0 if path == "-" else os.fstat(file.fileno()).st_size
                    for line in file:
                        count += 1
                        read_bytes += len(line)
                        self._progress.show_bytes("Verifying", read_bytes, size)
                        yield line if line.endswith(b"\n") else _wait_for_line_end(line, file)
            except OSError as error:
                raise CommandFailed(f"{_ERROR_PREFIX}: {path}: {error.strerror}") from error

    def format_location(self, line: int) -> str:
        """Return the `FILE:LINE: ` prefix for a 1-based line number across all files, or an empty string for 0."""
        if not line:
            return ""
        line_offset, path = next(file_start for file_start in reversed(self._file_starts) if file_start[0] < line)
        return f"{path}:{line - line_offset}: "


def _verify_log(context: Context) -> int:
    latest_links: dict[str, dict[str, Any]] = {}

    def fetch_links(chain: str) -> dict[int, str]:
        response = context.call(_ERROR_PREFIX, "GET", f"sys/audit-chains/{chain}", not_found_ok=True)
        server_links = response.data().get("links") or []
        latest_links[chain] = server_links[-1] if server_links else {"node": "", "device": ""}
        return {link["number"]: link["hash"] for link in server_links}

    prefix = context.flags.get_string("prefix").encode()
    with ProgressLine(context.streams.stderr) as progress:
        lines = _LogLines(context, progress)
        report = verify_lines(lines, fetch_links, prefix, is_archive=context.flags.get_bool("archive"))
    faults = [lines.format_location(fault.line) + fault.description for fault in report.faults]
    rows = [
        {
            "chain": chain,
            "node": latest_links[chain]["node"],
            "device": latest_links[chain]["device"],
            "first": chain_range.first,
            "last": chain_range.last.number,
            _LAST_ANCHORED_FIELD: chain_range.last_anchored,
        }
        for chain, chain_range in report.ranges.items()
    ]
    if context.format != "table":
        print_value(context, {"chains": rows, "faults": faults, "records": report.records})
        return SERVER_ERROR if faults else OK
    if rows:
        cells = [[str(value) for value in row.values()] for row in rows]
        context.streams.print_line(format_table(("Chain", "Node", "Device", "First", "Last", "Known To"), cells))
    for text in [*faults, *_describe_missing_chains(context, latest_links)]:
        context.streams.print_stderr(text)
    if not faults:
        context.streams.print_line(f"\nSuccess! {report.records} records verified; none were modified or are missing.")
    return SERVER_ERROR if faults else OK


def _describe_missing_chains(context: Context, latest_links: dict[str, dict[str, Any]]) -> Iterator[str]:
    """Yield a message for each chain of the same device and node that the files do not include.

    A new chain starts when a device is enabled, or when a node loses its spool (its local queue of audit records).
    """
    sources = {(link["node"], link["device"]) for link in latest_links.values()}
    response = context.call(_ERROR_PREFIX, "LIST", "sys/audit-chains", not_found_ok=True)
    for chain, link in (response.data().get("key_info") or {}).items():
        if chain not in latest_links and (link["node"], link["device"]) in sources:
            yield (
                f"These files do not include chain {chain} of the same device"
                f" (up to record {link['number']}, {link['time']})"
            )


VERIFY: Final = Command(
    "[options] FILE...",
    """Verifies that no records of an audit log were modified, removed, reordered or duplicated.

    $ vault audit verify /var/log/strongroom/audit.log.1 /var/log/strongroom/audit.log

Pass the files of one log in chronological order; "-" is standard input. The log may start at any record, but
must include the latest one. With -archive it may end earlier, and truncation cannot be detected. "Known To"
is the last record whose hash is stored in the cluster; each node stores its latest hash every five seconds.""",
    _verify_log,
    flags=(
        FORMAT,
        Flag("archive", "The files are archived, so they need not include the latest records.", kind="bool"),
        Flag("prefix", "The value of the audit device's prefix option."),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("files",),
)
