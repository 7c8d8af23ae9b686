"""Find a caller that sends most of a busy node's requests."""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from strongroom_node.expiration.owners import Owner
from strongroom_node.problems.declared.load import CALLER_FLOOD
from strongroom_node.problems.problem import Problem
from strongroom_node.runtime.core import Core
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.request import Operation
from strongroom_node.usage.totals import truncate_path
from strongroom_storage.errors import StorageError

FLOOD_RATE_MIN: Final = 100
"""Requests a second from one caller to one node."""

LOOP_RATE_MIN: Final = 25
"""The same for reads of a single path, which a caller could cache. Even a loop that reconnects sends more."""

_WINDOW_SECONDS_MIN: Final = 2.0


class FloodCheck:
    """A caller that a quota limits is taken as intended, unless the node is overloaded."""

    def __init__(self, core: Core, *, is_overloaded: Callable[[], bool]) -> None:
        self._core = core
        self._is_overloaded = is_overloaded
        self._sampled_at = time.monotonic()
        self._request_count = 0
        self._problems: list[Problem] = []

    def check(self) -> Iterator[Problem]:
        """Report the result of the latest sample."""
        yield from self._problems

    async def sample(self) -> None:
        """Measure the request rate. Only if it is high, read the usage counters since the last flush."""
        now = time.monotonic()
        if now - self._sampled_at < _WINDOW_SECONDS_MIN:
            return
        count = self._core.host.metrics.handled_request_count
        rate = (count - self._request_count) / (now - self._sampled_at)
        self._sampled_at = now
        self._request_count = count
        if rate < LOOP_RATE_MIN:
            self._problems = []
            return
        counts_by_caller: defaultdict[tuple[str, Owner], Counter[tuple[str, str]]] = defaultdict(Counter)
        unflushed = self._core.usage.list_unflushed()
        async for namespace_id, caller, operation, path, requests in iter_time_sliced(unflushed, 0.1):
            counts_by_caller[namespace_id, caller.owner][operation, path] += requests
        total = sum(counts.total() for counts in counts_by_caller.values())
        if total < LOOP_RATE_MIN:  # the counters were flushed a moment ago, so the previous result stands
            return
        (namespace_id, owner), counts = max(counts_by_caller.items(), key=lambda item: item[1].total())
        (operation, path), requests = counts.most_common(1)[0]
        share = counts.total() / total
        is_loop = operation == Operation.READ and rate * requests / total >= LOOP_RATE_MIN
        self._problems = []
        if share > 1 / 2 and (is_loop or share * rate >= FLOOD_RATE_MIN):
            with suppress(StorageError):  # the node was sealed meanwhile
                self._problems = self._report(namespace_id, owner, path, share, rate)

    def _report(self, namespace_id: str, owner: Owner, path: str, share: float, rate: float) -> list[Problem]:
        components = self._core.components
        lineage = self._core.namespaces.store.find_by_id(namespace_id)
        if lineage is None:
            return []
        namespace_path = lineage.namespace.path
        is_limited = bool(lineage.rate_limited) or components.quotas.has_decided(namespace_path, path)
        if is_limited and not self._is_overloaded():
            return []
        route = None if namespace_path else components.router.find(path)
        mount = namespace_path + (truncate_path(path) if route is None else route.mount.path)
        return [
            CALLER_FLOOD.report(mount=mount, subject=_name_owner(owner), rate=round(share * rate), share=f"{share:.0%}")
        ]


def _name_owner(owner: Owner) -> str:
    if owner.role:
        return f'The role "{owner.role}" of {owner.auth_mount}'
    if owner.entity_id:
        return f"The entity {owner.entity_id} of {owner.auth_mount}"
    return f'The token "{owner.label}"' if owner.label else "A caller without a token"
