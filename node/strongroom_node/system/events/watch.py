"""`sys/watch`: a long poll that returns when a path, a listing or one of the caller's leases has changed.

Each watched path or lease has an *index*, a number that changes when it does. A *check* reads the current indexes and
compares them with those that the client sent.
"""

from collections import deque
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.namespaces.names import parse_namespace_suffix
from strongroom_node.policy.store import PolicyNotCompiled
from strongroom_node.sdk.concurrency.pacing import KEY_COST, Pacer, iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NamespaceLocked, NotFound, PermissionDenied
from strongroom_node.sdk.fields import Duration, Int, Map, Text
from strongroom_node.sdk.internal.envelope import build_envelope_dict
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import JSON, Response, Stream
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.watch.indexes import KEYS_MAX, compute_index, compute_listing_index
from strongroom_node.watch.protocol import (
    NAMESPACE_LOCKED,
    PATH_LENGTH_MAX,
    PATHS_MAX,
    POLICIES_CHANGED,
    Indexes,
    Result,
    build_empty_result,
    compare_indexes,
    validate_expiries,
    validate_indexes,
)
from strongroom_node.watch.registry import Watch
from strongroom_storage.errors import InputRefused

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WAIT_SECONDS_MAX: Final = 600.0
"""The longest `wait`. It bounds how long a watch counts toward the limit on watches after its token expires."""

BODY_BYTES_MAX: Final = 3 * PATHS_MAX * PATH_LENGTH_MAX
"""Size limit of the request body: the most and longest paths, in two fields, plus their values and JSON escapes."""

NAMESPACES_MAX: Final = 16
"""Maximum namespaces that one watch may span. A check may have to load each one, at 1 ms per namespace."""

_EXPIRY_MAX: Final = 1 << 53
"""A later expiry is reported as never, because some clients parse numbers as floats."""

_DENIED: Final = "permission denied"
_UNWATCHABLE: Final = "cannot be watched"


class _Query(NamedTuple):
    """The request state that a waiting watch retains."""

    token: str
    address: str
    previous_indexes: Indexes
    targets_by_namespace: dict[str, dict[str, str]]
    """For each namespace ID, a map from each target (a requested path or lease ID) to its namespace-relative form."""
    leases: frozenset[str]
    uncounted_paths: set[str]
    """The paths not yet recorded in the usage counters. The first check records those that are KV secrets."""
    previous_expiries: dict[str, int | None]

    def __repr__(self) -> str:
        return f"<Query from {self.address}>"


async def watch(engine: SystemEngine, request: Request) -> Response:
    """Return a stream that waits for a change."""
    await authorize_self_service(engine.components, request)
    if (entry := request.auth) is None:
        raise PermissionDenied
    if request.inline_entry is not None:  # an inline token is invalid by the time the stream starts
        raise BadRequest("requests with inline authentication cannot watch; log in first")
    wait_seconds: float = request.get("wait")
    if not 0 <= wait_seconds <= WAIT_SECONDS_MAX:
        raise BadRequest(f"wait must be between 0 and {WAIT_SECONDS_MAX:.0f} seconds")
    leases, components = request.get("leases") or {}, engine.components
    previous_indexes = validate_indexes(request.get("paths") or {}, leases)
    expiries = request.get("expiries") or {}
    validate_expiries(expiries, request.get("paths") or {})
    targets_by_namespace = _group_by_namespace(components, previous_indexes, leases)
    for namespace_id, paths in targets_by_namespace.items():
        with suppress(NotFound), components.descendants.keep_open(namespace_id) as target_components:
            await _compile_policies(target_components, request, paths.values())
    uncounted_paths = {target for target in previous_indexes if target not in leases}
    query = _Query(
        request.token,
        request.remote_address,
        previous_indexes,
        targets_by_namespace,
        frozenset(leases),
        uncounted_paths,
        {path: expiries[path] for path in previous_indexes if path in expiries},  # retains each path only once
    )
    # Only `descendants` is retained, because the namespace may be evicted while the watch waits.
    check = partial(_compute_watch_result, components.descendants, components.namespace.id, query)
    encode = partial(_encode_response, request.id, components.now if expiries else None)
    path_characters = sum(map(len, previous_indexes))
    tenant = components.namespace.tenant  # the top-level namespace whose limits this watch counts toward
    pending_watch = Watch(
        components.watchers, entry.key, wait_seconds, check, encode, path_characters=path_characters, tenant=tenant
    )
    return Response(stream=Stream(pending_watch, JSON))


def _group_by_namespace(
    components: Components, targets: Iterable[str], leases: Container[str]
) -> dict[str, dict[str, str]]:
    """Group paths and lease IDs by namespace ID, with their relative forms. Omit namespaces past `NAMESPACES_MAX`."""
    groups: dict[str, dict[str, str]] = {}
    for target in targets:
        if target in leases:
            lease_namespace = components.descendants.find_within(
                parse_namespace_suffix(target) or components.namespace.id
            )
            namespace_id, relative = (lease_namespace or components.namespace).id, target
        else:
            namespace_id, relative = components.descendants.locate(target)
        if namespace_id in groups or len(groups) < NAMESPACES_MAX:
            groups.setdefault(namespace_id, {})[target] = relative
    return groups


def _encode_response(request_id: str, now: Callable[[], float] | None, result: Result) -> bytes:
    if now is not None:
        result = {"expiries": {}, **result, "time": int(now())}
    return msgspec.json.encode(build_envelope_dict(request_id, Response(data=result)))


async def _compile_policies(components: Components, request: Request, paths: Iterable[str]) -> None:
    """Compile the token's rules for these paths of a namespace, so that later checks find them in the cache."""
    authorizer = await components.authorizers.load_in_subtree(request.auth, request.identity_policies)
    async for path in iter_time_sliced(paths, KEY_COST):
        await authorizer.compile_rules(_select_operation(path), path)


def _select_operation(path: str) -> Operation:
    return Operation.LIST if path.endswith("/") else Operation.READ


async def _compute_watch_result(
    descendants: DescendantAccess, own_namespace_id: str, query: _Query, pacer: Pacer
) -> Result | None:
    """Compute the result from the current state and the token's current permissions.

    The token and its policies are looked up again after each yield, so that no write after a revocation is reported.
    """
    current: dict[str, int | str] = dict.fromkeys(query.previous_indexes, _UNWATCHABLE)
    changed_expiries: dict[str, int] = {}
    # Separate budgets, or the listings of a few dozen folders would leave none for the secrets that they name.
    remaining_keys = dict.fromkeys((Operation.READ, Operation.LIST), KEYS_MAX)
    for namespace_id, targets in query.targets_by_namespace.items():
        pending = deque(targets.items())
        try:
            while pending:
                with descendants.keep_open(namespace_id) as components:
                    components.descendants.require_unlocked()
                    _read_indexes(
                        components, query, pending, current, remaining_keys, pacer, changed_expiries=changed_expiries
                    )
                await pacer.add_work(0)  # yield to the event loop if the time slice has ended
        except PolicyNotCompiled:
            return build_empty_result(POLICIES_CHANGED)
        except (NotFound, NamespaceLocked) as error:
            if isinstance(error, NamespaceLocked) and namespace_id == own_namespace_id:
                return build_empty_result(NAMESPACE_LOCKED)
            current |= dict.fromkeys(targets, _DENIED)
    result = compare_indexes(query.previous_indexes, current)
    return {**(result or build_empty_result()), "expiries": changed_expiries} if changed_expiries else result


def _read_indexes(
    components: Components,
    query: _Query,
    pending: deque[tuple[str, str]],
    current: dict[str, int | str],
    remaining_keys: dict[Operation, int],
    pacer: Pacer,
    *,
    changed_expiries: dict[str, int],
) -> None:
    """Read the indexes of the `pending` paths and leases into `current`, until it is time to yield to the event loop.

    Deduct the storage keys from `remaining_keys`, the budgets of this check. Raises PolicyNotCompiled.
    """
    try:
        entry, authorizer = components.authorizers.open_stream(query.token, query.address)
    except PermissionDenied:
        current |= dict.fromkeys(query.targets_by_namespace[components.namespace.id], _DENIED)
        pending.clear()
        return
    while pending:
        target, path = pending.popleft()
        if target in query.leases:
            current[target] = _get_lease_validity(components, entry, target)
        else:
            operation = _select_operation(path)
            has_budget = remaining_keys[operation] > 0
            current[target], key_count = _get_path_index(components, authorizer, path, has_budget=has_budget)
            remaining_keys[operation] -= key_count
        if target in query.previous_expiries and isinstance(current[target], int):
            expires_at = authorizer.find_expiry(entry, _select_operation(path), path)
            expiry = int(expires_at) if expires_at < _EXPIRY_MAX else 0
            if expiry != query.previous_expiries[target]:
                changed_expiries[target] = expiry
        if target in query.uncounted_paths:
            query.uncounted_paths.remove(target)
            if isinstance(current[target], int) and components.usage.resolve_secret(path) is not None:
                components.usage.requests.count_watch(entry, path)
        if pacer.is_due:
            break


def _get_lease_validity(components: Components, entry: TokenEntry, lease_id: str) -> int | str:
    """Return 1 for a valid lease of the token, and 0 once it is revoked or has expired.

    The index of the lease's record is not used, because each renewal would wake the client.
    """
    lease = components.leases.get(lease_id) if len(lease_id) <= PATH_LENGTH_MAX else None
    if lease is None:
        return 0
    if lease.token != (entry.parent if entry.type == "batch" else entry.key):  # a batch token's parent owns its leases
        return _DENIED
    return 0 if 0 < lease.expire_time <= components.now() else 1


def _get_path_index(
    components: Components, authorizer: Authorizer, path: str, *, has_budget: bool
) -> tuple[int | str, int]:
    """Return a path's index or the reason for its rejection, and the number of keys that the index depends on.

    A denial does not reveal whether the path exists. Raises PolicyNotCompiled.
    """
    if "//" in "/" + path:
        return _UNWATCHABLE, 0
    operation = _select_operation(path)
    target = authorizer.route(operation, path)
    route, declaration = target.route, target.declaration
    is_public = declaration is not None and declaration.unauthenticated and declaration.locate_record
    if not (is_public or authorizer.decide_routed(target).allowed):
        return _DENIED, 0
    is_watchable = has_budget and len(path) <= PATH_LENGTH_MAX
    if route is None or declaration is None or route.mount.tainted or not is_watchable:
        return _UNWATCHABLE, 0
    compute = compute_listing_index if operation is Operation.LIST else compute_index
    try:
        index, key_count = components.watchers.indexes.get(
            components.namespace.path + path,
            components.scope.backend.epoch,
            partial(compute, route.engine, declaration, target.captures),
        )
    except NotFound, InputRefused:  # no record can have this name
        return _UNWATCHABLE, 0
    if index and operation is Operation.READ:
        index += components.watchers.site_offset  # makes the indexes of replicated clusters differ
    return _UNWATCHABLE if index is None else index, key_count


PATHS = (
    Path(
        "watch",
        fields={
            "paths": Map(
                "Paths to watch, each with its index from an earlier response, 0 if it did not exist, or null. "
                "A path that ends in a slash watches its listing."
            ),
            "leases": Map("IDs of the token's own leases, each with its index from an earlier response, or null."),
            "expiries": Map("Watched paths, each with the expiry of its access from an earlier response, or null."),
            "wait": Duration("How long to wait for a change, at most ten minutes.", default=60.0),
        },
        update=watch,
        any_token=True,
        body_bytes_max=BODY_BYTES_MAX,
        where=Where.ANY_NODE,
        in_namespaces=True,
        response_fields={
            "changed": Map("The current index of each path or lease whose index differs; 0 if it does not exist."),
            "refused": Map("The reason for each rejected path or lease: permission denied, or cannot be watched."),
            "expiries": Map("Each expiry that differs: the Unix time from which access may be denied; 0 for never."),
            "time": Int("The current Unix time, if the request has `expiries`."),
            "ended": Text("Why the node ended the watch early, and how to retry."),
        },
        streams=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        write_exposure=Exposure.NOTHING,
        help="Wait for a change of secrets, listings or leases.",
        description="Responses contain no secret values. Each path needs `read`, and each listing `list`, for as "
        "long as the watch lasts. A `deny` on this path forbids watching.",
    ),
)
