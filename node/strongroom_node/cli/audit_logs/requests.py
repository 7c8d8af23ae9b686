"""Reduce audit logs to the distinct requests that `policy try` evaluates. No parameter, token or address is kept."""

from collections.abc import Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node.audit.callers import parse_login_metadata
from strongroom_node.cli.audit_logs.reader import FileUnreadable, LogReader, format_periods
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.progress import ProgressLine

REQUESTS_MAX: Final = 2_000_000
"""Maximum number of distinct requests. That many take about 1 GB of memory."""

PATH_CHARACTERS_MAX: Final = 4096
"""Maximum length of a request path, as on the server."""

_OPERATIONS: Final = frozenset({"read", "header", "list", "scan", "create", "update", "patch", "delete"})


class _Request(NamedTuple):
    caller: str
    entity_id: str
    policies: tuple[str, ...]
    identity_policies: tuple[str, ...]
    operation: str
    path: str
    allowed: bool


class _Entry(msgspec.Struct):
    """The fields of an audit entry that are read. The decoder skips the others, such as the response."""

    type: str
    time: str
    request: msgspec.Raw
    auth: msgspec.Raw = msgspec.Raw(b"null")
    error: str = ""


_decode_entry: Final = msgspec.json.Decoder(_Entry).decode


class AuditedRequests(NamedTuple):
    """The distinct requests of audit logs, the time of the earliest one, and the periods that the logs lack."""

    requests: list[dict[str, Any]]
    start_time: str
    uncovered: list[dict[str, Any]]


def read_audited_requests(context: Context, files: list[str]) -> AuditedRequests:
    """Read the requests to the client's namespace. Raises CommandFailed."""
    with ExitStack() as stack:
        reader = LogReader(stack, files, context.streams.stdin)
        requests, start_time = _count_requests(context, files, _read_lines(context, reader))
    return AuditedRequests(requests, start_time, format_periods(reader.uncovered))


def _count_requests(context: Context, files: list[str], lines: Iterator[bytes]) -> tuple[list[dict[str, Any]], str]:
    namespace = context.create_client(use_token=False).settings.namespace.strip("/")
    totals: dict[_Request, tuple[int, datetime]] = {}
    first_time = datetime.max.replace(tzinfo=UTC)
    malformed_count = 0
    for line in lines:
        try:
            parsed = _parse_entry(line, "" if namespace == "root" else namespace)
        except ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError:
            malformed_count += 1
            continue
        if parsed is not None:
            request, time = parsed
            count, last_time = totals.get(request, (0, time))
            totals[request] = (count + 1, max(last_time, time))
            first_time = min(first_time, time)
            if len(totals) > REQUESTS_MAX:
                raise CommandFailed(
                    f"The audit logs contain more than {REQUESTS_MAX:,} distinct requests. Split the logs.", 1
                )
    if not totals:
        raise CommandFailed(
            f"{', '.join(files)}: found no JSON audit entries for authenticated requests to this namespace", 1
        )
    if malformed_count:
        context.streams.print_stderr(
            f"WARNING! Skipped {format_count(malformed_count, 'line')} without an audit entry."
        )
    requests = [
        {**request._asdict(), "requests": count, "last_time": last_time.isoformat()}
        for request, (count, last_time) in totals.items()
    ]
    return requests, first_time.isoformat()


def _read_lines(context: Context, reader: LogReader) -> Iterator[bytes]:
    try:
        with ProgressLine(context.streams.stderr) as progress:
            yield from (line for line in reader.read_lines(progress, "Reading") if not line.isspace())
    except FileUnreadable as error:
        raise CommandFailed(f"Error reading {error}", 1) from error


def _parse_entry(line: bytes, namespace: str) -> tuple[_Request, datetime] | None:
    """Parse a line, which may start with the device's prefix. Return None for an entry that is not evaluated.

    Only response entries count: every request has one, whereas a denied request may lack a request entry.
    """
    entry = _decode_entry(line[line.index(b"{") :])
    if entry.type != "response":
        return None
    request = msgspec.json.decode(entry.request)
    auth = msgspec.json.decode(entry.auth) or {}
    if request["operation"] not in _OPERATIONS or not request.get("client_token"):
        return None
    policies = auth.get("token_policies") or auth.get("policies")
    if not policies or (request.get("namespace") or {}).get("path", "").strip("/") != namespace:
        return None
    metadata = auth.get("metadata") or {}
    path = request["path"]
    if not isinstance(path, str) or not 0 < len(path) <= PATH_CHARACTERS_MAX:
        raise ValueError("invalid path")
    name = str(auth.get("display_name", ""))
    role, username = parse_login_metadata(name, metadata)
    return _Request(
        name + (f" role {role}" if role else "") + ("" if name.endswith(username) else f" ({username})"),
        str(auth.get("entity_id", "")),
        tuple(map(str, policies)),
        tuple(map(str, auth.get("identity_policies") or ())),
        request["operation"],
        path,
        bool((auth.get("policy_results") or {}).get("allowed", "permission denied" not in entry.error)),
    ), datetime.fromisoformat(entry.time).astimezone(UTC)
