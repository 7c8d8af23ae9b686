"""When the identities of an access review last used their access, and when they were last active."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final

from strongroom_node.core.mounts.query_routing import find_route
from strongroom_node.expiration.owners import Owner
from strongroom_node.policy import capability
from strongroom_node.policy.patterns.matching import is_match
from strongroom_node.policy.samples import Grant, narrow_pattern
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.names.canonical import fold_name
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.system.usage.query import UsageQuery, format_time
from strongroom_node.usage.last_activity import Actor, LastActivity
from strongroom_node.usage.rollup import RETENTION_SECONDS
from strongroom_node.usage.store import PERIOD_COUNTERS_MAX
from strongroom_node.usage.totals import ANONYMOUS, WATCH, Caller, Counter, CounterKey, CounterTable, PathKind

UNKNOWN: Final = "unknown"
"""Replaces a date that is not counted or not visible, because an empty one means that the access is unused."""

_CAPABILITIES: Final = {str(name): bit for name, bit in capability.REQUIRED.items()} | {WATCH: capability.READ}
_DATE_CHARACTERS: Final = len("2030-01-02")

type UsageKey = Actor | Owner
"""What an identity's requests are counted under. An `Owner` stands for a token."""


class FolderUsage:
    """The allowed requests below a folder, and the last activity anywhere, by identity."""

    def __init__(self) -> None:
        """Start as for a server that does not count requests."""
        self.size = 0
        self._is_counted = False
        self._fold: Callable[[str], str] = str
        self._counters: defaultdict[UsageKey, list[Counter]] = defaultdict(list)
        self._active_times: dict[UsageKey, int] = {}

    async def load(self, query: UsageQuery, folder: str) -> list[str]:
        """Read the counters, and return notes on what they lack."""
        usage = query.engine.components.usage
        if not usage.process_counters.is_enabled:
            return ["last_used and last_active are unknown, because the server has disable_usage_tracking = true."]
        await query.start(RETENTION_SECONDS)
        route = find_route(query.engine.components.router, folder)
        if route is not None and route.canonicalizable_paths:  # the folder may spell a name otherwise than a request
            self._fold = fold_name
        folder = self._fold(folder)
        active_times: dict[Caller, int] = {}

        def add_chunk(table: CounterTable, chunk: list[Counter]) -> None:
            for key, total in chunk:
                active_times[key.caller] = max(active_times.get(key.caller, 0), total.last_time)
            table.add(each for each in chunk if each[1].last_time >= query.since and self._may_be_use(each[0], folder))

        table = await usage.counters.reduce(0, lambda: CounterTable(PERIOD_COUNTERS_MAX), add_chunk)
        async for caller, time in iter_time_sliced(active_times.items()):
            for usage_key in _list_usage_keys(caller, usage.last_activity):
                self._active_times[usage_key] = max(self._active_times.get(usage_key, 0), time)
        async for counter in iter_time_sliced(table.totals.items()):
            caller = counter[0].caller
            for usage_key in _list_usage_keys(caller, usage.last_activity):
                self._counters[usage_key].append(counter)
        self._is_counted = True
        self.size = len(table.totals) + len(self._active_times)
        return _list_notes(query)

    async def find_last_use(self, usage_keys: Sequence[UsageKey], grant: Grant, paths: PathFilter) -> str | None:
        """Return the day of the last request that a grant covers, None if there was none, or UNKNOWN."""
        if not (self._is_counted and usage_keys):
            return UNKNOWN
        last_time = 0
        is_known = True
        # Beyond their limits, the counters lose the caller too.
        counters = (each for key in (*usage_keys, ANONYMOUS.owner) for each in self._counters.get(key, ()))
        async for key, total in iter_time_sliced(counters):
            if not _CAPABILITIES[key.operation] & grant.capabilities:
                continue
            if key.kind is not PathKind.EXACT or key.caller == ANONYMOUS:
                is_known &= narrow_pattern(grant.path, key.path[: key.path.rfind("/") + 1]) is None
            elif total.last_time > last_time and self._matches(grant.path, key.path) and paths.is_visible(key.path):
                last_time = total.last_time
        return _format_day(last_time) or (None if is_known and paths.is_visible(grant.path) else UNKNOWN)

    async def find_last_activity(self, usage_keys: Sequence[UsageKey], stored: LastActivity) -> str | None:
        """Return the day of the last login or request, None if there was none, or UNKNOWN."""
        if not (self._is_counted and usage_keys):
            return UNKNOWN
        last_time = 0
        async for key in iter_time_sliced(usage_keys):  # an entity has one for each that was merged into it
            stored_time = stored.get(key) if isinstance(key, Actor) else 0
            last_time = max(last_time, stored_time, self._active_times.get(key, 0))
        return _format_day(last_time)

    def _may_be_use(self, key: CounterKey, folder: str) -> bool:
        """Return whether a counter may count allowed requests below a folder."""
        if not key.is_allowed or key.operation not in _CAPABILITIES:
            return False
        path = self._fold(key.path)
        if key.kind is PathKind.EXACT:
            return path.startswith(folder)
        # A prefix without a caller is a path that needs no token, and an empty one is a path of a child namespace.
        return key.kind is PathKind.OVERFLOW or (key.caller != ANONYMOUS and bool(path))

    def _matches(self, pattern: str, path: str) -> bool:
        """Return whether a pattern matches a path. A rule may omit the final slash of a listing or of a mount."""
        pattern = self._fold(pattern).removesuffix("/")
        path = self._fold(path)
        return any(is_match(pattern, each, each.split("/")) for each in (path, path.removesuffix("/")))


def _list_usage_keys(caller: Caller, stored: LastActivity) -> list[UsageKey]:
    return [caller.owner, *stored.iter_actors(caller)]


def _list_notes(query: UsageQuery) -> list[str]:
    notes = list(query.warnings)
    if query.counting_since:
        since = format_time(max(query.counting_since, query.since))
        notes.append(
            f"An empty last_used means no use since {since}, and an empty last_active no request since "
            f"{format_time(query.counting_since)}."
        )
    if not query.authorizer.is_root:
        notes.append("last_used ignores the requests to paths that this token may not list.")
    return notes


def _format_day(time: int) -> str | None:
    return format_rfc3339(time)[:_DATE_CHARACTERS] if time else None
