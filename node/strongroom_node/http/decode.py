"""Decode a complete HTTP message into the core's `Request`. All input is untrusted, and decoding takes linear time."""

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from multidict import CIMultiDictProxy

from strongroom_node.http.deferred_body import DeferredBody
from strongroom_node.http.errors import DotSegmentError, HTTPLayerError, TrailingSlashError
from strongroom_node.http.fields import decode_unauthenticated_body, is_form, is_neither_json_nor_form
from strongroom_node.http.forms import parse_form_pairs
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.wire.head import RequestHead, RequestOptions
from strongroom_node.namespaces.names import normalize_namespace_path
from strongroom_node.sdk.internal import scim
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.sdk.path import VERBS
from strongroom_node.sdk.request import LISTS, Operation, Request, is_object
from strongroom_storage.crypto.entropy import UUIDSource

PATH_BYTES_MAX: Final = 4096
"""Limit on the decoded path. Storage keys are limited to 500 bytes; the longest other paths are OCSP requests."""
SEGMENTS_MAX: Final = 128
SNAPSHOT_PARAMETERS: Final = frozenset({"read_snapshot_id", "recover_snapshot_id"})
SNAPSHOT_HEADERS: Final = frozenset({"X-Vault-Recover-Snapshot-Id", "X-Vault-Recover-Source-Path"})
"""The parameters and headers with which Vault Enterprise reads from a snapshot. A request that has one is rejected.

Ignoring them would read or overwrite live data instead of a backup.
"""

_WRITE_OPERATIONS: Final = {"POST": Operation.UPDATE, "PUT": Operation.UPDATE, "PATCH": Operation.PATCH}
_BODILESS_OPERATIONS: Final = {
    "DELETE": Operation.DELETE,
    "HEAD": Operation.HEAD,
    "HELP": Operation.HELP,
    "LIST": Operation.LIST,
    "SCAN": Operation.SCAN,
}
_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"", "0", "f", "F", "FALSE", "false", "False"})
_MERGE_PATCH: Final = "application/merge-patch+json"
_PLAIN_PATH: Final = re.compile(r"(?:/[\w~-][\w.~-]*+)++/?", re.ASCII)
"""Matches a path that needs no percent-decoding and no further checks, as most paths do."""
_PLAIN_PATH_CHARACTERS_MAX: Final = 2 * SEGMENTS_MAX
"""Length below which a plain path cannot exceed `SEGMENTS_MAX`: each segment takes at least two characters."""
_UNPRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_new_request_id: Final = UUIDSource()
"""Generates request IDs, which must be unique but need not be secret. Call it only on the event loop thread."""


def split_target(target: str) -> tuple[str, str]:
    """Split a request target into the decoded path, with its leading slash, and the raw query.

    Raises HTTPLayerError 400 for a path that is too long or contains control characters or `.` and `..` segments.
    """
    raw_path, _, query = target.partition("?")
    if len(raw_path) < _PLAIN_PATH_CHARACTERS_MAX and _PLAIN_PATH.fullmatch(raw_path) is not None:
        return raw_path, query
    if not raw_path.startswith("/"):
        raise HTTPLayerError(400, "the request target must be a path")
    if len(raw_path) > 3 * PATH_BYTES_MAX or raw_path.count("/") > SEGMENTS_MAX:
        raise HTTPLayerError(400, f"path too long: at most {PATH_BYTES_MAX} bytes in {SEGMENTS_MAX} segments")
    path = raw_path
    if "%" in raw_path or not raw_path.isascii():
        try:
            path = unquote_to_bytes(raw_path).decode()
        except UnicodeError:
            raise HTTPLayerError(400, "path is not UTF-8") from None
    if len(path.encode(errors="surrogatepass")) > PATH_BYTES_MAX or path.count("/") > SEGMENTS_MAX:
        raise HTTPLayerError(400, f"path too long: at most {PATH_BYTES_MAX} bytes in {SEGMENTS_MAX} segments")
    if _UNPRINTABLE.search(path) is not None:
        raise HTTPLayerError(400, "path contains non-printable characters")
    if "/." in path and any(part in {".", ".."} for part in path.split("/")):
        raise DotSegmentError
    return path, query


def parse_query(query: str) -> dict[str, Any]:
    """Parse a query string. A repeated parameter becomes a list."""
    if not query:
        return {}
    parameters: dict[str, Any] = {}
    try:
        pairs = parse_form_pairs(query.encode())
    except ValueError:
        raise HTTPLayerError(400, "failed to parse the query") from None
    for name, value in pairs:
        if name in parameters:
            previous = parameters[name]
            parameters[name] = [*previous, value] if isinstance(previous, list) else [previous, value]
        else:
            parameters[name] = value
    return parameters


def parse_request_options(headers: CIMultiDictProxy[str]) -> RequestOptions:
    """Read the token, the namespace and the response-wrapping options from the headers. Raises HTTPLayerError 400."""
    _reject_snapshot_access(SNAPSHOT_HEADERS, headers)
    namespace = headers.get("X-Vault-Namespace")
    wrap_ttl = headers.get("X-Vault-Wrap-TTL")
    return RequestOptions(
        extract_token(headers),
        normalize_namespace_path(namespace) if namespace else "",
        0.0 if wrap_ttl is None else _parse_wrap_ttl(wrap_ttl),
        "" if wrap_ttl is None else headers.get("X-Vault-Wrap-Format", ""),
    )


def _reject_snapshot_access(names: frozenset[str], values: Mapping[str, Any]) -> None:
    for name in names:
        if values.get(name):
            raise HTTPLayerError(400, f"{name} is not supported: restore the snapshot on another cluster to read it")


def extract_token(headers: CIMultiDictProxy[str]) -> str:
    """Return a request's token. `X-Vault-Token` takes precedence over a bearer token."""
    token = headers.get("X-Vault-Token")
    if token:
        return token
    authorization = headers.get("Authorization")
    if authorization is not None and authorization[:7].lower() == "bearer ":
        return authorization[7:].strip()
    return ""


def build_request(
    head: RequestHead, body: bytes, path: str, query: str, settings: ListenerSettings, remote: tuple[str, int]
) -> Request:
    """Build the core's request. `path` is relative to `/v1/`. Raises HTTPLayerError."""
    headers = head.headers
    method = head.method
    fields = parse_query(query) if query else {}
    if fields:
        _reject_snapshot_access(SNAPSHOT_PARAMETERS, fields)
    deferred_body = None
    operation = _WRITE_OPERATIONS.get(method)
    if operation is not None:
        if method == "PATCH":
            _require_patch_type(headers.get("Content-Type", ""), path)
        if path.endswith("/"):
            raise TrailingSlashError
        data = {}
        content_type = headers.get("Content-Type", "")
        if is_object(body) or is_form(body, content_type) or (body and is_neither_json_nor_form(content_type)):
            deferred_body = DeferredBody(body, content_type, settings.json_limits)
        elif body:  # `null` or invalid JSON, which can be rejected without a token
            data = decode_unauthenticated_body(body, content_type)
    else:
        operation = Operation.READ if method == "GET" and not fields else _resolve_operation(method, fields)
        data = fields
        if operation in LISTS and not path.endswith("/"):
            path += "/"
    options = head.options
    if options is None:
        options = head.options = parse_request_options(headers)
    return Request(
        operation,
        path,
        data,
        _new_request_id(),
        options.token,
        remote[0],
        remote[1],
        headers,
        fields,
        options.namespace,
        body,
        options.wrap_ttl,
        options.wrap_format,
        unread=deferred_body,
    )


def _resolve_operation(method: str, fields: dict[str, Any]) -> Operation:
    """Return the operation for a method without a body.

    If the query parameter `list`, `scan` or `help` selects the operation, remove that parameter from `fields`.
    """
    if method in _BODILESS_OPERATIONS:
        return _BODILESS_OPERATIONS[method]
    if method != "GET":
        raise HTTPLayerError(405, verbs=VERBS)
    for name, operation in (("help", Operation.HELP), ("list", Operation.LIST), ("scan", Operation.SCAN)):
        if (value := fields.get(name)) is None:
            continue
        if isinstance(value, list):  # use the first value, as Go does
            value = value[0]
        if value in _TRUE:
            del fields[name]
            return operation
        if value not in _FALSE:
            raise HTTPLayerError(400)
    return Operation.READ


def _require_patch_type(content_type: str, path: str) -> None:
    """Require a merge patch, except for SCIM, which has its own patch format. A namespace may precede its path."""
    media_type = content_type.split(";", 1)[0].strip().lower()
    if media_type != _MERGE_PATCH and f"/{scim.BASE_PATH}" not in f"/{path}":
        raise HTTPLayerError(415, f"PATCH requires Content-Type of {_MERGE_PATCH}, provided {content_type[:100]!r}")


def _parse_wrap_ttl(text: str) -> float:
    try:
        seconds = parse_duration(text)
    except DurationInvalid:
        raise HTTPLayerError(400, "error parsing X-Vault-Wrap-TTL: not a duration") from None
    if seconds < 0:
        raise HTTPLayerError(400, "requested wrap ttl cannot be negative")
    return seconds
