"""Response types."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

import msgspec

from strongroom_node.sdk.login import Renewal


@dataclass(slots=True)
class Secret:
    """Instructs the core to attach a lease to the response.

    `ttl` and `max_ttl` are in seconds; 0 selects the mount's value. `internal` is stored with the lease and passed back
    on renewal and revocation. `kind` names the engine's `SecretType`.
    """

    kind: str
    ttl: float = 0.0
    max_ttl: float = 0.0
    renewable: bool = True
    internal: dict[str, Any] = field(default_factory=dict, repr=False)
    lease_id: str = ""


@dataclass(slots=True)
class Auth:
    """The `auth` block of a response: a created or renewed token, or the MFA requirement of a pending login.

    `client_token` is empty where it must not be revealed. `lease_duration` is in seconds.
    """

    client_token: str = field(default="", repr=False)
    accessor: str = ""
    policies: list[str] = field(default_factory=list)
    token_policies: list[str] = field(default_factory=list)
    identity_policies: list[str] = field(default_factory=list)
    no_default_policy: bool = False
    display_name: str = ""
    metadata: dict[str, str] = field(default_factory=dict)
    lease_duration: int = 0
    renewable: bool = False
    entity_id: str = ""
    token_type: str = "default"
    orphan: bool = False
    num_uses: int = 0
    mfa_requirement: dict[str, Any] | None = None


@dataclass(slots=True)
class WrapInfo:
    """The `wrap_info` block that replaces a wrapped response. `ttl` is in seconds, `creation_time` in RFC 3339."""

    token: str = field(repr=False)
    accessor: str
    ttl: int
    creation_time: str
    creation_path: str
    wrapped_accessor: str = ""


class ChunkedBody(Protocol):
    """A response body that is produced while it is sent. Iteration raises if the body cannot be completed.

    It holds no resources until the first chunk is requested.
    """

    def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the chunks in order, as fast as the client consumes them.

        An empty chunk means that no data is ready yet. It keeps the connection open, unless the server is stopping.
        """
        ...

    def close(self) -> None:
        """Release the body's resources. Always called once iteration has started; must be idempotent."""
        ...


@dataclass(slots=True)
class Stream:
    """A streamed response body of any size, without Vault's JSON envelope. `pieces` yields its chunks.

    If the stream fails, the connection is aborted so that the client cannot mistake the body for complete.
    """

    pieces: ChunkedBody
    content_type: str = "application/octet-stream"


JSON: Final = "application/json"

WEBSOCKET: Final = "websocket"
"""The `content_type` of a stream of WebSocket frames; see `sdk/internal/websocket_stream.py`."""


class EncodedResponse(msgspec.Struct, frozen=True):
    """An encoded HTTP response, which listeners write and nodes relay unchanged.

    With `pieces`, the response is chunked: `body` is only its first part, and `pieces` yields the remaining chunks.
    """

    status: int
    body: bytes = b""
    content_type: str = JSON
    headers: Mapping[str, str] | None = None
    pieces: ChunkedBody | None = None

    def with_headers(self, headers: Mapping[str, str]) -> EncodedResponse:
        """Return a copy with additional headers. Existing headers take precedence."""
        return EncodedResponse(
            self.status, self.body, self.content_type, {**headers, **(self.headers or {})}, self.pieces
        )

    def __repr__(self) -> str:
        """Omit the body and the headers."""
        return f"<EncodedResponse {self.status}>"


class Response(msgspec.Struct):
    """An engine's response. A handler returns `None` instead for success without content (204)."""

    data: dict[str, Any] | None = None
    login: Renewal | None = None
    """Set by an auth method. For a `Login`, the core creates a token and describes it in `auth`."""
    auth: Auth | None = None
    secret: Secret | None = None
    warnings: list[str] = msgspec.field(default_factory=list)
    wrap_info: WrapInfo | None = None
    wrap_ttl: float = 0.0
    raw: EncodedResponse | None = None
    """Sent unchanged, outside the envelope. Put its headers in `headers`, which the mount may restrict."""
    stream: Stream | None = None
    headers: dict[str, str] = msgspec.field(default_factory=dict)
    flat: bool = False
    """Whether the members of `data` are repeated at the top level of the envelope, as in several `sys/` responses."""
    missing: bool = False
    """Whether the status is 404 although the response has a full envelope, as for a deleted KV v2 version."""
    status: int = 0
    """Overrides the HTTP status to match Vault. For example, a batch with failed items returns 400 and has data."""
    lease_duration: int = 0
    """A duration in seconds that is reported without a lease, as KV v1 does for `ttl`."""
    accessor: str = ""
    """Identifies the contents without revealing them; returned with the wrapping token if the response is wrapped."""
    source: object = None
    """The decoded record that `data` was built from. The audit log uses it to validate its cache of hashed data.

    Two responses for one path that have the same `source` object must therefore have the same `data`.
    """
    mount_type: str = ""
    """The type of the mount that handled the request. Set by the core."""

    def warn(self, message: str) -> None:
        """Add a warning for the caller."""
        self.warnings.append(message)

    def __repr__(self) -> str:
        """Omit the contents."""
        return f"<Response {self.status or ''}>"


WARNING_HEADER: Final = "X-Strongroom-Warning"
APPROVAL_HEADER: Final = "X-Strongroom-Approval"
ETAG_HEADER: Final = "ETag"


def build_warning_response(text: str) -> Response:
    """Return a 204 with the warning `text` in a header, which our CLI prints. Use it where Vault returns no body."""
    header = {WARNING_HEADER: text.encode("unicode_escape").decode()}  # a header cannot hold arbitrary characters
    return Response(raw=EncodedResponse(204, content_type=""), warnings=[text], headers=header)


def build_plain_response(value: object, status: int = 200, headers: dict[str, str] | None = None) -> Response:
    """Return plain JSON without the envelope, for third-party protocols."""
    return Response(raw=EncodedResponse(status, msgspec.json.encode(value)), headers=headers or {})


def build_top_level_response(data: dict[str, Any]) -> Response:
    """Return a response whose envelope repeats the members of `data` at its top level, as in much of `sys/`."""
    return Response(data=data, flat=True)


def build_not_found_response(data: dict[str, Any] | None = None, warnings: list[str] | None = None) -> Response:
    """Return a 404 that has a full envelope instead of an error, as for a deleted KV v2 version."""
    return Response(data=data, warnings=warnings or [], missing=True)


def listing(keys: list[str], key_info: dict[str, Any] | None = None) -> Response | None:
    """Build a LIST response. The core turns an empty list into a 404."""
    data: dict[str, Any] = {}
    if keys:
        data["keys"] = keys
    if key_info:
        data["key_info"] = key_info
    return Response(data=data)
