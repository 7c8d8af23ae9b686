"""`sys/usage/paths`: the mounts and paths with the most requests, of all callers or of one."""

import heapq
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.sdk.fields import AnyValue, Int
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit
from strongroom_node.system.usage.query import (
    CALLER_FIELD,
    PERIOD_RESPONSE_FIELDS,
    UsageQuery,
    build_caller_filter,
    declare_since_field,
    iter_cooperatively,
)
from strongroom_node.usage.rollup import DAY
from strongroom_node.usage.totals import LOGIN, OVER_QUOTA, WATCH, CounterKey, PathKind

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


@dataclass(slots=True)
class _RequestCounts:
    requests: int = 0
    denied: int = 0
    over_quota: int = 0

    def add(self, key: CounterKey, requests: int) -> None:
        self.requests += requests
        if key.is_denied:
            self.denied += requests
        elif key.operation == OVER_QUOTA:
            self.over_quota += requests


async def report_paths(engine: SystemEngine, request: Request) -> Response:
    """List the visible mounts and paths with the most requests. A mount's counts include its hidden paths."""
    query = UsageQuery(engine, await engine.components.authorizers.load(request))
    limit = parse_limit(request)
    await query.start(request.get("since"))
    is_selected = build_caller_filter(request.get("caller"))
    # The request behind a login or a watch has its own counter.
    counters = await query.load(lambda key: key.operation not in {LOGIN, WATCH} and is_selected(key.caller))
    mounts: defaultdict[str, _RequestCounts] = defaultdict(_RequestCounts)
    paths: defaultdict[str, _RequestCounts] = defaultdict(_RequestCounts)
    totals = {"requests": 0, "hidden": 0}
    async for key, total in iter_cooperatively(engine, counters.items()):
        totals["requests"] += total.requests
        if (route := query.authorizer.find_route(key.path)) is not None:
            mounts[route.mount.path].add(key, total.requests)
        if query.is_visible(key):
            paths[key.path if key.kind is PathKind.EXACT else key.path + "*"].add(key, total.requests)
        else:
            totals["hidden"] += total.requests
    visible_mounts = {
        path: counts async for path, counts in iter_cooperatively(engine, mounts.items()) if _is_known(query, path)
    }
    return query.build_response(totals=totals, mounts=_rank(visible_mounts, limit), paths=_rank(paths, limit))


def _is_known(query: UsageQuery, mount_path: str) -> bool:
    """Return whether the caller has access to a mount, or may read the table that names it.

    An operator who sets a quota on a mount usually has no access to its secrets.
    """
    table_path = "sys/auth" if mount_path.startswith("auth/") else "sys/mounts"
    return query.paths.is_mount_visible(mount_path) or query.authorizer.decide(Operation.READ, table_path).allowed


def _rank(counts_by_path: Mapping[str, _RequestCounts], limit: int) -> list[dict[str, Any]]:
    busiest = heapq.nlargest(limit, counts_by_path, key=lambda path: counts_by_path[path].requests)
    return [{"path": path, **asdict(counts_by_path[path])} for path in busiest]


PATHS: Final = (
    Path(
        "usage/paths",
        fields={
            "since": declare_since_field(DAY, query=True),
            "caller": CALLER_FIELD,
            "limit": Int(f"Maximum number of mounts, and of paths, up to {RESULTS_MAX}.", default=100, query=True),
        },
        read=report_paths,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "mounts": AnyValue("Mounts, busiest first, with path, requests, denied and over_quota."),
            "paths": AnyValue("Paths, busiest first, with the same fields. A path that ends with * is a prefix."),
            "totals": AnyValue("The numbers of all requests, and of those on paths that are hidden from the token."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the mounts and paths with the most requests.",
    ),
)
