"""`sys/watch`: a long poll that returns when a path that the caller may read has changed."""

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from strongroom_node.core.parts import Parts
from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.cidr import is_address_allowed
from strongroom_node.sdk.envelope import envelope
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, PolicyDenied
from strongroom_node.sdk.fields import Duration, Map, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import JSON, Response, Stream
from strongroom_node.watch.question import (
    PATH_LENGTH_MAX,
    PATHS_MAX,
    POLICIES_CHANGED,
    Answer,
    Known,
    answer_of,
    nothing,
    read_paths,
)
from strongroom_node.watch.waiting import Waiting

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WAIT_SECONDS_MAX: Final = 600.0
"""Bounds how long a watch can hold its slot after its token expires."""

BODY_BYTES_MAX: Final = 2 * PATHS_MAX * PATH_LENGTH_MAX
"""Enough for the maximum number of the longest paths, plus their indexes and JSON escapes."""

_DENIED: Final = "permission denied"
_UNKNOWN: Final = "cannot be watched"


class _Caller(NamedTuple):
    """All that a waiting watch retains of its request, besides the paths."""

    token: str
    address: str

    def __repr__(self) -> str:
        return f"<Caller {self.address}>"


async def watch(engine: "SystemEngine", request: Request) -> Response:
    """Return a stream that waits for a change. Reject a token with limited uses, as each read would cost one."""
    if request.auth is None:
        raise PermissionDenied
    if request.auth.num_uses:
        raise BadRequest("a token with limited uses cannot watch")
    if "leases" in request.data:
        raise BadRequest("leases cannot be watched")
    seconds: float = request.get("wait")
    if not 0 <= seconds <= WAIT_SECONDS_MAX:
        raise BadRequest(f"wait must be between 0 and {WAIT_SECONDS_MAX:.0f} seconds")
    known, watchers = read_paths(request.get("paths") or {}), engine.core.parts.watchers
    # Compile large policies now, so that polling does not have to.
    acl = await engine.parts.rights.read(request.auth, request.identity_policies)
    if acl.check(Operation.UPDATE, request.path).capability_bits & capability.DENY:
        request.is_allowed = False
        raise PolicyDenied
    look = partial(_poll_paths, engine.parts, _Caller(request.token, request.remote_address), known)
    waiting = Waiting(
        watchers, request.token, seconds, look, partial(_encode_response, request.id), size=sum(map(len, known))
    )
    return Response(stream=Stream(waiting, JSON))


def _encode_response(request_id: str, answer: Answer) -> bytes:
    return msgspec.json.encode(envelope(request_id, Response(data=answer)))


def _poll_paths(parts: Parts, caller: _Caller, known: Known) -> Answer | None:
    """Compute the result from the current state and the token's current permissions."""
    entry = parts.tokens.lookup(caller.token)
    is_known = entry is not None and (not entry.bound_cidrs or is_address_allowed(caller.address, entry.bound_cidrs))
    if entry is None or not is_known or (entry.entity_id and not parts.identity.is_active(entry.entity_id)):
        return answer_of(known, dict.fromkeys(known, _DENIED))
    policies = parts.identity.policies_for(entry.entity_id) if entry.entity_id else ()
    try:
        acl = parts.rights.of(entry, policies, at_once=False)
    except PolicyNotCompiled:
        return nothing(POLICIES_CHANGED)
    return answer_of(known, {path: _look_up_index(parts, acl, path) for path in known})


def _look_up_index(parts: Parts, acl: ACL, path: str) -> int | str:
    """Return the index of a path's record, or the reason for denial, which does not reveal whether it exists."""
    try:
        route, spelling = parts.router.find(path), parts.router.spelling(path)
    except NotFound:  # the mount's plugin is not installed
        return _DENIED
    found = None if route is None else route.match(path[len(route.mount.path) :], Operation.READ)
    fields = {} if found is None else found[0].fields
    rules, one = (acl, path) if spelling is None else (acl.with_spelling(spelling), spelling.one(path))
    decision = rules.check(Operation.READ, one, fields=fields)
    if not decision.allowed or (found is not None and found[0].sudo and not decision.sudo):
        return _DENIED
    is_watchable = len(path) <= PATH_LENGTH_MAX and "//" not in path
    if route is None or found is None or found[0].record is None or route.mount.tainted or not is_watchable:
        return _UNKNOWN
    key = found[0].record(route.engine, found[1])
    return _UNKNOWN if key is None else route.engine.view.index_of(key)


PATHS = (
    Path(
        "watch",
        fields={
            "paths": Map("Paths to watch, each with the index of an earlier answer, 0 if it did not exist, or null."),
            "wait": Duration("How long to wait for a change, at most ten minutes.", default=60.0),
        },
        update=watch,
        any_token=True,
        body_bytes_max=BODY_BYTES_MAX,
        where=Where.ANY,
        answer={
            "changed": Map("Indexes of the paths where it is another one than was given; 0 for what does not exist."),
            "refused": Map("Reasons by path: the token may not read it, or it cannot be watched."),
            "ended": Text("What to do if the node ended the question early."),
        },
        help="Wait until something has changed.",
        description="Answers hold no values. Policies are asked for `read` on each path, at the beginning and again "
        "for the answer. A `deny` on this path forbids watching.",
    ),
)
