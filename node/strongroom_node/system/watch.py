"""`sys/watch`: a long poll that returns when a path, a listing or one of the caller's leases has changed."""

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from strongroom_node.core.components import Components
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.cidr import is_address_allowed
from strongroom_node.sdk.envelope import envelope
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import Duration, Map, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import JSON, Response, Stream
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.watch.indexes import KEYS_MAX, IndexCache, compute_index, compute_listing_index
from strongroom_node.watch.protocol import (
    PATH_LENGTH_MAX,
    PATHS_MAX,
    POLICIES_CHANGED,
    Indexes,
    Result,
    build_empty_result,
    compare_indexes,
    validate_indexes,
)
from strongroom_node.watch.registry import Watch
from strongroom_storage.errors import InputRefused

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WAIT_SECONDS_MAX: Final = 600.0
"""Bounds how long a watch can hold its slot after its token expires."""

BODY_BYTES_MAX: Final = 2 * PATHS_MAX * PATH_LENGTH_MAX
"""Enough for the maximum number of the longest paths, plus their indexes and JSON escapes."""

_DENIED: Final = "permission denied"
_UNWATCHABLE: Final = "cannot be watched"


class _Caller(NamedTuple):
    """All that a waiting watch retains of its request, besides the paths."""

    token: str
    address: str

    def __repr__(self) -> str:
        return f"<Caller {self.address}>"


async def watch(engine: "SystemEngine", request: Request) -> Response:
    """Return a stream that waits for a change."""
    # This also compiles large policies, so that polling does not have to.
    await authorize_self_service(engine.parts, request)
    seconds: float = request.get("wait")
    if not 0 <= seconds <= WAIT_SECONDS_MAX:
        raise BadRequest(f"wait must be between 0 and {WAIT_SECONDS_MAX:.0f} seconds")
    leases, registry = request.get("leases") or {}, engine.core.parts.watchers
    previous = validate_indexes(request.get("paths") or {}, leases)
    caller = _Caller(request.token, request.remote_address)
    uncounted = [name for name in previous if name not in leases]
    check = partial(
        _compute_watch_result, engine.parts, registry.indexes, caller, previous, frozenset(leases), uncounted
    )
    encode = partial(_encode_response, request.id)
    pending = Watch(registry, request.token, seconds, check, encode, size=sum(map(len, previous)))
    return Response(stream=Stream(pending, JSON))


def _encode_response(request_id: str, result: Result) -> bytes:
    return msgspec.json.encode(envelope(request_id, Response(data=result)))


def _compute_watch_result(
    parts: Components,
    cache: IndexCache,
    caller: _Caller,
    previous: Indexes,
    leases: frozenset[str],
    uncounted: list[str],
) -> Result | None:
    """Compute the result from the current state and the token's current permissions.

    The first call counts the watched KV secrets in `uncounted` as used, and empties the list.
    """
    entry = parts.tokens.lookup(caller.token)
    is_valid = entry is not None and (not entry.bound_cidrs or is_address_allowed(caller.address, entry.bound_cidrs))
    if entry is None or not is_valid or (entry.entity_id and not parts.identity.is_active(entry.entity_id)):
        return compare_indexes(previous, dict.fromkeys(previous, _DENIED))
    policies = parts.identity.get_policies(entry.entity_id) if entry.entity_id else ()
    try:
        acl = parts.acl_resolver.get_acl(entry, policies, at_once=False)
    except PolicyNotCompiled:
        return build_empty_result(POLICIES_CHANGED)
    current: dict[str, int | str] = {}
    keys_left = KEYS_MAX
    for name in previous:
        if name in leases:
            current[name] = _get_lease_validity(parts, entry, name)
        else:
            current[name], key_count = _get_path_index(parts, cache, acl, name, has_budget=keys_left > 0)
            keys_left -= key_count
    while uncounted:
        path = uncounted.pop()
        if isinstance(current[path], int) and parts.usage.identify(path) is not None:
            parts.usage.requests.count_watch(entry, path)
    return compare_indexes(previous, current)


def _get_lease_validity(parts: Components, entry: TokenEntry, lease_id: str) -> int | str:
    """Return 1 for a valid lease of the token, and 0 once it is revoked or has expired.

    The record's own index would also wake the client for each of its renewals.
    """
    lease = parts.leases.get(lease_id) if len(lease_id) <= PATH_LENGTH_MAX else None
    if lease is None:
        return 0
    if lease.token != (entry.parent if entry.type == "batch" else entry.key):  # a batch token has its parent's
        return _DENIED
    return 0 if 0 < lease.expire_time <= parts.now() else 1


def _get_path_index(
    parts: Components, cache: IndexCache, acl: ACL, path: str, *, has_budget: bool
) -> tuple[int | str, int]:
    """Return a path's index or the reason for its rejection, and the number of keys that the index depends on.

    A denial does not reveal whether the path exists.
    """
    try:
        route, spelling = parts.router.find(path), parts.router.find_spelling(path)
    except NotFound:  # the mount's plugin is not installed
        return _DENIED, 0
    operation = Operation.LIST if path.endswith("/") else Operation.READ
    match = None if route is None else route.match(path[len(route.mount.path) :], operation)
    declaration, captures = match or (None, {})
    if declaration is None or not (declaration.unauthenticated and declaration.record):
        rules, canonical = (acl, path) if spelling is None else (acl.with_spelling(spelling), spelling.one(path))
        decision = rules.check(operation, canonical, fields={} if declaration is None else declaration.fields)
        if not decision.allowed or (declaration is not None and declaration.sudo and not decision.sudo):
            return _DENIED, 0
    is_watchable = has_budget and len(path) <= PATH_LENGTH_MAX and "//" not in path
    if route is None or declaration is None or route.mount.tainted or not is_watchable:
        return _UNWATCHABLE, 0
    compute = compute_listing_index if operation is Operation.LIST else compute_index
    try:
        index, key_count = cache.get(
            path, parts.scope.backend.epoch, partial(compute, route.engine, declaration, captures)
        )
    except (NotFound, InputRefused):  # no record can have this name
        return _UNWATCHABLE, 0
    return _UNWATCHABLE if index is None else index, key_count


PATHS = (
    Path(
        "watch",
        fields={
            "paths": Map(
                "Paths to watch, each with its index from an earlier response, 0 if it did not exist, or null. "
                "A path that ends in a slash stands for its listing."
            ),
            "leases": Map("IDs of the token's own leases, each with its index from an earlier response, or null."),
            "wait": Duration("How long to wait for a change, at most ten minutes.", default=60.0),
        },
        update=watch,
        any_token=True,
        body_bytes_max=BODY_BYTES_MAX,
        where=Where.ANY,
        answer={
            "changed": Map("The current index of each path or lease whose index differs; 0 if it does not exist."),
            "refused": Map("The reason for each rejected path or lease: permission denied, or cannot be watched."),
            "ended": Text("What to do if the node ended the watch early."),
        },
        help="Wait for a change of secrets, listings or leases.",
        description="Responses hold no values. Each path needs `read`, and each listing `list`, for as long as the "
        "watch lasts. A `deny` on this path forbids watching.",
    ),
)
