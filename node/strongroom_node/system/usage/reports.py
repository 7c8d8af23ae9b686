"""`sys/usage/{callers,growth,stale,counters}`: reports on top callers, growth in record counts and unread secrets."""

import collections
import heapq
from collections import defaultdict
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.engines.kv.catalog import read_secret_metadata
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR
from strongroom_node.expiration.owners import OwnedLease, Owner
from strongroom_node.policy.visibility import Visibility
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, Int, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit, scan_secrets
from strongroom_node.system.usage.lease_owners import SCAN_DELAY_FACTOR, describe_owner
from strongroom_node.system.usage.query import (
    PERIOD_RESPONSE_FIELDS,
    UsageQuery,
    declare_since_field,
    format_time,
    iter_cooperatively,
)
from strongroom_node.usage.census import GROUPS_MAX, KINDS, CensusGroup, classify_lease
from strongroom_node.usage.last_reads import OVERFLOW_PLACEHOLDER, KVSecretRef
from strongroom_node.usage.rollup import DAY, MINUTE
from strongroom_node.usage.totals import LOGIN, OVER_QUOTA, WATCH, Caller, Counter
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

LEASE_SCAN_SECONDS_MAX: Final = 30.0
"""Time limit of a report's lease scan: half of the clients' default timeout. It covers about a million leases."""

OWNERS_MAX: Final = 50_000
"""Maximum distinct callers in a report; sorting them takes about 10 ms. Further ones count as unauthenticated."""

STALE_DAYS_MAX: Final = 3650


async def _visit_leases(engine: SystemEngine, visit: Callable[[OwnedLease], None]) -> bool:
    """Call `visit` for each lease until the deadline, and return whether all were visited."""
    deadline = engine.components.now() + LEASE_SCAN_SECONDS_MAX
    async with aclosing(engine.components.usage.iter_leases(SCAN_DELAY_FACTOR)) as leases:
        async for lease in leases:
            if engine.components.now() > deadline:
                return False
            visit(lease)
    return True


# --- callers


@dataclass(slots=True)
class _Activity:
    requests: int = 0
    denied: int = 0
    over_quota: int = 0
    logins: int = 0
    tokens_created: int = 0
    live_tokens: int = 0
    live_secrets: int = 0
    last_time: int = 0


def _get_activity(activities: defaultdict[Owner, _Activity], owner: Owner) -> _Activity:
    return activities[owner if len(activities) < OWNERS_MAX or owner in activities else Owner()]


def _add_activities(activities: defaultdict[Owner, _Activity], chunk: list[Counter]) -> None:
    for key, total in chunk:
        activity = _get_activity(activities, key.caller.owner)
        activity.last_time = max(activity.last_time, total.last_time)
        if key.operation == LOGIN:
            activity.logins += total.requests
        elif key.operation != WATCH:  # the request to sys/watch has its own counter
            activity.requests += total.requests
            if key.is_denied:
                activity.denied += total.requests
            elif key.operation == OVER_QUOTA:
                activity.over_quota += total.requests
            elif key.is_allowed and key.path.startswith("auth/token/create"):
                activity.tokens_created += total.requests


async def report_callers(engine: SystemEngine, request: Request) -> Response:
    """List the callers with the most requests, logins and live leases."""
    query, limit = UsageQuery(engine, await engine.components.authorizers.load(request)), parse_limit(request)
    await query.start(request.get("since"))
    activities: defaultdict[Owner, _Activity] = await engine.components.usage.counters.reduce(
        query.since, lambda: defaultdict(_Activity), _add_activities
    )

    def count_lease(lease: OwnedLease) -> None:
        if any(lease.owner):  # skip a lease whose owner fields are all empty
            activity = _get_activity(activities, lease.owner)
            activity.live_tokens += lease.is_token
            activity.live_secrets += not lease.is_token

    if not await _visit_leases(engine, count_lease):
        query.warnings.append(
            "There are too many leases to count in this report. sys/leases/owners counts all of them."
        )
    top_callers = heapq.nlargest(limit, activities.items(), key=lambda item: _compute_activity_score(item[1]))
    callers = [
        {
            **query.describe_caller(Caller(*owner)),
            **{name: getattr(activity, name) for name in _Activity.__slots__ if name != "last_time"},
            "last_time": format_time(activity.last_time),
        }
        async for owner, activity in iter_cooperatively(engine, top_callers)
    ]
    return query.build_response(callers=callers, total_callers=len(activities))


def _compute_activity_score(activity: _Activity) -> int:
    return activity.requests + activity.logins + activity.live_tokens + activity.live_secrets


# --- growth


async def report_growth(engine: SystemEngine, request: Request) -> Response:
    """Compare the numbers of tokens, leases, secrets and entities with an earlier census (a periodic count)."""
    query, usage = UsageQuery(engine, await engine.components.authorizers.load(request)), engine.components.usage
    limit = parse_limit(request)
    await query.start(request.get("since"))
    start_census, warnings, end = usage.censuses.find(query.since), [], engine.components.now()
    if start_census is None or start_census.time > query.since:
        warnings.append("No census exists from the start of the requested period; a shorter period is shown.")
    start = query.since if start_census is None else start_census.time
    sizes = await usage.count_records(FOREGROUND_DELAY_FACTOR)
    issued: defaultdict[CensusGroup, collections.Counter[Owner]] = defaultdict(collections.Counter)

    def count_lease(lease: OwnedLease) -> None:
        group = classify_lease(lease)
        sizes[group] += 1
        if lease.issue_time > start and (len(issued[group]) < OWNERS_MAX or lease.owner in issued[group]):
            issued[group][lease.owner] += 1

    if not await _visit_leases(engine, count_lease):
        latest = usage.censuses.find(end)
        if latest is None:
            raise BadRequest("there are too many leases to count now, and the first census is not complete yet")
        sizes, end = collections.Counter(dict(latest.sizes)), latest.time
        warnings.append("There are too many leases to count now. Sizes are those of the latest census.")
    start_sizes = {} if start_census is None else dict(start_census.sizes)
    groups = []
    async for group in iter_cooperatively(engine, {*start_sizes, *dict(sizes.most_common(GROUPS_MAX))}):
        if _is_group_visible(query, group):
            has_start_size = start_census is not None and (group in start_sizes or len(start_sizes) < GROUPS_MAX)
            change = sizes[group] - start_sizes.get(group, 0) if has_start_size else None
            top_owner = _describe_top_owner(engine, issued[group])
            groups.append({"kind": group.kind, "path": group.path, "size": sizes[group], "change": change, **top_owner})
    groups.sort(key=lambda group: (-(group["change"] or 0), -group["size"], group["kind"], group["path"]))
    period = {"from": start_census and format_time(start_census.time), "to": format_time(int(end))}
    series = {"series": await _sum_daily_sizes(query, sizes)} if request.get("daily") else {}
    return Response(data={**period, "groups": groups[:limit], **series}, warnings=warnings)


def _is_group_visible(query: UsageQuery, group: CensusGroup) -> bool:
    return (query.paths.is_visible if group.kind == "leases" else query.paths.is_mount_visible)(group.path)


async def _sum_daily_sizes(query: UsageQuery, current_sizes: collections.Counter[CensusGroup]) -> list[dict[str, Any]]:
    """Sum the visible groups by kind for each UTC day, from its last census. The sums are None without a census."""
    censuses, today = query.engine.components.usage.censuses, int(query.engine.components.now()) // DAY * DAY
    last_times = {time // DAY * DAY: time for time in censuses.list_times()}
    series = []
    for day in range(int(query.since) // DAY * DAY, today + 1, DAY):
        census = censuses.find(last_times[day]) if day in last_times else None
        sizes = current_sizes.most_common(GROUPS_MAX) if day == today else None if census is None else census.sizes
        totals: collections.Counter[str] = collections.Counter()
        async for group, size in iter_cooperatively(query.engine, sizes or ()):
            totals[group.kind] += size if _is_group_visible(query, group) else 0
        series.append({"time": format_time(day), **{kind: None if sizes is None else totals[kind] for kind in KINDS}})
    return series


def _describe_top_owner(engine: SystemEngine, issued: collections.Counter[Owner]) -> dict[str, Any]:
    """Describe the owner with the largest share of the live leases that were issued in the period."""
    if not issued:
        return {"owner": None, "owner_share": None}
    [(owner, count)] = issued.most_common(1)
    return {
        "owner": {"id": owner.id, **describe_owner(engine.components, owner)},
        "owner_share": count / issued.total(),
    }


# --- stale secrets


async def report_stale(engine: SystemEngine, request: Request) -> Response:
    """Return one page of the visible KV secrets that were neither read nor written for a number of days."""
    query, usage = UsageQuery(engine, await engine.components.authorizers.load(request)), engine.components.usage
    await query.start(request.get("days") * DAY, STALE_DAYS_MAX * DAY)
    cutoff = query.since // DAY * DAY  # only the day of a read is stored
    has_secrets = False

    def add_reads(reads: dict[KVSecretRef, int], chunk: list[Counter]) -> None:
        for secret, time in usage.last_reads.iter_reads(chunk):
            reads[secret] = max(time, reads.get(secret, 0))

    recent_reads: dict[KVSecretRef, int] = await usage.counters.reduce(0, dict, add_reads, resolution=MINUTE)

    def get_last_read(secret: KVSecretRef) -> int:
        return max(recent_reads.get(secret, 0), usage.last_reads.get(secret))

    def describe(mount: Mount, view: StorageView, name: str, visibility: Visibility) -> dict[str, Any] | None:
        nonlocal has_secrets
        has_secrets = True
        last_read = get_last_read(KVSecretRef(mount.accessor, name))
        secret = read_secret_metadata(view, name) if last_read < cutoff and visibility is Visibility.METADATA else None
        version = None if secret is None else secret.get_version(secret.current_version)
        write_time = 0 if version is None else version.created // MICROSECONDS
        # Reads from before the secret was put at this path are unknown.
        arrival_time = 0 if secret is None else secret.at_path_since // MICROSECONDS  # time of a move, copy or import
        if last_read >= cutoff or max(write_time, arrival_time) >= query.since:
            return None
        last_read_day = (format_time(last_read) or "")[:10] or None
        return {"path": mount.path + name, "updated_time": format_time(write_time), "last_read": last_read_day}

    if (last_overflow_time := get_last_read(OVERFLOW_PLACEHOLDER)) >= cutoff:
        query.warnings.append(
            f"The counters last reached a limit at {format_time(last_overflow_time)}, and some reads were counted "
            "without their paths. A listed secret may have been read."
        )
    results, cursor = await scan_secrets(engine, request, query.authorizer, describe)
    if request.get("path") and not (has_secrets or cursor or request.get("after")):
        query.warnings.append(
            'Nothing was checked: the token sees no secret below the path. Name a folder without "data/" or wildcards.'
        )
    return query.build_response(counting_began=format_time(query.counting_since), results=results, next=cursor)


async def erase_counters(engine: SystemEngine, _request: Request) -> None:
    """Delete the stored usage data."""
    usage = engine.components.usage
    if usage.process_counters.is_enabled and usage.process_counters.flush_all_nodes is not None:
        await usage.process_counters.flush_all_nodes()
    await usage.erase()


_LIMIT: Final = Int(f"Maximum number of results, up to {RESULTS_MAX}.", default=100, query=True)

PATHS: Final = (
    Path(
        "usage/callers",
        fields={"since": declare_since_field(DAY, query=True), "limit": _LIMIT},
        read=report_callers,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "callers": AnyValue(
                "Callers, with requests, denied, over_quota, logins, tokens_created, live_tokens and live_secrets."
            ),
            "total_callers": Int("The number of callers, including those beyond the limit."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the callers with the most requests, logins and leases.",
    ),
    Path(
        "usage/growth",
        fields={
            "since": declare_since_field(DAY, query=True),
            "limit": _LIMIT,
            "daily": Bool("Add the totals of each day as `series`.", query=True),
        },
        read=report_growth,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            "from": Text("Time of the census that sizes are compared with; null if there is none yet."),
            "to": Text("Time at which the sizes were measured."),
            "groups": AnyValue("Groups, with kind, path, size, change, owner and owner_share."),
            "series": AnyValue("With `daily`: days, oldest first, with time, tokens, leases, secrets and entities."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show how the numbers of tokens, leases, secrets and entities have changed.",
    ),
    Path(
        "usage/stale",
        fields={
            "days": Int(f"Days without a read or write, up to {STALE_DAYS_MAX}.", default=90, query=True),
            "path": Text("Scan only this mount or folder, such as secret/team/.", max_length=1024, query=True),
            "limit": _LIMIT,
            "after": Text("The `next` cursor of the previous response.", query=True),
        },
        read=report_stale,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "counting_began": Text("Time since which all reads are tracked; null until all nodes track usage."),
            "results": AnyValue("Secrets, with path, updated_time and last_read."),
            "next": Text("The cursor for `after`; empty when the scan is complete."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the KV secrets that were not read or written for a given number of days.",
        description="Lists only the secrets whose folder the token may list.",
    ),
    Path(
        "usage/counters",
        delete=erase_counters,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        reaches=Reach.OWN_OBJECTS,
        help="Delete the usage counters, last reads and censuses.",
    ),
)
