"""What a request is answered with."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

import msgspec

from strongroom_node.sdk.login import Renewal


@dataclass(slots=True)
class Secret:
    """Asks the core to lease what the response hands out.

    `ttl` and `max_ttl` are seconds, 0 meaning the mount's own; `internal` is stored with the lease and given
    back on renewal and revocation; `kind` names the engine's `SecretType`.
    """

    kind: str
    ttl: float = 0.0
    max_ttl: float = 0.0
    renewable: bool = True
    internal: dict[str, Any] = field(default_factory=dict, repr=False)
    lease_id: str = ""


@dataclass(slots=True)
class Auth:
    """The `auth` block of an answer: a token that was made or renewed, or the second factor that a login still needs.

    `client_token` is empty where it must not be shown. `lease_duration` is seconds.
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
    """What stands in for a wrapped response. `ttl` is seconds, `creation_time` RFC 3339."""

    token: str = field(repr=False)
    accessor: str
    ttl: int
    creation_time: str
    creation_path: str
    wrapped_accessor: str = ""


class Pieces(Protocol):
    """A body that is made while it is sent. Raises whatever keeps it from being made to its end.

    It holds nothing before the first piece is asked for.
    """

    def __aiter__(self) -> AsyncIterator[bytes]:
        """The pieces, in order; asked for as fast as the caller takes them.

        An empty one says that there is nothing yet. It keeps the connection, unless the server wants to end.
        """
        ...

    def close(self) -> None:
        """Let go of what it holds. Called once it has begun, whatever happens; idempotent."""
        ...


@dataclass(slots=True)
class Stream:
    """A body of any size, outside the envelope.

    One that breaks off cuts the connection, so that nobody takes it for whole.
    """

    pieces: Pieces
    content_type: str = "application/octet-stream"


JSON: Final = "application/json"


class Answer(msgspec.Struct, frozen=True):
    """A finished answer, which listeners write out and nodes pass on to each other as it is.

    With `pieces` the body is only the beginning, and the rest is made while it is sent.
    """

    status: int
    body: bytes = b""
    content_type: str = JSON
    headers: Mapping[str, str] | None = None
    pieces: Pieces | None = None

    def adding(self, headers: Mapping[str, str]) -> "Answer":
        """The same with further headers; those that are there stay."""
        return Answer(self.status, self.body, self.content_type, {**headers, **(self.headers or {})}, self.pieces)

    def __repr__(self) -> str:
        """Without what it says."""
        return f"<Answer {self.status}>"


class Response(msgspec.Struct):
    """An engine's answer; `None` instead of a response means "done, nothing to say" (204).

    `flat` repeats `data` at the top level, as several `sys/` answers do. `missing` marks data that describes an
    absence (404 with a full envelope, as a deleted KV v2 version). `status` overrides the usual code where
    Vault does so too (a batch with failed items is 400 with data).
    """

    data: dict[str, Any] | None = None
    login: Renewal | None = None
    """Of an auth method. The core makes a token of a `Login`, which `auth` then describes."""
    auth: Auth | None = None
    secret: Secret | None = None
    warnings: list[str] = msgspec.field(default_factory=list)
    wrap_info: WrapInfo | None = None
    wrap_ttl: float = 0.0
    raw: Answer | None = None
    """Sent as it is, outside the envelope. Its headers belong into `headers`, which the mount may limit."""
    stream: Stream | None = None
    headers: dict[str, str] = msgspec.field(default_factory=dict)
    flat: bool = False
    missing: bool = False
    status: int = 0
    lease_duration: int = 0
    """Seconds shown without a lease, as KV v1 does for `ttl`."""
    accessor: str = ""
    """Names what is inside without giving it away; told beside the wrapping token if the answer is wrapped."""
    source: object = None
    """The decoded record that `data` is made of. A path that names the same object again tells the same data."""
    mount_type: str = ""
    """Set by the core."""

    def warn(self, message: str) -> None:
        """Add a warning for the caller."""
        self.warnings.append(message)

    def __repr__(self) -> str:
        """Without what it tells."""
        return f"<Response {self.status or ''}>"


WARNING_HEADER: Final = "X-Strongroom-Warning"


def done_with_warning(text: str) -> Response:
    """Success without a body, where Vault tells no warnings: a header has it, which our command line prints."""
    header = {WARNING_HEADER: ascii(text)[1:-1]}  # a text may have any characters, a header has not
    return Response(raw=Answer(204, content_type=""), warnings=[text], headers=header)


def plain(value: object, status: int = 200, headers: dict[str, str] | None = None) -> Response:
    """JSON as other people's software expects it, without our envelope."""
    return Response(raw=Answer(status, msgspec.json.encode(value)), headers=headers or {})


def listing(keys: list[str], key_info: dict[str, Any] | None = None) -> Response | None:
    """The answer to a LIST; `None` keys nothing: an empty list is answered as not found by the core."""
    data: dict[str, Any] = {}
    if keys:
        data["keys"] = keys
    if key_info:
        data["key_info"] = key_info
    return Response(data=data)
