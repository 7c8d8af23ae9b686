"""Shared logic of the paths that query usage counters.

It selects the period, warns if some of its requests were not counted, and decides which counters the caller may see.
"""

import time
from collections.abc import AsyncIterator, Callable, Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, Text
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.response import Response
from strongroom_node.system.scans import SLICE_SECONDS
from strongroom_node.system.usage.lease_owners import describe_owner
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.usage.rollup import RETENTION_SECONDS
from strongroom_node.usage.totals import ANONYMOUS, CHUNK_COUNTERS_MAX, Caller, Counter, CounterKey, PathKind, Total

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


PERIOD_RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "from": Text("Start of the period that the counters cover; null if counting has not started.")
}

CALLER_FIELD: Final = Text("Count only the caller with this ID, from sys/usage/callers.", max_length=64, query=True)


def build_caller_filter(caller_id: str | None) -> Callable[[Caller], bool]:
    """Return a function that selects the caller with an ID, or all callers without one."""

    @lru_cache(CHUNK_COUNTERS_MAX)  # computing an owner's ID needs a hash
    def is_selected(caller: Caller) -> bool:
        return not caller_id or caller.owner.id == caller_id

    return is_selected


def declare_since_field(default_seconds: float, *, query: bool = False) -> Field:
    """Declare the field that selects the period."""
    return Duration(
        "Length of the period, at most 30 days.", default=float(default_seconds), query=query, ignores_null=True
    )


def format_time(seconds: float) -> str | None:
    """Format Unix seconds as RFC 3339, and 0 as None."""
    return format_rfc3339(seconds) if seconds else None


async def iter_cooperatively[T](engine: SystemEngine, items: Iterable[T]) -> AsyncIterator[T]:
    """Iterate over the items, and yield to other requests and scans after each time slice of SLICE_SECONDS."""
    deadline = time.perf_counter() + SLICE_SECONDS
    for item in items:
        yield item
        if time.perf_counter() >= deadline:
            await engine.scans.yield_to_others()
            deadline = time.perf_counter() + SLICE_SECONDS


class UsageQuery:
    """One request's view of the counters. Call `start` before reading any."""

    def __init__(self, engine: SystemEngine, authorizer: Authorizer) -> None:
        """Set up a query for a caller."""
        self.engine, self.authorizer = engine, authorizer
        self.paths = PathFilter(authorizer)
        self.warnings: list[str] = []
        self.since = 0.0
        self.counting_since = 0
        """The time since which all nodes have counted this namespace's requests; 0 if some have not started."""

    async def start(self, period_seconds: float, period_seconds_max: float = RETENTION_SECONDS) -> None:
        """Flush the counters of all nodes, and select the last `period_seconds`. Raises BadRequest."""
        usage = self.engine.components.usage
        if not usage.process_counters.is_enabled or usage.process_counters.flush_all_nodes is None:
            raise BadRequest("requests are not counted, because the server has disable_usage_tracking = true")
        if not 0 < period_seconds <= period_seconds_max:
            raise BadRequest(f"the period must be positive and at most {period_seconds_max // 86_400:.0f} days")
        coverage = await usage.process_counters.flush_all_nodes()
        self.counting_since = coverage.started_at and max(coverage.started_at, usage.get_erase_time())
        self.since = self.engine.components.now() - period_seconds
        if not self.counting_since:
            self.warnings.append("Counting has not started on all nodes, so requests may be missing.")
        elif self.counting_since > self.since:
            self.warnings.append(
                f"Counting began at {format_time(self.counting_since)}, so earlier requests are missing."
            )
        if coverage.missing_nodes:
            self.warnings.append(
                f"The latest requests of {coverage.missing_nodes} node(s) are missing: they are unreachable, sealed, "
                "or do not track usage."
            )

    async def load(self, select: Callable[[CounterKey], bool]) -> dict[CounterKey, Total]:
        """Merge the selected counters of the period. The result includes counters that the caller may not see."""
        counters = self.engine.components.usage.counters
        return (await counters.load(self.since, lambda chunk: (item for item in chunk if select(item[0])))).totals

    def is_visible(self, key: CounterKey) -> bool:
        """Return whether the caller may see a counter's path."""
        return self.paths.is_visible(key.path) if key.kind is PathKind.EXACT else self.paths.is_mount_visible(key.path)

    def describe_caller(self, caller: Caller) -> dict[str, Any]:
        """Describe a caller in the format of `sys/leases/owners`."""
        description = describe_owner(self.engine.components, caller.owner)
        if caller == ANONYMOUS:
            description["name"] = "unauthenticated"
        return {"id": caller.owner.id, **description}

    def describe_counter(self, counter: Counter) -> dict[str, Any]:
        """Format a visible counter. A path that ends with `*` is a prefix."""
        key, total = counter
        return {
            "caller": self.describe_caller(key.caller),
            "operation": key.operation,
            "path": key.path if key.kind is PathKind.EXACT else key.path + "*",
            "requests": total.requests,
            "last_time": format_time(total.last_time),
        }

    def build_response(self, **data: Any) -> Response:
        """Build the response, with the covered period and the warnings about it."""
        start = format_time(self.counting_since and max(self.counting_since, int(self.since)))
        return Response(data={"from": start, **data}, warnings=self.warnings)
