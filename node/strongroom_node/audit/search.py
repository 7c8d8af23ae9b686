"""Search the files of an audit device backwards for the requests to some paths.

A result is built from a fixed list of fields. It never has request or response data, tokens or accessors, so it is safe
to return even if the device has `log_raw`.
"""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import PurePosixPath
from typing import Final

import msgspec

from strongroom_node.audit.callers import parse_login_metadata
from strongroom_node.audit.devices.file import AllowedDirectories, get_file_path
from strongroom_node.audit.entry import ShareEvent
from strongroom_node.audit.files.coverage import RecordStamp, UncoveredPeriod, clip_periods, format_time
from strongroom_node.audit.files.file_set import ATTEMPTS_MAX, LogFileSet, describe_error
from strongroom_node.audit.files.scan import BackwardScan, LogChanged, ScanPosition
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.files import open_subdirectory

NAMESPACE_DEPTH_MAX: Final = 8
"""Maximum nesting depth of namespaces, as in `namespaces/names.py`."""


class SearchQuery(msgspec.Struct, frozen=True):
    """One node's search criteria. A path that ends with `*` is a prefix. Times are Unix seconds, or 0 for no limit."""

    device: str
    paths: tuple[str, ...]
    start_time: float
    end_time: float
    limit: int
    position: ScanPosition | None = None
    """Where to continue; None starts at the end of the log. Only the node that returned a position interprets it."""
    entity_ids: tuple[str, ...] = ()
    """If set, only records that mention one of these IDs are searched. The caller checks `Access.entity_id`."""


class Access(msgspec.Struct, frozen=True):
    """One audited request. `path` starts at the root namespace; `namespace` ends with a slash, or is empty.

    An operation on a share link has the path of the shared secret, and the link's `shared_by` and `shared_at`.
    """

    time: str
    request_id: str
    operation: str
    path: str
    allowed: bool
    error: str
    remote_address: str
    display_name: str
    entity_id: str
    role: str
    policies: tuple[str, ...]
    namespace: str = ""
    shared_by: str = ""
    shared_at: str = ""
    username: str = ""


class SearchResult(msgspec.Struct, frozen=True):
    """One node's matches, newest first. `searched_from` is the time of the oldest record that the search reached."""

    accesses: tuple[Access, ...] = ()
    searched_from: str = ""
    position: ScanPosition | None = None
    error: str = ""
    has_namespaces: bool = False
    """False if the node runs an older version, which reports every request as being in the root namespace."""
    uncovered: tuple[UncoveredPeriod, ...] | None = None
    """None if the search failed, or if the node runs release 0.5.0, which searches only its current file."""
    remaining_bytes: int = 0


class _PolicyResults(msgspec.Struct):
    allowed: bool = False


class _Auth(msgspec.Struct):
    display_name: str = ""
    entity_id: str = ""
    policies: tuple[str, ...] = ()
    metadata: dict[str, str] = {}
    policy_results: _PolicyResults | None = None


class _Namespace(msgspec.Struct, frozen=True):
    path: str = ""


class _Request(msgspec.Struct):
    id: str = ""
    operation: str = ""
    path: str = ""
    remote_address: str = ""
    namespace: _Namespace = _Namespace()

    @property
    def full_path(self) -> str:
        return self.namespace.path + self.path


class _Response(msgspec.Struct, frozen=True):
    share: ShareEvent | None = None


class _Record(msgspec.Struct):
    """The fields of an audit record that a search reads. The decoder skips all others."""

    time: datetime
    type: str
    auth: _Auth
    request: _Request
    error: str = ""
    response: _Response = _Response()


_DECODER: Final = msgspec.json.Decoder(_Record)


def get_searchable_file_path(device: AuditDevice) -> str:
    """Return the path of a device's file, or "" if it has none that can be searched."""
    return get_file_path(device.options) if device.type == "file" else ""


def search_device(
    device: AuditDevice,
    directories: AllowedDirectories,
    query: SearchQuery,
    device_files: Collection[str] = (),
    latest: RecordStamp | None = None,
) -> SearchResult:
    """Search this node's files of a device. This blocks, so run it on a thread. Failures are returned in `error`.

    `device_files` has the paths of all devices' current files, whose names may resemble those of rotated files.
    `latest` is a record that the files must have reached.
    """
    path = get_searchable_file_path(device)
    names = {other.name for other in map(PurePosixPath, device_files) if other.parent == PurePosixPath(path).parent}
    try:
        root, components = directories.split_path(path)
        directory = open_subdirectory(root, components[:-1])
        try:
            file_set = LogFileSet(directory, components[-1], names)
            for _ in range(ATTEMPTS_MAX):
                with suppress(LogChanged):
                    return _search_files(file_set, device.options.get("prefix", "").encode(), query, latest)
        finally:
            os.close(directory)
    except BadRequest:
        return SearchResult(error="the file is outside this node's audit_file_dirs")
    except OSError as error:
        return SearchResult(error=f"the file cannot be read: {describe_error(error)}")
    return SearchResult(error="a rotated file was deleted during the search")


def _search_files(file_set: LogFileSet, prefix: bytes, query: SearchQuery, latest: RecordStamp | None) -> SearchResult:
    needles = {entity_id.encode() for entity_id in query.entity_ids} or {
        needle for path in query.paths for needle in _build_needles(path)
    }
    accesses: list[Access] = []

    def search_block(block: bytes) -> int | None:
        for line_start, line in _select_lines(block, needles):
            record = _decode_record(line, prefix)
            if record is not None and (access := _match_record(record, query)) is not None:
                accesses.append(access)
                if len(accesses) == query.limit:
                    return line_start
        return None

    scan = BackwardScan(file_set, query.start_time, search_block)
    scan.run(query.position, latest)
    return SearchResult(
        tuple(accesses),
        format_time(scan.oldest_time),
        scan.position,
        uncovered=clip_periods(scan.uncovered, query.start_time, query.end_time),
        remaining_bytes=scan.remaining_bytes,
    )


def _build_needles(path: str) -> Iterator[bytes]:
    """Yield search strings. Every record for the path, with or without a trailing slash, contains at least one.

    A record holds its namespace's path and the rest of the path in separate fields. The namespace may have been
    deleted since, so every leading part of the path is a candidate.
    """
    yield b'"path":' + msgspec.json.encode(path.removesuffix("*").removesuffix("/"))[:-1]
    segments = path.split("/", NAMESPACE_DEPTH_MAX)
    for depth in range(1, len(segments)):
        yield b'"path":' + msgspec.json.encode("/".join(segments[:depth]) + "/")


def _select_lines(block: bytes, needles: set[bytes]) -> list[tuple[int, bytes]]:
    """Return the lines that contain a needle, with their offsets in the block, last line first."""
    lines: dict[int, bytes] = {}
    for needle in needles:
        index = block.find(needle)
        while index >= 0:
            start, end = block.rfind(b"\n", 0, index) + 1, block.find(b"\n", index)
            if end < 0:  # the record is still being written
                break
            lines[start] = block[start:end]
            index = block.find(needle, end)
    return sorted(lines.items(), reverse=True)


def _decode_record(line: bytes, prefix: bytes) -> _Record | None:
    line = line.removeprefix(prefix)
    try:  # a rotated file may have an earlier prefix
        return _DECODER.decode(line[max(line.find(b"{"), 0) :])
    except JSON_ERRORS:
        return None


def _match_record(record: _Record, query: SearchQuery) -> Access | None:
    """Return a record's entry if it matches. Only response records can, because they hold both request and outcome."""
    time = record.time.timestamp()
    if record.type != "response" or time < query.start_time or 0 < query.end_time < time:
        return None
    # A search for `sys/wrapping/` does not reveal the secret: the caller's policies may deny its path.
    if (share := record.response.share) is not None and matches_any(share.path, query.paths):
        return msgspec.structs.replace(_build_access(record), **msgspec.structs.asdict(share))
    return _build_access(record) if matches_any(record.request.full_path, query.paths) else None


def matches_any(path: str, patterns: tuple[str, ...]) -> bool:
    """Return whether a path equals one of the patterns, or starts with one that ends with `*`."""
    return any(
        path.startswith(pattern[:-1]) if pattern.endswith("*") else path.rstrip("/") == pattern.rstrip("/")
        for pattern in patterns
    )


def _build_access(record: _Record) -> Access:
    auth, request = record.auth, record.request
    role, username = parse_login_metadata(auth.display_name, auth.metadata)
    return Access(
        time=format_time(record.time.timestamp()),
        request_id=request.id,
        operation=request.operation,
        path=request.full_path,
        allowed=not record.error if auth.policy_results is None else auth.policy_results.allowed,  # a login has none
        error=record.error,
        remote_address=request.remote_address,
        display_name=auth.display_name,
        entity_id=auth.entity_id,
        role=role,
        policies=auth.policies,
        namespace=request.namespace.path,
        username=username,
    )
