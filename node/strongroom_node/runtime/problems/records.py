"""Scan all namespaces for expiring certificates, irrevocable leases, unfinished removals, and failing sync and SCIM.

The scan runs on the active node, only after a write, and opens no namespace that has no SCIM client. A record that a
write would reject is rarely new, so only the hourly scan looks for those in a namespace that had none.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from msgspec import msgpack
from msgspec.structs import replace

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.engines.identity.scim.status import iter_client_problems
from strongroom_node.expiration.key_scan import count_keys, iter_key_pages
from strongroom_node.identity import scim
from strongroom_node.problems.declared import external, nodes, security
from strongroom_node.problems.monitor import SAMPLE_TIMEOUT_SECONDS
from strongroom_node.problems.problem import Problem, format_period
from strongroom_node.problems.trends import HOUR_SECONDS, compute_warning_seconds
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.problems import public_certificates
from strongroom_node.runtime.problems.nested_restrictions import find_nested_restrictions
from strongroom_node.runtime.problems.rejected_records import find_rejected_records
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sync import store as sync_store
from strongroom_node.sync.records import Association
from strongroom_node.telemetry.metrics import MetricReading
from strongroom_storage.scope import Scope

if TYPE_CHECKING:
    from strongroom_node.engines.pki.issuer_expiry import IssuerExpiry

PAUSE_FACTOR: Final = 100
"""The pause after a scan, as a multiple of the event loop's CPU time during it, so that scans take at most 1 %."""

PAUSE_SECONDS_MAX: Final = 300.0

_PKI_MODULE: Final = "strongroom_node.engines.pki.issuer_expiry"
_decode_association: Final = msgpack.Decoder(Association).decode


@dataclass(slots=True)
class _NamespaceResult:
    """`write_count` is the namespace's count of writes when its scan started, or None if the scan failed."""

    write_count: int | None
    is_tenant: bool
    issuers: list[tuple[str, IssuerExpiry]] = field(default_factory=list)
    renewals: list[public_certificates.ExpectedRenewal] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    notes: dict[str, Problem] | None = None
    """The rejected records among `problems`, or None if the scan failed."""
    nested_restrictions: tuple[int, list[Problem]] | None = None
    """The generation of the policies, and those notes among `problems`."""


class NamespaceScan:
    """Holds the result of the latest scan."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._requested = asyncio.Event()
        self._finished = asyncio.Event()
        self._results: dict[str, _NamespaceResult] | None = None
        self._nonempty_results: list[_NamespaceResult] = []
        self._scanned_index = -1
        self._finished_at = -math.inf
        self._duration_seconds = 0.0
        self._full_scan_at = -math.inf

    async def run(self) -> None:
        """Scan whenever the sampler requests it, until cancelled."""
        try:
            while True:
                await self._requested.wait()
                is_first = self._results is None  # it also waits for imports
                cpu_seconds_before = time.thread_time()
                await self._scan(is_full=time.monotonic() >= self._full_scan_at)
                self._finished_at = time.monotonic()
                self._duration_seconds = 0.0 if is_first else time.thread_time() - cpu_seconds_before
                self._requested.clear()
                self._finished.set()
        finally:
            self._results = None
            self._nonempty_results = []
            self._full_scan_at = -math.inf
            self._duration_seconds = 0.0

    async def sample(self) -> None:
        """Start a scan if one is due, and wait for it briefly. The hourly one finds what only time has changed."""
        now = time.monotonic()
        has_changed = self._scanned_index != self._core.store.applied_index or now >= self._full_scan_at
        pause_seconds = min(PAUSE_FACTOR * self._duration_seconds, PAUSE_SECONDS_MAX)
        if has_changed and now >= self._finished_at + pause_seconds and not self._requested.is_set():
            self._finished.clear()
            self._requested.set()
        if self._requested.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(SAMPLE_TIMEOUT_SECONDS):
                    await self._finished.wait()

    def check(self) -> Iterator[Problem]:
        """Report the latest result, with the certificates' deadlines compared to the current time."""
        if self._results is None:
            yield nodes.NOT_CHECKED.report("the first scan is still running", subject="the mounts")
        now = self._core.now()
        for result in self._nonempty_results:
            yield from result.problems
            for mount, issuer in result.issuers:
                yield from _check_issuer(mount, issuer, now, is_tenant=result.is_tenant)
            for renewal in result.renewals:
                yield from public_certificates.check_renewal(renewal, now, is_tenant=result.is_tenant)

    def collect_readings(self) -> Iterator[MetricReading]:
        """Yield the expiry of the root namespace's issuers, the earliest first if there are too many."""
        result = (self._results or {}).get(ROOT_ID)
        issuers = sorted(result.issuers if result else (), key=lambda each: each[1].not_after)
        for mount, issuer in issuers[: self._core.host.metrics.settings.series_max]:
            yield MetricReading("pki.issuer.not_after", issuer.not_after, (("issuer", issuer.name), ("mount", mount)))

    async def _scan(self, *, is_full: bool) -> None:
        tree = self._core.namespaces
        previous = {} if is_full else self._results or {}
        self._scanned_index = self._core.store.applied_index
        results = {ROOT_ID: await self._scan_namespace(ROOT_ID, "", 0, previous.get(ROOT_ID))}
        async for page in iter_key_pages(tree.store.records_view, "", 0):
            async for namespace_id in iter_time_sliced(page):
                write_count = tree.ledger.get(namespace_id).writes
                if (result := previous.get(namespace_id)) is not None and result.write_count == write_count:
                    results[namespace_id] = result
                elif (record := tree.store.get(namespace_id)) is None:
                    continue
                elif record.tainted:
                    detail = f"leases left: {tree.ledger.get(namespace_id).usage.leases}"
                    problem = external.NAMESPACE_TAINTED.report(detail, mount=record.path, is_tenant=True)
                    results[namespace_id] = _NamespaceResult(write_count, is_tenant=True, problems=[problem])
                else:
                    results[namespace_id] = await self._scan_namespace(namespace_id, record.path, write_count, result)
        self._results = results
        self._nonempty_results = [each for each in results.values() if each.issuers or each.renewals or each.problems]
        if is_full:
            self._full_scan_at = time.monotonic() + HOUR_SECONDS

    async def _scan_namespace(
        self, namespace_id: str, path: str, write_count: int, previous: _NamespaceResult | None
    ) -> _NamespaceResult:
        result = _NamespaceResult(write_count, is_tenant=bool(path))
        try:
            scope = self._core.namespaces.store.create_scope(namespace_id)
            root_table = self._core.components.mounts
            table = MountTable(scope, root_table.default_limits) if path else root_table
            tainted_paths = [path + mount.path for mount in table.all().values() if mount.tainted]
            result.problems += [external.MOUNT_TAINTED.report(mount=each) for each in tainted_paths]
            await self._add_issuers(scope, table, path, result)
            if not self._core.replication.store.state.is_secondary:  # the rest is the primary's work
                async for mount in iter_time_sliced(_list_mounts(table, public_certificates.MOUNT_TYPE), cost=10):
                    view = scope.view(mount.storage_prefix)
                    result.renewals += await public_certificates.list_expected_renewals(
                        view, path + mount.path, self._core.now()
                    )
                if count := await count_keys(scope.view("lease/"), "irrevocable", 0):
                    result.problems.append(external.LEASES_IRREVOCABLE.report(f"{count} in all", mount=path))
                result.problems += [problem async for problem in _check_sync(scope, path)]
                result.problems += [problem async for problem in self._check_scim(scope, namespace_id, path)]
            offload = self._core.components.policies.offload
            result.notes = await find_rejected_records(
                scope, table, path, offload, previous.notes if previous else None
            )
            result.problems += result.notes.values()
            generation = scope.generation("policy")
            nested = previous.nested_restrictions if previous else None
            if nested is None or (nested[1] and nested[0] != generation):  # a new policy waits for the hourly scan
                nested = generation, await find_nested_restrictions(scope, path, offload)
            result.nested_restrictions = nested
            result.problems += nested[1]
        except Exception as error:  # noqa: BLE001 -- a supervisor: one namespace must not hide the others
            result.write_count = None
            result.problems.append(nodes.NOT_CHECKED.report(type(error).__name__, mount=path, subject="the mounts"))
        result.problems = [replace(problem, is_tenant=result.is_tenant) for problem in result.problems]
        return result

    async def _add_issuers(self, scope: Scope, table: MountTable, path: str, result: _NamespaceResult) -> None:
        mounts = _list_mounts(table, "pki")
        if not mounts:
            return
        await import_in_thread(_PKI_MODULE)
        from strongroom_node.engines.pki.issuer_expiry import list_issuers_in_use  # noqa: PLC0415 -- slow to import

        async for mount in iter_time_sliced(mounts, cost=10):
            limits = table.get_mount_ttl_limits(mount)
            issuers = await list_issuers_in_use(scope.view(mount.storage_prefix), limits.default, limits.max)
            result.issuers += [(path + mount.path, issuer) for issuer in issuers]

    async def _check_scim(self, scope: Scope, namespace_id: str, path: str) -> AsyncIterator[Problem]:
        if not scope.view("identity/").list_page(scim.CLIENT, limit=1):
            return
        with self._core.namespaces.keep_open(namespace_id) as runtime:
            components = runtime.components
            engine = components.router.get_route(components.mounts.all()["identity/"]).engine
            async for name, problems in iter_client_problems(engine):  # type: ignore[arg-type]  # that mount's type
                yield external.SCIM_FAILING.report(" ".join(problems.values()), mount=f"{path}identity/", subject=name)


def _list_mounts(table: MountTable, mount_type: str) -> list[Mount]:
    return [each for each in table.all().values() if each.type == mount_type and not (each.is_external or each.tainted)]


def _check_issuer(mount: str, issuer: IssuerExpiry, now: float, *, is_tenant: bool) -> Iterator[Problem]:
    remaining_seconds = issuer.not_after - now
    margin_seconds = remaining_seconds - issuer.role_ttl_seconds
    warning_seconds = compute_warning_seconds(issuer.not_after - issuer.not_before)
    if margin_seconds >= warning_seconds and not issuer.is_blocked:
        return
    fields: dict[str, Any] = {"mount": mount, "subject": issuer.name, "is_tenant": is_tenant}
    if remaining_seconds < 0:
        yield security.ISSUER_EXPIRED.report(since=issuer.not_after, **fields)
    elif issuer.is_blocked:
        yield security.ISSUER_UNUSABLE.report(**fields)
    else:
        when = f"in {format_period(margin_seconds)}" if margin_seconds > 0 else "already"
        detail = f'it limits the TTL of the role "{issuer.role}" {when}' if issuer.role else ""
        since = max(now + margin_seconds - warning_seconds, issuer.not_before)
        yield security.ISSUER_EXPIRING.report(detail, since=since, period=format_period(remaining_seconds), **fields)


async def _check_sync(scope: Scope, path: str) -> AsyncIterator[Problem]:
    view = scope.view(sync_store.PREFIX).sub_view("associations/")
    counts: Counter[str] = Counter()
    errors: dict[str, str] = {}
    async for page in iter_key_pages(view, "", 0):
        async for key in iter_time_sliced(page):
            if (packed := view.get(key)) and (association := _decode_association(packed)).status.endswith("_ERROR"):
                destination = "/".join(key.split("/")[:2])
                counts[destination] += 1
                errors.setdefault(destination, association.error)
    for destination, count in counts.items():
        detail = f"{count} in all, such as: {errors[destination]}"
        yield external.SYNC_FAILING.report(detail, mount=path, subject=destination)
