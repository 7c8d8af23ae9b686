"""Path declarations, and matching of requests against them."""

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, TypedDict

from strongroom_node.sdk.fields import Field, Ignored, Placeholder, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import NamespaceFrom, OnSecondary
from strongroom_storage.record_keys import RecordKeys

Handler = Callable[[Any, Request], Awaitable[Response | None]]
Exists = Callable[[Any, Request], bool]
"""The type of `Path.exists`: an existence check, which distinguishes create from update."""
Writes = Callable[[Any, Mapping[str, str]], bool]
"""The type of `Path.predict_write`: predicts whether a request writes to storage."""
Record = Callable[[Any, Mapping[str, str]], str | tuple[str, ...] | int | None]
"""The type of `Path.locate_record`: returns the storage keys or the index that a read depends on."""
Listing = Callable[[Any, Mapping[str, str]], str | None]
"""The type of `Path.locate_listing`: returns the storage prefix that a LIST enumerates."""
VersionLocator = Callable[[Any, Request], RecordKeys]
"""The type of `Path.locate_version`: returns the keys of the record that a request reads or writes."""

_VERBS = {
    Operation.READ: ("GET",),
    Operation.HEAD: ("HEAD",),
    Operation.UPDATE: ("POST", "PUT"),
    Operation.CREATE: ("POST", "PUT"),
    Operation.PATCH: ("PATCH",),
    Operation.DELETE: ("DELETE",),
    Operation.LIST: ("LIST",),
    Operation.SCAN: ("SCAN",),
}
VERBS = ("GET", "POST", "PUT", "PATCH", "DELETE", "LIST", "SCAN", "HELP")
"""HTTP methods that any path may support. HEAD is limited to the few paths that declare it."""

_PLACEHOLDER = re.compile(r"\{(\w+)([+*]?)\}")
_SINGLE_REMAINDER_PATTERN = re.compile(r"[^{][^+*]*\{\w+\+\}")
_SEGMENT = r"(?P<{0}>[^/]+)"
_REMAINDER = r"(?P<{0}>.+)"
_OPTIONAL_REMAINDER = r"(?P<{0}>.*)"


class Where(Enum):
    """Which node of a cluster handles a path."""

    DEFAULT = "usual"  # the receiving node handles reads, the active node everything else
    ANY_NODE = "any"  # the receiving node, for any operation: the path rarely or never writes
    LOCAL = "own"  # the receiving node, because the path concerns that node's state; never forwarded
    ACTIVE = "active"  # the active node: the state is only in its memory, or the effect is outside the store


class Exposure(Enum):
    """What a request leaves with its caller. The report of an offboarding lists what may outlive their tokens."""

    NOTHING = "nothing"
    LEASE = "lease"  # a secret that stops working when its lease is revoked
    TRANSIENT = "transient"  # a secret that expires within minutes, or is useless once the caller is offboarded
    UNKNOWN = "unknown"  # it depends on the request, which is listed for review
    STATIC_SECRET = "static secret"  # a stored secret, which must be rotated
    # The other members are credentials that an offboarding does not revoke. The report shows their values.
    ACCESS_TOKEN = "access token"
    CA_KEY = "CA key"
    CERTIFICATE = "certificate"
    CREDENTIAL = "credential"
    IDENTITY_TOKEN = "identity token"
    PASSWORD = "password"
    SECRET_ID = "secret ID"
    SSH_CERTIFICATE = "SSH certificate"
    TOKEN = "token"


_DeclaredExposure = Exposure | Callable[[Mapping[str, str]], Exposure] | None


@dataclass(frozen=True, slots=True)
class Path:
    """One URL pattern below a mount, with its fields and handlers.

    `{name}` matches one segment, `{name+}` the rest of the path including slashes, and `{name*}` also an empty rest.
    `create` defaults to `update`. `exists` is a synchronous storage check that distinguishes create from update;
    without it every write is an update. `accepts_any_fields` paths accept any fields (KV v1). `unaudited_fields`
    are omitted from audit records.

    `unauthenticated` needs no token. `any_token` needs a valid token but no policy, for information that all callers
    may read about themselves. `sudo` also needs the sudo capability. If only some operations do, declare the pattern
    twice.

    `where` selects the node that handles the path. A request that opens a transaction on a standby is forwarded to the
    active node anyway, so the choice is about cost and in-memory state. A `Where.ANY_NODE` path may write to storage
    for some requests, such as a signing request whose role stores certificates. `predict_write` predicts this from the
    engine and the URL captures, so that those requests are forwarded immediately and no work starts twice. A wrong
    prediction only costs time.

    `response_fields` describes the response data of a read, or of an update if the path cannot be read. Its `secret`
    fields must not be displayed by accident. A `setting` is operator configuration that `sys/settings` reports: writing
    back what was read changes nothing. Its response consists of the non-secret fields and `response_fields`.

    `locate_record` maps the engine and the URL captures to the key, in the engine's view, of the record that a read
    depends on, or to None if there can be none. `sys/watch` compares the record's modification index, so anything
    that changes the response must write that record.
    If `locate_record` returns several keys, the highest index is compared, so a handler that
    deletes one of the records must also write another. For a record outside the engine's view, `locate_record` returns
    the index instead of a key. `locate_listing` likewise returns the storage prefix that a LIST enumerates.

    `rebuild_response` builds the response to a write that another node committed before it failed. It uses
    `request.written` and the store, and changes nothing. A path that declares it must have no effects outside
    the store, because the request is retried if the write did not commit.

    `raw_content_types` lists media types that the handler reads itself from `request.body`; all others are decoded into
    fields. With `allows_empty_segments`, the rest of the path may have empty segments, as base64 in a URL does. No
    policy could cover all spellings of such a path, so it must be unauthenticated and end with a single `{name+}`.

    `body_bytes_max` rejects a larger body before it is decoded; 0 leaves the limit to the listener.

    `side_effects` marks a read that creates or changes something, such as credentials. The web UI sends it only when
    the user submits a form, and never merely to display a page.

    `in_namespaces` makes a path below `sys/` available outside the root namespace. Its handlers may then use only the
    namespace's own components, and never the node's core. Paths of other engines are available in every namespace.
    """

    pattern: str
    fields: Mapping[str, Field] = field(default_factory=dict)
    read: Handler | None = None
    head: Handler | None = None
    update: Handler | None = None
    create: Handler | None = None
    patch: Handler | None = None
    delete: Handler | None = None
    list: Handler | None = None
    scan: Handler | None = None
    exists: Exists | None = None
    unauthenticated: bool = False
    any_token: bool = False
    sudo: bool = False
    accepts_any_fields: bool = False
    unaudited_fields: frozenset[str] = frozenset()
    raw_content_types: frozenset[str] = frozenset()
    allows_empty_segments: bool = False
    response_fields: Mapping[str, Field] = field(default_factory=dict)
    setting: bool = False
    where: Where = Where.DEFAULT
    predict_write: Writes | None = None
    locate_record: Record | None = None
    rebuild_response: Handler | None = None
    help: str = ""
    description: str = ""
    body_bytes_max: int = 0
    locate_listing: Listing | None = None
    side_effects: bool = False
    in_namespaces: bool = False
    usage_omits_path_params: bool = False
    """Whether usage counters omit the URL captures.

    Set it if the captures are server-generated or private to a token. Also set it if they are a path in another mount,
    because the policies for that mount decide who may see the path."""
    on_secondary: OnSecondary = OnSecondary.DEFAULT
    """What a secondary site does with a request."""
    on_secondary_write: OnSecondary | None = None
    """Replaces `on_secondary` for operations other than reads."""
    namespace_from: NamespaceFrom | None = None
    """What selects the namespace that handles a request; None for the namespace that the request addresses."""
    describes_caller: bool = False
    """Whether a path below `sys/` describes only the caller, so that the policies of the token's namespace, such as
    `default`, allow it in every descendant namespace. The path must have no placeholder."""
    takes_wrapping_token: bool = False
    """Whether a path below `sys/` rejects an invalid wrapping token with a specific error, before authentication."""
    frees_storage: bool | None = None
    """Whether a write revokes a secret, and may therefore exceed a namespace's `max_bytes` to record the revocation.

    Declare it only if the extra bytes are bounded by the number of stored secrets.
    For None, see `may_exceed_byte_limit`."""
    upload: bool = False
    """Whether a path below `sys/` reads a body of any size from `request.upload`. It must have no placeholder."""
    streams: bool = False
    """Whether the request or the response of a path below `sys/` is unbounded in size or duration, so that a worker
    passes the connection to the core process. It may have one placeholder, at its end."""
    allowed_during_takeover_hold: bool | None = None
    """Whether writes, and reads with `side_effects` or `Where.ACTIVE`, are handled during the hold after a takeover.

    The hold lasts from the conversion of a Vault backup until an operator activates the cluster.
    With True, a handler must call `system.require_no_takeover_hold` before it stores anything that leads to an
    external change.
    None means False in an engine that `has_external_systems`, and True in any other."""
    resolve_declaration: Callable[[Any, Request], Awaitable[Path]] | None = None
    """Returns the actual `Path` before authentication, for an engine whose paths are known only at run time."""
    query_exists: Callable[[Any, Request], Awaitable[bool]] | None = None
    """Replaces `exists` for a check that must be awaited."""
    on_help: Callable[[Any, Request], Awaitable[Response]] | None = None
    """Replaces the help that is generated from the declarations."""
    title: str = ""
    """The path's title in the web UI: a noun for a record or a list, an imperative for an action.

    By default, an action uses its `help`, and any other path uses the words of its pattern."""
    button: str = ""
    """The label of the button that runs an action; by default the first word of the title."""
    form_sections: Mapping[str, str] | None = None
    """The sections of a long form. Maps each section's title to space-separated glob patterns of field names."""
    columns: tuple[str, ...] = ()
    """The item fields that the web UI shows as columns of a list; by default the first of the item's common fields."""
    ui_shown_if: tuple[Mapping[str, bool | tuple[str, ...]], ...] = ()
    """The web UI offers this action on an item if any condition holds. On an item's own path, the action is delete.

    A condition maps field names to a boolean (whether the field is set) or to the accepted values. A name refers to a
    field of the item or, with the prefix `token.`, of the caller's token."""
    ui_hidden: bool = False
    """Whether the web UI omits links to the path, because it duplicates another path or is meant for programs."""
    shown_once: bool = False
    """Whether the secret fields of the response cannot be read again. A response with a lease needs no declaration."""
    reaches: tuple[Equivalent | Reach, ...] | Reach | None = None
    """For a built-in route that Vault lacks: the ordinary requests that it equals, whose restrictions then apply."""
    equivalents: tuple[Equivalent, ...] = field(init=False, repr=False, compare=False)
    """The requests that `reaches` lists."""
    keeps_omitted_fields: bool = False
    """Whether an update keeps every stored field that it omits, so that the web UI sends only the changed fields.

    Otherwise the UI sends back what it has read, and makes the user enter the fields that a read omits."""
    issues_own_credentials: bool = False
    """Whether the path only creates new credentials and changes nothing that exists, so that it works on hold."""
    read_exposure: _DeclaredExposure = None
    """What a read leaves with its caller, or a function that derives that from the URL captures.

    None means `UNKNOWN`, except for a built-in path without `side_effects` or a secret response field."""
    write_exposure: _DeclaredExposure = None
    """Like `read_exposure`, for create, update and patch. None means `UNKNOWN`."""
    upload_needs_active_node: bool = True
    """Whether a standby forwards or redirects the path's `upload`, whatever `where` declares for its other requests."""
    has_plugin_fields: bool = False
    """Whether the handler may pass undeclared fields to a plugin, and therefore rejects misspelled ones itself."""
    locate_version: VersionLocator | None = None
    """Gives reads an `ETag`, and lets a write or delete depend on it. The keys must hold all that a write can set."""
    handlers: Mapping[Operation, Handler] = field(init=False, repr=False, compare=False)
    """The handler of each supported operation."""
    needs_policy: bool = field(init=False, repr=False, compare=False)
    """Whether policies are checked, and a use of a limited-use token is counted."""
    effective_fields: frozenset[str] = field(init=False, repr=False, compare=False)
    """Names of the fields that a request may set without a warning."""

    def __post_init__(self) -> None:
        """Precompute the handler table that every request uses. Raises ValueError for an invalid declaration."""
        if self.allows_empty_segments and not (
            self.unauthenticated and _SINGLE_REMAINDER_PATTERN.fullmatch(self.pattern)
        ):
            raise ValueError(
                f"{self.pattern} must be unauthenticated and end in {{name+}} to declare `allows_empty_segments`"
            )
        if self.predict_write is not None and self.where is not Where.ANY_NODE:
            raise ValueError(f"{self.pattern} must declare `where=Where.ANY_NODE` to declare `predict_write`")
        if self.locate_record is not None and self.read is None:
            raise ValueError(f"{self.pattern} has no read handler, so it cannot declare `locate_record`")
        if self.locate_listing is not None and self.list is None:
            raise ValueError(f"{self.pattern} has no list handler, so it cannot declare `locate_listing`")
        if self.sudo and (self.unauthenticated or self.any_token):
            raise ValueError(f"{self.pattern} skips the policy check, so it cannot declare `sudo`")
        has_inner_placeholder = len(self.captures) > (not self.upload and self.pattern.endswith("+}"))
        if (self.upload and not self.streams) or (self.streams and has_inner_placeholder):
            raise ValueError(
                f"{self.pattern} must declare `streams` for an upload, and a streaming path must have no placeholder"
            )
        object.__setattr__(self, "needs_policy", not (self.unauthenticated or self.any_token))
        reaches = self.reaches if isinstance(self.reaches, tuple) else ()
        object.__setattr__(self, "equivalents", tuple(each for each in reaches if isinstance(each, Equivalent)))
        if self.setting and not (self.read and self.update):
            raise ValueError(f"{self.pattern} needs read and update handlers to be a setting")
        if self.setting:
            public_fields = {
                name: declaration
                for name, declaration in self.fields.items()
                if not (declaration.secret or isinstance(declaration, Placeholder))
            }
            object.__setattr__(self, "response_fields", {**public_fields, **self.response_fields})
        effective_names = frozenset(
            name for name, declaration in self.fields.items() if not isinstance(declaration, Ignored)
        )
        object.__setattr__(self, "effective_fields", effective_names.difference(self.captures))
        declared_handlers = {
            Operation.READ: self.read,
            Operation.HEAD: self.head,
            Operation.UPDATE: self.update,
            Operation.CREATE: self.create or self.update,
            Operation.PATCH: self.patch,
            Operation.DELETE: self.delete,
            Operation.LIST: self.list,
            Operation.SCAN: self.scan,
        }
        object.__setattr__(
            self, "handlers", {name: handler for name, handler in declared_handlers.items() if handler is not None}
        )

    def handler(self, operation: Operation) -> Handler | None:
        """Return the handler of an operation, or None."""
        return self.handlers.get(operation)

    @property
    def may_exceed_byte_limit(self) -> bool:
        """Return `frees_storage` or, if that is None, infer it from the pattern, as older plugins expect."""
        if self.frees_storage is not None:
            return self.frees_storage
        return self.pattern.startswith(("revoke", "delete/", "destroy/")) or self.pattern.endswith("/revoke")

    @property
    def verbs(self) -> tuple[str, ...]:
        """Return the supported HTTP methods."""
        return tuple(dict.fromkeys(verb for operation in self.handlers for verb in _VERBS[operation]))

    @property
    def captures(self) -> tuple[str, ...]:
        """Return the names of the fields that are captured from the URL."""
        return tuple(match[1] for match in _PLACEHOLDER.finditer(self.pattern))

    @property
    def all_fields(self) -> dict[str, Field]:
        """Return the declared fields, plus a `Text` field for every undeclared capture."""
        return {**{name: Text() for name in self.captures if name not in self.fields}, **self.fields}

    def expression(self) -> re.Pattern[str]:
        """Compile the pattern to a regular expression for the mount-relative path, without a trailing slash."""
        parts, offset = [], 0
        for match in _PLACEHOLDER.finditer(self.pattern):
            parts.append(re.escape(self.pattern[offset : match.start()]))
            group_template = {"": _SEGMENT, "+": _REMAINDER, "*": _OPTIONAL_REMAINDER}[match[2]]
            parts.append(group_template.format(match[1]))
            offset = match.end()
        parts.append(re.escape(self.pattern[offset:]))
        return re.compile("".join(parts), re.DOTALL)


class Hints(TypedDict, total=False):
    """The descriptive fields of a `Path`, as keyword arguments of functions that build paths."""

    title: str
    button: str
    form_sections: Mapping[str, str]
    columns: tuple[str, ...]
    ui_shown_if: tuple[Mapping[str, bool | tuple[str, ...]], ...]
    ui_hidden: bool
    shown_once: bool
    keeps_omitted_fields: bool
    has_plugin_fields: bool
    read_exposure: _DeclaredExposure
    write_exposure: _DeclaredExposure


class PathTable:
    """The declared paths of one engine, ready to be matched in order."""

    def __init__(self, paths: tuple[Path, ...]) -> None:
        """Store the paths. Patterns are compiled on first use, because compiling all of `sys/` takes 60 ms."""
        self.paths = paths
        self._first_segments = [path.pattern.split("/", 1)[0] for path in paths]
        self._literal_first_segments = frozenset(head for head in self._first_segments if "{" not in head)
        self._by_first_segment: dict[str, list[tuple[re.Pattern[str], Path]]] = {}
        self._placeholder_patterns = self._compile_patterns(None)

    def _compile_patterns(self, head: str | None) -> list[tuple[re.Pattern[str], Path]]:
        """Compile, in their order, the patterns whose first segment is `head` or has a placeholder."""
        pairs = zip(self._first_segments, self.paths, strict=True)
        return [(path.expression(), path) for path_head, path in pairs if path_head == head or "{" in path_head]

    def match(self, relative: str, operation: Operation) -> tuple[Path, dict[str, str]] | None:
        """Return the first matching path and its URL captures.

        A trailing slash is dropped for LIST and SCAN. A matching pattern that lacks the operation is only a fallback,
        so that a later pattern with the operation wins.
        """
        if relative.endswith("/") and operation in LISTS:
            relative = relative[:-1]
        head = relative.partition("/")[0]
        fallback: tuple[Path, dict[str, str]] | None = None
        patterns = (
            self._by_first_segment.get(head) if head in self._literal_first_segments else self._placeholder_patterns
        )
        if patterns is None:
            patterns = self._by_first_segment[head] = self._compile_patterns(head)
        for expression, path in patterns:
            path_match = expression.fullmatch(relative)
            if path_match is None:
                continue
            if operation in path.handlers or operation is Operation.HELP:
                return path, path_match.groupdict()
            fallback = fallback or (path, path_match.groupdict())
        return fallback


def allow_in_namespaces(*paths: Path) -> tuple[Path, ...]:
    """Return paths below `sys/` with `in_namespaces` set."""
    return tuple(replace(path, in_namespaces=True) for path in paths)
