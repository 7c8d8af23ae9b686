"""Find a caller that sends most of a busy node's requests."""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from strongroom_node.expiration.owners import Owner
from strongroom_node.problems.declared.load import CALLER_FLOOD
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.request import Operation
from strongroom_node.usage.totals import LOGIN, OVER_QUOTA, truncate_path

FLOOD_RATE_MIN: Final = 100
"""Requests a second from one caller to one node."""

LOOP_RATE_MIN: Final = 25
"""The same for new tokens, or reads of a single path, which a caller could cache. Any loop sends more."""

_MAIN_TARGET_SHARE: Final = 0.4
"""A target with this share of the busiest one's requests is equally main. No loop's ratio, such as 1:2, is near it."""

_WINDOW_SECONDS_MIN: Final = 2.0
_COUNTER_COST: Final = 0.2  # relative to reading a record


class _Sender(NamedTuple):
    namespace_id: str
    owner: Owner


class _Target(NamedTuple):
    operation: str
    path: str
    is_allowed: bool


_Counts = defaultdict[_Sender, Counter[_Target]]


class FloodCheck:
    """A rate that a quota permits is taken as intended, unless the node is overloaded or others get rejected."""

    def __init__(self, core: Core, *, is_overloaded: Callable[[], bool]) -> None:
        self._core = core
        self._is_overloaded = is_overloaded
        self._sampled_at = time.monotonic()
        self._request_count = 0
        self._flush_count = 0
        self._previous_counts: _Counts = defaultdict(Counter)
        self._problems: list[Problem] = []

    def check(self) -> Iterator[Problem]:
        """Report the result of the latest sample."""
        yield from self._problems

    async def sample(self) -> None:
        """Measure the request rate. Only if it is high, read how the usage counters have grown."""
        now = time.monotonic()
        if now - self._sampled_at < _WINDOW_SECONDS_MIN:
            return
        metrics = self._core.host.metrics
        request_count = metrics.handled_request_count + metrics.handled_login_count
        rate = (request_count - self._request_count) / (now - self._sampled_at)
        self._sampled_at = now
        self._request_count = request_count
        if rate < LOOP_RATE_MIN:
            self._previous_counts.clear()
            self._problems = []
            return
        growth = await self._measure_growth()
        total = sum(counts.total() for counts in growth.values())
        if total >= LOOP_RATE_MIN:  # otherwise the counters were flushed a moment ago, and the previous result stands
            self._problems = list(self._assess(growth, total, total / rate))

    async def _measure_growth(self) -> dict[_Sender, Counter[_Target]]:
        """Return the requests since the previous sample, or since a later flush."""
        usage = self._core.usage
        if self._flush_count != usage.flush_count:
            self._previous_counts.clear()
        self._flush_count = usage.flush_count
        counts: _Counts = defaultdict(Counter)
        async for namespace_id, key, requests in iter_time_sliced(usage.iter_unflushed(), _COUNTER_COST):
            owner = key.caller.owner
            if any(owner) or not key.path.startswith("auth/"):  # a login is counted again, for its new token
                sent = key.without_hold()  # a quota limits held requests like allowed ones
                counts[_Sender(namespace_id, owner)][_Target(sent.operation, sent.path, sent.is_allowed)] += requests
        previous, self._previous_counts = self._previous_counts, counts
        return {sender: targets - previous[sender] async for sender, targets in iter_time_sliced(list(counts.items()))}

    def _assess(self, growth: dict[_Sender, Counter[_Target]], total: int, seconds: float) -> Iterator[Problem]:
        sender, counts = max(growth.items(), key=lambda item: item[1].total())
        lineage = self._core.namespaces.store.find_by_id(sender.namespace_id)
        if lineage is None or counts.total() <= total / 2:
            return
        quotas = self._core.components.quotas
        namespace_path = lineage.namespace.path
        target = counts.most_common(1)[0][0]

        def is_limited(each: _Target) -> bool:
            has_quota = bool(lineage.rate_limited) or quotas.has_quota_or_exemption(namespace_path, each.path)
            return has_quota and each.is_allowed

        if target.operation == OVER_QUOTA:
            others = [each for other, each in growth.items() if other != sender]
            rejected_count = sum(any(key.operation == OVER_QUOTA for key in each) for each in others)
            is_alone = sender.owner.entity_id and quotas.is_grouped_by_entity(namespace_path, target.path)
            is_flood = bool(rejected_count) and not is_alone
            detail = f"other callers that a quota rejects: {rejected_count}" if is_flood else ""
        else:
            loop_target = _find_loop(counts, LOOP_RATE_MIN * seconds, is_limited) if any(sender.owner) else None
            target = loop_target or target
            is_flood = loop_target is not None or (
                counts.total() / seconds >= FLOOD_RATE_MIN and not is_limited(target)
            )
            detail = "" if target.is_allowed else "they are denied, so no quota can limit them"
        if is_flood or (self._is_overloaded() and counts.total() / seconds >= LOOP_RATE_MIN):
            route = None if namespace_path else self._core.components.router.find(target.path)
            yield CALLER_FLOOD.report(
                detail,
                mount=namespace_path + (truncate_path(target.path) if route is None else route.mount.path),
                subject=_name_owner(sender.owner),
                is_tenant=bool(namespace_path),
                rate=round(counts.total() / seconds),
                share=f"{counts.total() / total:.0%}",
            )


def _find_loop(counts: Counter[_Target], requests_min: float, is_limited: Callable[[_Target], bool]) -> _Target | None:
    """Return the target of a caller that keeps creating tokens, or reading one path, beyond any quota.

    Chance must not choose between a loop's targets: another mount would restart the problem's age and its alert.
    """
    creations = Counter(
        {each: count for each, count in counts.items() if _creates_token(each) and not is_limited(each)}
    )
    if creations.total() >= requests_min:
        count_min = max(creations.values()) * _MAIN_TARGET_SHARE
        return min(each for each, count in creations.items() if count >= count_min)
    reads = (each for each, count in counts.items() if each.operation == Operation.READ and count >= requests_min)
    return min((each for each in reads if not is_limited(each)), default=None)


def _creates_token(target: _Target) -> bool:
    return target.operation == LOGIN or target.path.startswith("auth/token/create")


def _name_owner(owner: Owner) -> str:
    if owner.role:
        return f'The role "{owner.role}" of {owner.auth_mount}'
    if owner.entity_id:
        return f"The entity {owner.entity_id} of {owner.auth_mount}"
    return f'The token "{owner.label}"' if owner.label else "The group of callers without a valid token"
