"""`sys/usage/requests`: the numbers of requests, denials and logins by minute, hour or day."""

import collections
import math
from typing import TYPE_CHECKING, Final

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Duration, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.usage.query import (
    CALLER_FIELD,
    PERIOD_RESPONSE_FIELDS,
    UsageQuery,
    build_caller_filter,
    format_time,
)
from strongroom_node.usage.rollup import DAY, HOUR, MINUTE, RETENTION_SECONDS
from strongroom_node.usage.totals import LOGIN, WATCH, Counter

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

INTERVALS: Final = {"minute": (MINUTE, HOUR), "hour": (HOUR, DAY), "day": (DAY, RETENTION_SECONDS)}
"""Maps each interval name to its length and to the retention of counters at that resolution, both in seconds."""

_COUNT_NAMES: Final = ("requests", "denied", "over_quota", "logins")


async def report_requests(engine: SystemEngine, request: Request) -> Response:
    """Return the totals of each interval of the period, oldest first. The last interval is still in progress."""
    interval = request.get("interval")
    if interval not in INTERVALS:
        raise BadRequest(f"interval must be one of: {', '.join(INTERVALS)}")
    interval_seconds, period_seconds_max = INTERVALS[interval]
    period_seconds = request.get("since") or period_seconds_max
    if period_seconds > period_seconds_max:
        raise BadRequest(f"a series by {interval} covers at most {period_seconds_max // HOUR}h; shorten the period")
    query = UsageQuery(engine, await engine.components.authorizers.load(request))
    await query.start(period_seconds)
    latest_start = int(engine.components.now()) // interval_seconds * interval_seconds
    interval_starts = range(
        latest_start - (math.ceil(period_seconds / interval_seconds) - 1) * interval_seconds,
        latest_start + 1,
        interval_seconds,
    )
    query.since = interval_starts[0]
    is_selected = build_caller_filter(request.get("caller"))

    def add_counters(totals: collections.Counter[tuple[int, str]], chunk: list[Counter]) -> None:
        for key, total in chunk:
            if key.operation == WATCH or not is_selected(key.caller):  # the request to sys/watch has its own counter
                continue
            # Another node's clock may be ahead.
            start = min(total.last_time // interval_seconds * interval_seconds, latest_start)
            totals[start, "logins" if key.operation == LOGIN else "requests"] += total.requests
            if not (key.is_allowed or key.is_held):
                totals[start, "denied" if key.is_denied else "over_quota"] += total.requests

    totals: collections.Counter[tuple[int, str]] = await engine.components.usage.counters.reduce(
        query.since, collections.Counter, add_counters
    )
    series = [
        {"time": format_time(start), **{name: totals[start, name] for name in _COUNT_NAMES}}
        for start in interval_starts
    ]
    return query.build_response(interval=interval, series=series)


PATHS: Final = (
    Path(
        "usage/requests",
        fields={
            "interval": Text(
                "Interval between the points of the series.", choices=tuple(INTERVALS), default="hour", query=True
            ),
            "since": Duration(
                "Length of the period. The default is the maximum: 1h by minute, 24h by hour, 30 days by day.",
                query=True,
            ),
            "caller": CALLER_FIELD,
        },
        read=report_requests,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields={
            **PERIOD_RESPONSE_FIELDS,
            "interval": Text("Interval between the points of the series."),
            "series": AnyValue("Points, oldest first, with time, requests, denied, over_quota and logins."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show the numbers of requests, denials and logins over time.",
    ),
)
