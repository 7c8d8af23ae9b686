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
from strongroom_node.audit.entry import PENDING_WARNING, ApprovalHold, ShareEvent
from strongroom_node.audit.files.coverage import RecordStamp, UncoveredPeriod, clip_periods, format_time
from strongroom_node.audit.files.file_set import ATTEMPTS_MAX, LogFileSet, describe_error
from strongroom_node.audit.files.scan import BackwardScan, LogChanged, ScanPosition
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.files import open_subdirectory

NAMESPACE_DEPTH_MAX: Final = 8
"""Maximum nesting depth of namespaces, as in `namespaces/names.py`."""

MOUNT_DEPTH_MAX: Final = NAMESPACE_DEPTH_MAX + 8
"""How many leading segments of a path are tried as the path of a former mount."""

CANDIDATES_MAX: Final = 1000
"""How many share links of an unknown mount a page returns in addition to its matches."""


class SearchQuery(msgspec.Struct, frozen=True):
    """One node's search criteria. A path that ends with `*` is a prefix. Times are Unix seconds, or 0 for no limit."""

    device: str
    paths: tuple[str, ...]
    start_time: float
    end_time: float
    limit: int
    position: ScanPosition | None = None
    """Where to continue; None starts at the end of the log. Only the node that returned a position interprets it."""
    keywords: tuple[str, ...] = msgspec.field(name="entity_ids", default=())
    """If set, only records that contain one of these strings are searched. The caller checks the entries."""
    mount_points: dict[str, str] = {}
    """Current mount paths by accessor. A record of such a mount also matches under that path."""
    reports_start: bool = True
    """Whether the period before the node's first record is uncovered. False if the caller compares all nodes' logs."""


class Access(msgspec.Struct, frozen=True):
    """One audited request. `path` starts at the root namespace; `namespace` ends with a slash, or is empty.

    An operation on a share link has the path of the shared secret, and the link's `shared_by` and `shared_at`.
    A request that is `held` was allowed only with an approval, and did not run. `reason` is its sender's.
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
    mount_point: str = ""
    mount_accessor: str = ""
    held: bool = False
    reason: str = ""

    @property
    def is_share_without_mount(self) -> bool:
        """Whether this is an operation on a link of release 0.6.0, which did not record the secret's mount."""
        return bool(self.shared_at) and not self.mount_accessor

    def rebase_path(self, mount_point: str) -> str:
        """Return the path that the request would have if its mount were at `mount_point`."""
        if self.path.startswith(self.mount_point):
            return mount_point + self.path.removeprefix(self.mount_point)
        return mount_point.removesuffix("/") if f"{self.path}/" == self.mount_point else self.path

    def iter_possible_moves(self, mount_point: str) -> Iterator[tuple[str, str]]:
        """Yield each leading part of the path, and the path that results if that part has moved to `mount_point`."""
        segments = self.path.split("/", MOUNT_DEPTH_MAX)
        for depth in range(1, len(segments)):
            yield "/".join(segments[:depth]) + "/", mount_point + "/".join(segments[depth:])


class LogOrigin(msgspec.Struct, frozen=True):
    """The oldest record in a node's files, the chain that the node writes now, and when its process started."""

    first: RecordStamp
    current_chain: str = ""
    process_start_time: float = 0.0


class SearchResult(msgspec.Struct, frozen=True):
    """One node's matches, newest first. `searched_from` is the time of the oldest record that the search reached."""

    accesses: tuple[Access, ...] = ()
    searched_from: str = ""
    position: ScanPosition | None = None
    error: str = ""
    has_namespaces: bool = False
    """Unused. A released struct keeps its fields."""
    uncovered: tuple[UncoveredPeriod, ...] | None = None
    """None if the search failed."""
    remaining_bytes: int = 0
    origin: LogOrigin | None = None
    """None if the search failed."""
    candidates: tuple[Access, ...] = ()
    """Operations on share links that match only if their unknown mount is one of `mount_points`."""
    interruptions: tuple[tuple[str, UncoveredPeriod], ...] = ()
    """Those of `uncovered` in which a chain seems to end, each with that chain's ID."""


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
    mount_point: str = ""
    mount_accessor: str = ""

    @property
    def full_path(self) -> str:
        return self.namespace.path + self.path


class _Response(msgspec.Struct, frozen=True):
    share: ShareEvent | None = None
    approval: ApprovalHold | None = None
    warnings: tuple[str, ...] = ()

    @property
    def is_held(self) -> bool:
        return self.approval is not None or self.warnings == (PENDING_WARNING,)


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
    needles = {keyword.encode() for keyword in query.keywords} or set(_build_needles(query))
    accesses: list[Access] = []
    candidates: list[Access] = []  # these do not count toward the limit, or the cursor would reveal denied names

    def search_block(block: bytes) -> int | None:
        for line_start, line in _select_lines(block, needles):
            entries = _list_entries(_decode_record(line, prefix), query)
            if access := next((entry for entry in entries if _matches_query(entry, query)), None):
                accesses.append(access)
            else:
                candidates.extend(entry for entry in entries if _is_candidate(entry, query))
            if len(accesses) == query.limit or len(candidates) == CANDIDATES_MAX:
                return line_start
        return None

    scan = BackwardScan(file_set, query.start_time, search_block)
    scan.run(query.position, latest)
    start_periods = [scan.start_period] if scan.start_period and query.reports_start else []
    return SearchResult(
        tuple(accesses),
        format_time(scan.oldest_time),
        scan.position,
        uncovered=clip_periods(scan.uncovered + start_periods, query.start_time, query.end_time),
        remaining_bytes=scan.remaining_bytes,
        origin=LogOrigin(scan.first),
        candidates=tuple(candidates),
        interruptions=tuple(
            (chain, clipped)
            for chain, period in scan.interruptions
            for clipped in clip_periods([period], query.start_time, query.end_time)
        ),
    )


def _build_needles(query: SearchQuery) -> Iterator[bytes]:
    """Yield search strings, of which every matching record contains at least one.

    Only a path's last segment is certain: a record has its namespace in another field, and its mount may have moved.
    """
    for path in query.paths:
        stem = path.removesuffix("*").rstrip("/")
        segment = msgspec.json.encode(stem.rpartition("/")[2])[1:-1]
        yield from (b'"path":"' + segment, b"/" + segment)
        if any(mount_point.startswith(stem) for mount_point in query.mount_points.values()):
            accessor = next(iter(query.mount_points)) if len(query.mount_points) == 1 else ""
            yield from (b'"mount_accessor":"' + accessor.encode(), b'"shared_at":')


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


def _list_entries(record: _Record | None, query: SearchQuery) -> list[Access]:
    """Return the entries that a record can be reported as. Only a response record holds both request and outcome."""
    if record is None or record.type != "response":
        return []
    time = record.time.timestamp()
    if time < query.start_time or 0 < query.end_time < time:
        return []
    access = _build_access(record)
    # A search for `sys/wrapping/` does not reveal the secret: the caller's policies may deny its path.
    share = record.response.share
    return [access] if share is None else [msgspec.structs.replace(access, **msgspec.structs.asdict(share)), access]


def _matches_query(access: Access, query: SearchQuery) -> bool:
    mount_point = query.mount_points.get(access.mount_accessor, access.mount_point)
    return any(matches_any(path, query.paths) for path in {access.path, access.rebase_path(mount_point)})


def _is_candidate(access: Access, query: SearchQuery) -> bool:
    return access.is_share_without_mount and any(
        matches_any(path, query.paths)
        for mount_point in query.mount_points.values()
        for _, path in access.iter_possible_moves(mount_point)
    )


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
        mount_point=request.mount_point,
        mount_accessor=request.mount_accessor,
        held=record.response.is_held,
        reason=record.response.approval.reason if record.response.approval else "",
    )
