"""The request as it passes through the node."""

from collections.abc import AsyncIterator, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sdk.parsing.credential_headers import is_bearer_authorization, is_credential_header
from strongroom_node.sdk.token import TokenEntry


class DeletedKind(StrEnum):
    """What was deleted. The value is sent to other nodes."""

    VERSION = "version"
    SECRET = "secret"
    MOUNT = "mount"


class DeletedTarget(NamedTuple):
    """A deleted object that a request has addressed. A mount has its path, and the Unix time of its deletion."""

    kind: DeletedKind
    mount_path: str = ""
    deleted_at: float = 0.0


class Operation(StrEnum):
    """The operation requested on a path. LIST and SCAN paths end with a slash."""

    READ = "read"
    HEAD = "header"  # Vault's name for it, which audit records show
    CREATE = "create"
    UPDATE = "update"
    PATCH = "patch"
    DELETE = "delete"
    LIST = "list"
    SCAN = "scan"
    HELP = "help"
    RENEW = "renew"
    REVOKE = "revoke"
    ROLLBACK = "rollback"


WRITES = frozenset({Operation.CREATE, Operation.UPDATE, Operation.PATCH})
LISTS = frozenset({Operation.LIST, Operation.SCAN})

_LEADING_WHITESPACE_BYTES_MAX: Final = 64
"""Maximum whitespace before a JSON object."""


def is_object(body: bytes) -> bool:
    """Return whether a body looks like a JSON object, regardless of its content type."""
    return body[:1] == b"{" or body[:_LEADING_WHITESPACE_BYTES_MAX].lstrip().startswith(b"{")


class Upload(Protocol):
    """A streamed request body of any size, which is not read from the connection until it is iterated.

    If the body arrives incomplete, reading raises an error that is returned to the caller.
    """

    @property
    def length(self) -> int | None:
        """Return the declared length in bytes, or None if the client declared none."""
        ...

    def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the chunks in order."""
        ...


class DeferredBody(Protocol):
    """A request body that is decoded only after authentication."""

    def has_media_type(self, media_types: frozenset[str], *, is_authenticated: bool) -> bool:
        """Return whether the body has one of these media types. Raises RequestTooLarge, as `decode` does."""
        ...

    async def decode(self, *, is_authenticated: bool) -> dict[str, Any]:
        """Decode the body's fields. A caller without a valid token has a lower size limit. Raises RequestError."""
        ...

    async def read_forwarded_fields(self) -> dict[str, Any]:
        """Return the fields that must accompany the raw body when it is forwarded. Raises RequestError."""
        ...


class LeaseTerms(NamedTuple):
    """The lease that is being renewed or revoked. Times are Unix seconds, and `ttl` is the one granted last."""

    id: str = ""
    issue_time: float = 0.0
    ttl: float = 0.0
    max_ttl: float = 0.0
    renewable: bool = False
    is_revoked_early: bool = False
    """Whether the lease is being revoked before its expiry."""


class Call(msgspec.Struct):
    """A request as received over HTTP. It is forwarded between nodes in this field order, so add new fields last.

    `path` is the full path below `/v1/`. `data` is the decoded body, or the query of a read, list or delete.
    """

    operation: Operation
    path: str
    data: dict[str, Any] = {}
    id: str = ""
    token: str = ""
    remote_address: str = ""
    remote_port: int = 0
    headers: Mapping[str, str] = {}
    """All request headers. Engines and auth methods must use `header` instead."""
    query: dict[str, Any] = {}
    namespace: str = ""
    body: bytes = b""
    wrap_ttl: float = 0.0
    wrap_format: str = ""
    client_certificate: bytes = b""
    """The TLS client certificate in DER. The client has proved possession of the key, but trust is not yet verified."""
    client_chain: tuple[bytes, ...] = ()
    """The other certificates that the client sent, in DER."""

    def __repr__(self) -> str:
        """Omit the token and other secrets."""
        return f"<{type(self).__name__} {self.id}: {self.operation} {self.path}>"


class Request(Call):
    """A `Call` with the state that the pipeline's steps add.

    `relative` is the part of the path below the mount. `fields` holds the declared fields that the caller provided,
    converted to their types. It includes URL captures, which take precedence over the body.
    """

    upload: Upload | None = None
    """Replaces `body` on the few paths that accept a body of any size."""
    unread: DeferredBody | None = None
    """The body that has yet to be decoded into `data`; None once `data` is complete."""

    resolved_namespace: Namespace = ROOT_NAMESPACE
    """The namespace that handles the request. Once it is set, `path` is relative to it."""
    mount: Mount | None = None
    declaration: Path | None = None
    relative: str = ""
    fields: dict[str, Any] = {}
    auth: TokenEntry | None = None
    identity_policies: tuple[str, ...] = ()
    is_allowed: bool | None = None
    """The result of the policy check; None before the check."""
    granting_policies: tuple[str, ...] = ()
    """The policies that allowed the request."""
    granting_namespaces: tuple[Namespace, ...] = ()
    """The namespace of each granting policy; empty if all belong to the token's namespace."""
    page_limit: int = 0
    """The maximum number of names that policies allow in a list response; 0 for no limit."""
    audited: Any = None
    """State that audit logging keeps between writing the request entry and the response entry."""
    secret_data: dict[str, Any] = {}
    """For RENEW and REVOKE: the internal data that the engine stored with the lease."""
    index: int = 0
    """The index of this request's latest write; 0 if it wrote nothing."""
    lead: int = 0
    """The Raft term in which a forwarded request may write.

    The term is set only if the forwarding node can find the request's writes in the log. Otherwise it is 0.
    """
    written: tuple[str, ...] = ()
    """Storage keys that this request wrote on a node that then failed to respond; see `Path.rebuild_response`."""
    is_forwarded: bool = False
    """Whether another process handled the request."""
    increment: float = 0.0
    """For RENEW: the requested increment in seconds; 0 if none was given."""
    has_effect: bool = False
    """Set after handling if the request changed something or may still do so, even if the request failed."""
    stores_input: bool = False
    """Whether this is a revocation that stores data from the caller, such as a certificate that was not stored before.

    Such a request may exceed the namespace's storage quota (`max_bytes`) by at most `REVOCATION_OVER_QUOTA_BYTES_MAX`.
    """
    uses_all_data: bool = False
    """Set by a handler that passed undeclared fields on to an external plugin, so that they cause no warning."""
    operation_token: TokenEntry | None = None
    """On a secondary site: the entry of `token`, if that is the DR operation token and is valid for the path."""
    lease: LeaseTerms | None = None
    """For RENEW and REVOKE of a secret: its lease."""
    met_conditions: frozenset[object] = frozenset()
    """The approvals, MFA methods and list filters that the pipeline enforces; see `Decision.conditions`."""
    approval: Any = None
    """State of the approval step, for a request that needs approval or that runs an approved one."""
    is_inline_login: bool = False
    """Whether this is an inline authentication: a login that was sent in the headers of another request."""
    inline_entry: TokenEntry | None = None
    """The token that an inline login created. It then authenticates the request that carried the login."""
    has_sudo: bool = False
    """Whether the policy check found `sudo` on the path, for a handler that needs it only for some writes."""
    failure_reason: str = ""
    """Why a login has failed, which its caller is not told; see `note_failure`."""
    deleted_target: DeletedTarget | None = None
    """What a failed request has addressed, if that existed and was deleted. Only operators see it."""

    def get(self, name: str, default: Any = None) -> Any:
        """Return the field's value, falling back to its declared default and then to `default`."""
        value = self.fields.get(name)
        if value is not None:
            return value
        field_declaration = None if self.declaration is None else self.declaration.fields.get(name)
        return (
            default
            if field_declaration is None or field_declaration.default is None
            else field_declaration.default_value()
        )

    def header(self, name: str) -> str:
        """Return a passthrough header of the mount, or "" if it is absent or carries the caller's credentials."""
        if is_credential_header(name):
            return ""
        passthrough_names = () if self.mount is None else self.mount.config.passthrough_request_headers
        value = self.headers.get(name, "") if name.lower() in (allowed.lower() for allowed in passthrough_names) else ""
        return "" if (self.token and self.token in value) or is_bearer_authorization(name, value) else value

    @property
    def page(self) -> tuple[str, int]:
        """Return `after` and `limit` of a LIST. A limit below 1 becomes -1, which the store treats as no limit."""
        limit = int(self.get("limit", -1))
        return str(self.get("after", "")), limit if limit > 0 else -1

    def has(self, name: str) -> bool:
        """Return whether the caller provided the field."""
        return name in self.fields


# `path` imports this module. Above `Request`, even a lazy import would run when the struct is defined.
lazy from strongroom_node.sdk.path import Path  # noqa: E402
