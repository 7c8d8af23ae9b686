"""Search the file of an audit device backwards for the requests to some paths.

A result is built from a fixed list of fields. It never has request or response data, tokens or accessors, so it is safe
to return even if the device has `log_raw`.
"""

import os
import stat
from collections.abc import Iterator
from datetime import datetime
from typing import Final

import msgspec

from strongroom_node.audit.devices.file import AllowedDirectories, get_file_path
from strongroom_node.audit.entry import ShareEvent
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.files import open_subdirectory

SCAN_BYTES_MAX: Final = 64 << 20
"""The most bytes that one search scans, about 25,000 requests. Most blocks need only one substring search."""

BLOCK_BYTES: Final = 256 << 10
"""The size of each read. It is small enough that the thread never holds the GIL for long."""

OUT_OF_ORDER_MARGIN_SECONDS: Final = 300.0
"""How far a search reads back past `start_time`, because nodes that share a file write their records out of order."""

NAMESPACE_DEPTH_MAX: Final = 8
"""Maximum nesting depth of namespaces, as in `namespaces/names.py`."""


class SearchQuery(msgspec.Struct, frozen=True):
    """One node's search criteria. A path that ends with `*` is a prefix. Times are Unix seconds, or 0 for no limit."""

    device: str
    paths: tuple[str, ...]
    start_time: float
    end_time: float
    limit: int
    position: tuple[int, int] | None = None
    """The file's inode number and the offset before which to continue; None starts at the end of the file."""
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


class SearchResult(msgspec.Struct, frozen=True):
    """One node's matches, newest first. `searched_from` is the time of the oldest record that the search reached."""

    accesses: tuple[Access, ...] = ()
    searched_from: str = ""
    position: tuple[int, int] | None = None
    error: str = ""
    has_namespaces: bool = False
    """False if the node runs an older version, which reports every request as being in the root namespace."""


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


def search_device(device: AuditDevice, directories: AllowedDirectories, query: SearchQuery) -> SearchResult:
    """Search this node's file of a device. This blocks, so run it on a thread. Failures are returned in `error`."""
    try:
        root, components = directories.split_path(get_searchable_file_path(device))
        directory = open_subdirectory(root, components[:-1])
        try:
            file = os.open(components[-1], os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=directory)
        finally:
            os.close(directory)
        try:
            return _search_file(file, device.options.get("prefix", "").encode(), query)
        finally:
            os.close(file)
    except BadRequest:
        return SearchResult(error="the file is outside this node's audit_file_dirs")
    except OSError as error:
        return SearchResult(error=f"the file cannot be read: {error.strerror}")


def _search_file(file: int, prefix: bytes, query: SearchQuery) -> SearchResult:
    status = os.fstat(file)
    inode, end = query.position or (status.st_ino, status.st_size)
    if not stat.S_ISREG(status.st_mode):
        return SearchResult(error="the file is not a regular file")
    if inode != status.st_ino or not 0 <= end <= status.st_size:
        return SearchResult(error="the file was rotated during the search")
    needles = {entity_id.encode() for entity_id in query.entity_ids} or {
        needle for path in query.paths for needle in _build_needles(path)
    }
    accesses: list[Access] = []
    searched_from = ""
    for offset, block in _read_blocks_backwards(file, end):
        for line_start, line in _select_lines(block, needles):
            record = _decode_record(line, prefix)
            if record is not None and (access := _match_record(record, query)) is not None:
                accesses.append(access)
                if len(accesses) == query.limit:
                    position = (inode, offset + line_start) if offset + line_start else None
                    return SearchResult(tuple(accesses), accesses[-1].time, position)
        if oldest := _decode_record(block.partition(b"\n")[0], prefix):
            searched_from = _format_time(oldest.time)
            if oldest.time.timestamp() < query.start_time - OUT_OF_ORDER_MARGIN_SECONDS:
                break
        if offset and end - offset >= SCAN_BYTES_MAX:
            return SearchResult(tuple(accesses), searched_from, (inode, offset))
    return SearchResult(tuple(accesses), searched_from)


def _build_needles(path: str) -> Iterator[bytes]:
    """Yield search strings. Every record for the path, with or without a trailing slash, contains at least one.

    A record holds its namespace's path and the rest of the path in separate fields. The namespace may have been
    deleted since, so every leading part of the path is a candidate.
    """
    yield b'"path":' + msgspec.json.encode(path.removesuffix("*").removesuffix("/"))[:-1]
    segments = path.split("/", NAMESPACE_DEPTH_MAX)
    for depth in range(1, len(segments)):
        yield b'"path":' + msgspec.json.encode("/".join(segments[:depth]) + "/")


def _read_blocks_backwards(file: int, end: int) -> Iterator[tuple[int, bytes]]:
    """Yield blocks of whole lines with their offsets, from `end` to the start of the file.

    A long line is never skipped: a client could otherwise hide a request by making it large.
    """
    size = BLOCK_BYTES
    while end > 0:
        start = max(end - size, 0)
        block = os.pread(file, end - start, start)
        first_line_start = block.find(b"\n", 0, -1) + 1 if start else 0
        if start and not first_line_start:
            size *= 2
            continue
        end, size = start + first_line_start, BLOCK_BYTES
        yield end, block[first_line_start:]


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
    try:
        return _DECODER.decode(line.removeprefix(prefix))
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
    return Access(
        time=_format_time(record.time),
        request_id=request.id,
        operation=request.operation,
        path=request.full_path,
        allowed=not record.error if auth.policy_results is None else auth.policy_results.allowed,  # a login has none
        error=record.error,
        remote_address=request.remote_address,
        display_name=auth.display_name,
        entity_id=auth.entity_id,
        role=_get_login_role(auth),
        policies=auth.policies,
        namespace=request.namespace.path,
    )


def _get_login_role(auth: _Auth) -> str:
    """Return the role that an auth method recorded in the token's metadata.

    Return "" for a token from the token store, because its creator can set any metadata and could forge a role.
    """
    is_from_token_store = auth.display_name.partition("-")[0] == "token"
    return "" if is_from_token_store else auth.metadata.get("role_name") or auth.metadata.get("role", "")


def _format_time(time: datetime) -> str:
    """Format a time with a fixed width, so that the strings sort chronologically."""
    return time.isoformat(timespec="microseconds").replace("+00:00", "Z")
