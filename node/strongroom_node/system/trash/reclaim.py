"""Make room for a write that would exceed `max_bytes`, by erasing entries that a later deletion has superseded.

The latest entry of each path always stays. Of the others, the latest go first: a job that recreates a path all day
then erases its own leftovers, and not what was at the path before the job. See docs/design/audit-and-tools.md.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from weakref import WeakValueDictionary

import structlog

from strongroom_node.namespaces.ledger import ByteLimitExceeded, write_as_server
from strongroom_node.namespaces.store import NamespaceRecord
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.kv_tools.audit import audit_requests
from strongroom_node.system.trash.entries import SourceEntry, list_sources, merge_sources
from strongroom_node.system.trash.source import TrashEntry, TrashSource

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

SURVEY_SECONDS: Final = 5.0
"""How long a fruitless search holds while the namespace's size stays the same. A lock may end without changing it."""

_log = structlog.get_logger("core")


class _Candidate(NamedTuple):
    namespace: Namespace
    source: TrashSource[Any]
    entry: TrashEntry[Any]


@dataclass(slots=True)
class _Survey:
    """The superseded entries below a limit, up to the number of bytes that a write needs."""

    used_bytes: int
    time: float
    disposable_bytes: int = 0
    paths_with_trash: set[str] = field(default_factory=set)


class TrashReclaimer:
    """Erases superseded entries for the writes of all namespaces. `root` is the root namespace's `sys/` engine."""

    def __init__(self, root: SystemEngine) -> None:
        self._root = root
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """One per top-level namespace, so that concurrent writes do not count on the same entries."""
        self._failed_surveys: dict[str, _Survey] = {}
        """By namespace ID. Without them, each rejected write would scan the tenant's whole trash."""

    async def make_room(self, request: Request, error: ByteLimitExceeded) -> None:
        """Erase enough for a rejected write to fit all its limits. Otherwise erase nothing, and raise the 429."""
        innermost = error.limits[0].record
        async with self._locks.setdefault((*innermost.ancestors, innermost.id)[0], asyncio.Lock()):
            plan: dict[tuple[str, str], _Candidate] = {}
            freed_bytes = 0  # what is erased for a namespace also counts for its ancestors, which follow it
            for record, size_max in error.limits:
                used_bytes = self._root.descendants.get_pending_usage(record).size
                if (needed_bytes := used_bytes - freed_bytes - size_max) > 0:
                    survey = await self._plan_erasure(record, used_bytes, needed_bytes, plan)
                    if survey.disposable_bytes < needed_bytes:
                        raise error.with_remedy(record, _select_trash_path(request, record, survey))
                    freed_bytes += survey.disposable_bytes
            for candidate in plan.values():
                with suppress(BadRequest, NotFound):  # it has left the trash, so the write's next attempt plans again
                    await self._erase(request, candidate)

    async def _plan_erasure(
        self, record: NamespaceRecord, used_bytes: int, needed_bytes: int, plan: dict[tuple[str, str], _Candidate]
    ) -> _Survey:
        """Add entries of a namespace and its descendants to the plan, until they have the needed bytes."""
        descendants = self._root.descendants
        now = self._root.components.now()
        self._failed_surveys = {
            key: each for key, each in self._failed_surveys.items() if 0 <= now - each.time < SURVEY_SECONDS
        }
        survey = self._failed_surveys.get(record.id)
        if survey is not None and survey.used_bytes == used_bytes and survey.disposable_bytes < needed_bytes:
            return survey
        survey = _Survey(used_bytes, now)
        for each in [record, *[each async for each in descendants.iter_descendants(record)]]:
            if descendants.is_serving(each.id):
                await self._survey_namespace(each.id, survey, needed_bytes, plan)
            if survey.disposable_bytes >= needed_bytes:
                return survey
        self._failed_surveys[record.id] = survey
        return survey

    async def _survey_namespace(
        self, namespace_id: str, survey: _Survey, needed_bytes: int, plan: dict[tuple[str, str], _Candidate]
    ) -> None:
        with self._root.descendants.keep_runtime_open(namespace_id) as runtime:
            namespace = runtime.components.namespace
            seen_paths: set[tuple[str, str]] = set()
            for source, entry in await self._sort_by_deletion(await merge_sources(await list_sources(runtime))):
                survey.paths_with_trash.add(namespace.path)
                if (source.kind, entry.path) not in seen_paths:
                    seen_paths.add((source.kind, entry.path))
                elif (namespace_id, entry.position) not in plan and (size := await source.measure_disposable(entry)):
                    plan[namespace_id, entry.position] = _Candidate(namespace, source, entry)
                    survey.disposable_bytes += size
                    if survey.disposable_bytes >= needed_bytes:
                        return
                    await self._root.scans.yield_to_others()

    async def _sort_by_deletion(self, entries: Iterator[SourceEntry]) -> list[SourceEntry]:
        """Return the entries, the latest deletion first. A change of the window gives the expiries another order."""
        collected: list[SourceEntry] = []
        await self._root.scans.run_steps(map(collected.append, entries))
        return sorted(collected, key=lambda pair: pair[1].deleted_at, reverse=True)

    async def _erase(self, cause: Request, candidate: _Candidate) -> None:
        """Erase an entry with an audit record in its namespace. That has no caller, who may belong to another one."""
        namespace, source, entry = candidate
        if not self._root.descendants.is_serving(namespace.id):
            return
        with self._root.descendants.keep_open(namespace.id) as components:
            record = Request(
                Operation.DELETE,
                source.build_api_path(entry.path),
                id=f"{cause.id}.max_bytes.{entry.id}",
                namespace=namespace.path.removesuffix("/"),
                resolved_namespace=namespace,
                mount=components.mounts.get("sys/"),
                is_allowed=True,
            )
            async with audit_requests(components.audit, [record]):
                with write_as_server():
                    await source.erase(entry)
        _log.info("superseded trash entry erased", namespace=namespace.path, kind=source.kind.value, id=entry.id)


def _select_trash_path(request: Request, limited: NamespaceRecord, survey: _Survey) -> str:
    """Return the nearest namespace with a trash, from the writer's upwards. The writer must not learn of others."""
    own_path = request.resolved_namespace.path
    return max(filter(own_path.startswith, survey.paths_with_trash), key=len, default=limited.path)
