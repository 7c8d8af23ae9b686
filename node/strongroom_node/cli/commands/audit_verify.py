"""`audit verify`: check an audit log's hash chain, and compare it with the hashes (links) stored in the cluster."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any, Final

from strongroom_node.audit.chain import verify_lines
from strongroom_node.audit.files.coverage import EARLIER_FILES_MISSING, UncoveredPeriod
from strongroom_node.cli.audit_logs.reader import FileUnreadable, LogReader, format_periods, warn_uncovered
from strongroom_node.cli.audit_logs.retention import RetentionReport, check_retention
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls, format_table
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

_ERROR_PREFIX: Final = "Error verifying the audit log"

_LAST_ANCHORED_FIELD: Final = "known_to"
"""The output field that holds the number of a chain's last record for which the cluster stores a hash (an anchor)."""


def _verify_log(context: Context) -> int:
    latest_links: dict[str, dict[str, Any]] = {}
    public_keys: dict[str, str] = {}  # by chain, if its device rotates

    def fetch_links(chain: str) -> dict[int, str]:
        response = context.call(_ERROR_PREFIX, "GET", f"sys/audit-chains/{chain}", not_found_ok=True)
        server_links = response.data().get("links") or []
        latest_links[chain] = server_links[-1] if server_links else {"node": "", "device": ""}
        if public_key := response.data().get("manifest_key"):
            public_keys[chain] = public_key
        return {link["number"]: link["hash"] for link in server_links}

    prefix = context.flags.get_string("prefix").encode()
    is_archive = context.flags.get_bool("archive")
    with ExitStack() as stack, ProgressLine(context.streams.stderr) as progress:
        reader = LogReader(stack, context.arguments, context.streams.stdin, requires_chain=True)
        try:
            lines = reader.read_lines(progress, "Verifying")
            report = verify_lines(
                lines,
                fetch_links,
                prefix,
                is_archive=is_archive,
                get_optional_file=lambda: reader.optional_file,
                may_have_gaps=lambda chain: chain not in public_keys or reader.has_retained_files,
            )
        except FileUnreadable as error:
            raise CommandFailed(f"{_ERROR_PREFIX}: {error}") from error
        logs = [] if context.flags.get_bool("skip-retention") else reader.logs
        keys = set(public_keys.values())
        retention = [check_retention(log, reader.fingerprints, keys, is_archive=is_archive) for log in logs]
    faults = [_format_location(reader, fault.line) + fault.description for fault in report.faults]
    faults += [*reader.errors, *(fault for each in retention for fault in each.faults)]
    warnings = [_format_location(reader, warning.line) + warning.description for warning in report.warnings]
    warnings += [warning for each in retention for warning in each.warnings]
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
    result = {
        "chains": rows,
        "faults": faults,
        "records": report.records,
        "files": [path for _, path in reader.file_starts],
        "deleted_by_retention": sum(each.deleted_count for each in retention),
        "uncovered": format_periods(_attribute_to_retention(reader.uncovered, retention)),
        "warnings": [*warnings, *_describe_missing_chains(context, latest_links)],
    }
    _print_result(context, result)
    return SERVER_ERROR if faults else OK


def _format_location(reader: LogReader, line: int) -> str:
    """Return the `FILE:LINE: ` prefix for a 1-based line number across all files, or an empty string for 0."""
    if not line:
        return ""
    line_offset, path = next(file_start for file_start in reversed(reader.file_starts) if file_start[0] < line)
    return f"{path}:{line - line_offset}: "


def _attribute_to_retention(periods: list[UncoveredPeriod], retention: list[RetentionReport]) -> list[UncoveredPeriod]:
    """Give retention as the reason why the logs start late, if every log's manifest proves that."""
    if not retention or not all(each.explains_start for each in retention):
        return periods
    reason = f"retention deleted {format_count(sum(each.deleted_count for each in retention), 'file')}"
    return [
        UncoveredPeriod(period.start, period.end, reason) if period.reason == EARLIER_FILES_MISSING else period
        for period in periods
    ]


def _print_result(context: Context, result: dict[str, Any]) -> None:
    if context.format != "table":
        print_value(context, result)
        return
    if result["chains"]:
        cells = [[str(value) for value in row.values()] for row in result["chains"]]
        context.streams.print_line(format_table(("Chain", "Node", "Device", "First", "Last", "Known To"), cells))
    warn_uncovered(context, result["uncovered"])
    warnings = [f"WARNING! {warning}." for warning in result["warnings"]]
    for text in [*warnings, *result["faults"]]:
        context.streams.print_stderr(escape_controls(text))
    if not result["faults"]:
        caveat = " The warnings list the exceptions." if result["uncovered"] or warnings else ""
        context.streams.print_line(
            f"\nSuccess! {result['records']} records verified; none were modified or are missing.{caveat}"
        )


def _describe_missing_chains(context: Context, latest_links: dict[str, dict[str, Any]]) -> Iterator[str]:
    """Yield a message for each chain of the same device and node that the files do not include.

    A new chain starts when a device is enabled, or when a node loses its spool (its local queue of audit records).
    """
    sources = {(link["node"], link["device"]) for link in latest_links.values()}
    try:
        response = context.call(_ERROR_PREFIX, "LIST", "sys/audit-chains", not_found_ok=True)
    except CommandFailed:  # a token that can only read the chains still verifies these files
        yield "Listing sys/audit-chains failed, so other chains of the same device may be missing"
        return
    for chain, link in (response.data().get("key_info") or {}).items():
        if chain not in latest_links and (link["node"], link["device"]) in sources:
            yield (
                f"These files do not include chain {chain} of the same device"
                f" (up to record {link['number']}, {link['time']})"
            )


VERIFY: Final = Command(
    "[options] FILE...",
    """Verifies that no records of an audit log were modified, removed, reordered or duplicated.

    $ vault audit verify /var/log/strongroom/audit.log

A log's current file stands for all its rotated and compressed files, unless some are named too. Pass files from
other directories in chronological order; "-" is standard input. If the device rotates its file, a missing
file is a fault unless retention deleted it. Otherwise the log may start at any record, and a gap after a file
that is not named is only a warning, as is one before the device's own files. The log must include the latest record.
With -archive it may end earlier, and truncation cannot be detected. "Known To"
is the last record whose hash is stored in the cluster; each node stores its latest hash every five seconds.""",
    _verify_log,
    flags=(
        FORMAT,
        Flag("archive", "The files are archived, so they need not include the latest records.", kind="bool"),
        Flag("prefix", "The value of the audit device's prefix option."),
        Flag("skip-retention", "Accept that another tool moves or deletes the oldest rotated files.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("files",),
)
