"""A request on its way through the node."""

from collections.abc import AsyncIterator, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

if TYPE_CHECKING:
    from strongroom_node.sdk.mount import Mount
    from strongroom_node.sdk.path import Path
    from strongroom_node.sdk.token import TokenEntry


class Operation(StrEnum):
    """What is asked of a path. LIST and SCAN paths end with a slash."""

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

_BLANK_BYTES_MAX: Final = 64
"""White space that may stand before a JSON object."""


def is_object(body: bytes) -> bool:
    """True if a body looks like a JSON object, whatever its type says."""
    return body[:_BLANK_BYTES_MAX].lstrip().startswith(b"{")


class Upload(Protocol):
    """A body that is still on its way, of any size; it waits at the door until it is asked for.

    Reading raises an error, which the caller is told, if it does not arrive whole.
    """

    @property
    def length(self) -> int | None:
        """How many bytes were announced; None if that was not said."""
        ...

    def __aiter__(self) -> AsyncIterator[bytes]:
        """What arrives, in order."""
        ...


class Unread(Protocol):
    """A body that is decoded when it is known who has sent it."""

    def is_one_of(self, media_types: frozenset[str], *, is_known: bool) -> bool:
        """True if the body has one of these types. Raises RequestTooLarge, as `read` does."""
        ...

    async def read(self, *, is_known: bool) -> dict[str, Any]:
        """Its fields; only a small body may be that of somebody without a valid token. Raises RequestError."""
        ...

    async def pass_on(self) -> dict[str, Any]:
        """What another node that gets the body needs beside it. Raises RequestError."""
        ...


class Call(msgspec.Struct):
    """What came over HTTP. This is all that one node sends another of a request, in this order: new fields come last.

    `path` is the whole path below `/v1/`. `data` is the decoded body, or the query of a read, list or delete.
    """

    operation: Operation
    path: str
    data: dict[str, Any] = {}
    id: str = ""
    token: str = ""
    remote_address: str = ""
    remote_port: int = 0
    headers: Mapping[str, str] = {}
    """All that were sent. Engines and auth methods ask `header` instead."""
    query: dict[str, Any] = {}
    namespace: str = ""
    body: bytes = b""
    wrap_ttl: float = 0.0
    wrap_format: str = ""
    client_certificate: bytes = b""
    """What the client showed in TLS, in DER. It has the key; whether to trust the certificate is for others to say."""
    client_chain: tuple[bytes, ...] = ()
    """Further certificates that it sent along, in DER."""

    def __repr__(self) -> str:
        """Without the token and what else is secret."""
        return f"<{type(self).__name__} {self.id}: {self.operation} {self.path}>"


class Request(Call):
    """A call, and what the steps of the pipeline find out about it.

    `relative` is the part of the path below the mount. `fields` are the declared fields that were given, in
    their declared types; URL captures are among them and win over the body.
    """

    upload: Upload | None = None
    """In place of `body` on the few paths that take one of any size."""
    unread: Unread | None = None
    """What `data` is still to be made of; None if it is complete."""

    mount: "Mount | None" = None
    declaration: "Path | None" = None
    relative: str = ""
    fields: dict[str, Any] = {}
    auth: "TokenEntry | None" = None
    identity_policies: tuple[str, ...] = ()
    is_allowed: bool | None = None
    """What the policies said; None before they were asked."""
    granting_policies: tuple[str, ...] = ()
    """Those that said so."""
    page_limit: int = 0
    """How many names policies let a list have; 0 for any number."""
    audited: Any = None
    """What the audit keeps from the entry of a request to that of its answer."""
    secret_data: dict[str, Any] = {}
    """For RENEW and REVOKE: the internal data that the engine stored with the lease."""
    index: int = 0
    """Index of the newest change that this request made, 0 for none."""
    lead: int = 0
    """Of a request that another node has sent and can find in the log: the term of the lead in which it may write."""
    written: tuple[str, ...] = ()
    """The keys of the store that this request has written on a node that could not answer it; see `Path.again`."""
    is_forwarded: bool = False
    """Whether another process has answered."""
    increment: float = 0.0
    """For RENEW: how many seconds the caller asks for; 0 when it did not say."""

    def get(self, name: str, default: Any = None) -> Any:
        """The field's value, else its declared default, else `default`."""
        value = self.fields.get(name)
        if value is not None:
            return value
        declared = None if self.declaration is None else self.declaration.fields.get(name)
        return default if declared is None or declared.default is None else declared.default_value()

    def header(self, name: str) -> str:
        """A header that the mount may see; empty if it was not sent, or holds the caller's token."""
        passed = () if self.mount is None else self.mount.config.passthrough_request_headers
        value = self.headers.get(name, "") if name.lower() in (one.lower() for one in passed) else ""
        return "" if self.token and self.token in value else value

    @property
    def page(self) -> tuple[str, int]:
        """`after` and `limit` of a LIST, as the store takes them; every limit below 1 means all."""
        limit = int(self.get("limit", -1))
        return str(self.get("after", "")), limit if limit > 0 else -1

    def has(self, name: str) -> bool:
        """True if the caller gave the field."""
        return name in self.fields
