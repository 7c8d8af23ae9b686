"""Path declarations, and finding the one that a request means."""

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from strongroom_node.sdk.fields import Field, Ignored, Placeholder, Text
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Response

Handler = Callable[[Any, Request], Awaitable[Response | None]]
Exists = Callable[[Any, Request], bool]
Writes = Callable[[Any, Mapping[str, str]], bool]
Record = Callable[[Any, Mapping[str, str]], str | None]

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
"""Verbs that any path may have. HEAD is for the few that declare it."""

_PLACEHOLDER = re.compile(r"\{(\w+)([+*]?)\}")
_VERBATIM = re.compile(r"[^{][^+*]*\{\w+\+\}")
_SEGMENT = r"(?P<{0}>[^/]+)"
_REST = r"(?P<{0}>.+)"
_REST_OR_NOTHING = r"(?P<{0}>.*)"


class Where(Enum):
    """Which node of a cluster answers a path."""

    USUAL = "usual"  # reads where they land, everything else the active node
    ANY = "any"  # where it lands, whatever the operation: it changes nothing, or seldom
    OWN = "own"  # each node for itself, about itself; never forwarded
    ACTIVE = "active"  # the active node: it alone has it in memory, or it is done outside the store


@dataclass(frozen=True, slots=True)
class Path:
    """One pattern below a mount, with what may be done there.

    `{name}` stands for one segment, `{name+}` for the rest of the path with slashes, `{name*}` also for nothing.
    `create` defaults to `update`. `exists` (synchronous, over storage) tells create from update; without it every
    write is an update. `arbitrary` paths take any fields (KV v1). `unrecorded` are names that no audit record has.

    `unauthenticated` needs no token. `any_token` needs a valid one and no policy: for what everybody may know of
    themselves. `sudo` needs the sudo capability as well. Where only some operations do, declare the pattern twice.

    `where` says which node answers; whatever opens a transaction on a standby is answered by the active node in the
    end, so this is about cost and about what is kept in memory. A path that any node answers may write for some names,
    such as roles that keep what they sign. `writes` says so, from the engine and the names in the URL: those requests
    go to the active node at once, and nothing is begun twice. A wrong guess costs time only.

    `answer` describes the data of an answer: to a read, or to an update of what cannot be read. Its `secret` fields are
    those that nobody should see by accident. A `setting` is what operators configure, and `sys/settings` shows: what is
    read there may be written back, and changes nothing then. It answers the fields that are not secret, and `answer`.

    `record` gives the key of the record that a read rests on, in the engine's view, from the engine and the names in
    the URL; None where there can be none. `sys/watch` compares its index: whatever changes the answer has to write it.

    `again` answers a change that another node has made and could not answer any more, from `request.written` and the
    store, and changes nothing. Who declares it does nothing but write to the store: if that did not happen, the request
    is made anew.

    `bodies` are media types whose bodies the handler reads itself, from `request.body`; all others have fields. With
    `verbatim` the rest of the path may have empty segments, as base64 in a URL does. No policy could hold for all its
    spellings, so such a path is one without a token, and one `{name+}` ends it.

    `body_bytes_max` rejects a larger body before it is decoded; 0 leaves the limit to the listener.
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
    arbitrary: bool = False
    unrecorded: frozenset[str] = frozenset()
    bodies: frozenset[str] = frozenset()
    verbatim: bool = False
    answer: Mapping[str, Field] = field(default_factory=dict)
    setting: bool = False
    where: Where = Where.USUAL
    writes: Writes | None = None
    record: Record | None = None
    again: Handler | None = None
    help: str = ""
    description: str = ""
    body_bytes_max: int = 0
    handlers: Mapping[Operation, Handler] = field(init=False, repr=False, compare=False)
    """The functions for the operations that there are."""
    needs_policy: bool = field(init=False, repr=False, compare=False)
    """Whether policies are asked, and a use of a limited token is counted."""
    effective_fields: frozenset[str] = field(init=False, repr=False, compare=False)
    """Names of the fields that a request may set without a warning."""

    def __post_init__(self) -> None:
        """List the handlers once; every request looks for one. Raises ValueError for what cannot be declared."""
        if self.verbatim and not (self.unauthenticated and _VERBATIM.fullmatch(self.pattern)):
            raise ValueError(f"{self.pattern} cannot be verbatim")
        if self.writes is not None and self.where is not Where.ANY:
            raise ValueError(f"{self.pattern} is answered by one node whatever it writes")
        if self.record is not None and self.read is None:
            raise ValueError(f"{self.pattern} cannot be read, so no record answers it")
        if self.sudo and (self.unauthenticated or self.any_token):
            raise ValueError(f"{self.pattern} cannot need sudo and no policy")
        object.__setattr__(self, "needs_policy", not (self.unauthenticated or self.any_token))
        if self.setting and not (self.read and self.update):
            raise ValueError(f"{self.pattern} is no setting: it cannot be read and written")
        if self.setting:
            shown = {
                name: declared
                for name, declared in self.fields.items()
                if not (declared.secret or isinstance(declared, Placeholder))
            }
            object.__setattr__(self, "answer", {**shown, **self.answer})
        effective = frozenset(name for name, declared in self.fields.items() if not isinstance(declared, Ignored))
        object.__setattr__(self, "effective_fields", effective.difference(self.captures))
        given = {
            Operation.READ: self.read,
            Operation.HEAD: self.head,
            Operation.UPDATE: self.update,
            Operation.CREATE: self.create or self.update,
            Operation.PATCH: self.patch,
            Operation.DELETE: self.delete,
            Operation.LIST: self.list,
            Operation.SCAN: self.scan,
        }
        object.__setattr__(self, "handlers", {name: handler for name, handler in given.items() if handler is not None})

    def handler(self, operation: Operation) -> Handler | None:
        """The function for an operation, if there is one."""
        return self.handlers.get(operation)

    @property
    def verbs(self) -> tuple[str, ...]:
        """What a client may ask for, in the words of HTTP."""
        return tuple(dict.fromkeys(verb for operation in self.handlers for verb in _VERBS[operation]))

    @property
    def captures(self) -> tuple[str, ...]:
        """Names of the fields that the URL fills."""
        return tuple(match[1] for match in _PLACEHOLDER.finditer(self.pattern))

    @property
    def all_fields(self) -> dict[str, Field]:
        """The declared fields, with a plain text for every capture that declares none."""
        return {**{name: Text() for name in self.captures if name not in self.fields}, **self.fields}

    def expression(self) -> re.Pattern[str]:
        """The pattern as a regular expression over the path below the mount, without a trailing slash."""
        parts, at = [], 0
        for match in _PLACEHOLDER.finditer(self.pattern):
            parts.append(re.escape(self.pattern[at : match.start()]))
            form = {"": _SEGMENT, "+": _REST, "*": _REST_OR_NOTHING}[match[2]]
            parts.append(form.format(match[1]))
            at = match.end()
        parts.append(re.escape(self.pattern[at:]))
        return re.compile("".join(parts), re.DOTALL)


class PathTable:
    """The declared paths of one engine, ready to be matched in order."""

    def __init__(self, paths: tuple[Path, ...]) -> None:
        """Sort the patterns by their first literal segment, keeping their order."""
        self.paths = paths
        self._by_head: dict[str, list[tuple[re.Pattern[str], Path]]] = {}
        self._any: list[tuple[int, re.Pattern[str], Path]] = []
        order: dict[str, list[tuple[int, re.Pattern[str], Path]]] = {}
        for number, path in enumerate(paths):
            head = path.pattern.split("/", 1)[0]
            entry = (number, path.expression(), path)
            if "{" in head:
                self._any.append(entry)
            else:
                order.setdefault(head, []).append(entry)
        for head, entries in order.items():
            self._by_head[head] = [(e, p) for _, e, p in sorted([*entries, *self._any], key=lambda item: item[0])]
        self._rest = [(e, p) for _, e, p in self._any]

    def match(self, relative: str, operation: Operation) -> tuple[Path, dict[str, str]] | None:
        """The first declared path that fits, with what the URL captured.

        A trailing slash is dropped for LIST and SCAN. A pattern that fits but lacks the operation is kept as second
        best, so that a later pattern with the operation wins.
        """
        if relative.endswith("/") and operation in LISTS:
            relative = relative[:-1]
        head = relative.split("/", 1)[0]
        second: tuple[Path, dict[str, str]] | None = None
        for expression, path in self._by_head.get(head, self._rest):
            found = expression.fullmatch(relative)
            if found is None:
                continue
            if operation in path.handlers or operation is Operation.HELP:
                return path, found.groupdict()
            second = second or (path, found.groupdict())
        return second
