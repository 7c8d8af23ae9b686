"""The metrics registry of a node, and its output for scrapers.

A component either gets a series by its declared name, as in `metrics.counter("seal.encrypt").add()`, or registers a
function that reads its own counters (`component_series`, `collectors`). `declared.py` lists all names.
"""

import json
import os
import socket
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Final

from strongroom_node.problems.failed_logins import FailedLogins
from strongroom_node.problems.recurring import QuotedError, RecentErrors
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.telemetry.declared import DECLARED
from strongroom_node.telemetry.exposition import MetricFamily, MetricPoint, render_json_summary, to_prometheus_name
from strongroom_node.telemetry.processes import collect_process_metrics
from strongroom_node.telemetry.series import BoundedSeries, CallbackCounter, Counter, DelegatingSummary, Labels, Summary
from strongroom_node.telemetry.settings import MetricsSettings

_DECLARATIONS_BY_NAME: Final = {declaration.name: declaration for declaration in DECLARED}
TENANT_MOUNT_LABEL: Final = "sys/namespaces/"
"""The mount label of all mounts outside the root namespace. Tenants could otherwise create any number of series."""

_MILLISECONDS_PER_SECOND: Final = 1000.0
_OPEN_METRICS_CONTENT_TYPE: Final = "application/openmetrics-text"
_LABELED_STATUSES: Final = frozenset({*HTTPStatus, 472, 473, 530})
"""The statuses with their own series. A caller can choose the status of `sys/health`, and could reach the limit."""


_TTL_BUCKETS: Final = (
    (60, "1m"), (600, "10m"), (1200, "20m"), (3600, "1h"), (7200, "2h"), (86_400, "1d"), (172_800, "2d"),
    (604_800, "7d"), (2_592_000, "30d"),
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class MetricReading:
    """The current value of a gauge or counter. `name` must be declared."""

    name: str
    value: float
    labels: Labels = ()


class Metrics:
    """All metrics of one node. The `collectors` run on every scrape, so they must be fast."""

    def __init__(
        self,
        settings: MetricsSettings | None = None,
        now: Callable[[], float] = time.time,
        *,
        get_cluster_name: Callable[[], str] = str,
        pids: Callable[[], list[int]] = lambda: [os.getpid()],
    ) -> None:
        """Set up the registry. `now` returns Unix seconds, and `pids` the node's PIDs."""
        self.settings = settings or MetricsSettings()
        self._now = now
        self._get_cluster_name = get_cluster_name
        self._pids = pids
        self.collectors: list[Callable[[], Iterable[MetricReading]]] = []
        self.component_series: list[tuple[str, CallbackCounter | DelegatingSummary]] = []
        """Series that other components maintain, with their declared names."""
        self.recent_errors = RecentErrors(now)
        self.failed_logins = FailedLogins(now)
        self._requests = Summary()
        self._logins = Summary()
        limit = self.settings.series_max
        self._routes: BoundedSeries[tuple[str, str], Summary] = BoundedSeries(Summary, limit)
        self._counters: dict[str, BoundedSeries[Labels, Counter]] = defaultdict(lambda: BoundedSeries(Counter, limit))
        self._summaries: dict[str, BoundedSeries[Labels, Summary]] = defaultdict(lambda: BoundedSeries(Summary, limit))
        self._gauges: dict[str, dict[Labels, float]] = defaultdict(dict)
        # Every request uses these series, so their labels are validated only once.
        self._timers: dict[str, Summary] = {}
        self._responses: dict[int, Counter] = {}

    # --- counting

    def counter(self, name: str, /, **labels: str) -> Counter:
        """Return the counter for a declared name and labels. Series beyond `series_max` are not exported."""
        return self._counters[name].get(_normalize_labels(name, labels)) or Counter()

    def summary(self, name: str, **labels: str) -> Summary:
        """Return the summary for a declared name and labels. Series beyond `series_max` are not exported."""
        return self._summaries[name].get(_normalize_labels(name, labels)) or Summary()

    def gauge(self, name: str, value: float, **labels: str) -> None:
        """Set a gauge. Prefer `collectors` for a value that can be read at any time."""
        self._gauges[name][_normalize_labels(name, labels)] = value

    def record_duration(self, name: str, duration_seconds: float) -> None:
        """Add an observation to a summary without labels. Unlike `summary`, this works in a worker too."""
        timer = self._timers.get(name) or self._timers.setdefault(name, self.summary(name))
        timer.observe(duration_seconds * _MILLISECONDS_PER_SECOND)

    @contextmanager
    def measure_duration(self, name: str) -> Iterator[None]:
        """Record the duration of a block, also if it fails."""
        started_at = time.perf_counter()
        try:
            yield
        finally:
            self.record_duration(name, time.perf_counter() - started_at)

    def record_response(self, status: int, count: int = 1) -> None:
        """Count HTTP responses."""
        if status not in self._responses:
            code = str(status) if status in _LABELED_STATUSES else "other"
            self._responses[status] = self.counter("core.response_status_code", code=code, type=f"{status // 100}xx")
        self._responses[status].value += count

    def record_quota_violation(self, name: str, count: int = 1) -> None:
        """Count requests that the rate limit quota `name` has rejected."""
        self.counter("quota.rate_limit.violation", name=name).add(count)

    def record_error(self, error: QuotedError) -> None:
        """Count an error for the notes of `sys/problems`. Unlike `recent_errors`, this works in a worker too."""
        self.recent_errors.record(error)

    def record_failed_login(self, mount_path: str) -> None:
        """Make the active node probe an auth mount's external system. This works in a worker too."""
        self.failed_logins.record(mount_path)

    def record_completed_request(self, request: Request, response: Response | None, duration_seconds: float) -> None:
        """Record a completed request. `response` is None if it failed."""
        mount = request.mount
        if mount is None:
            self.record_request(duration_seconds, "", request.operation)
            return
        declaration = request.declaration
        is_login = mount.is_auth and declaration is not None and declaration.unauthenticated
        path = TENANT_MOUNT_LABEL if request.namespace else mount.path
        self.record_request(duration_seconds, path, request.operation, is_login)
        auth = response.auth if response is not None else None
        if auth is not None and auth.client_token and mount.is_auth and not request.relative.startswith("renew"):
            self.record_token_created(mount.type, path, auth.lease_duration, auth.token_type)

    def record_request(
        self, duration_seconds: float, mount_path: str, operation: Operation | str, is_login: bool = False
    ) -> None:
        """Record a request's duration. `mount_path` is empty if no mount handled it."""
        milliseconds = duration_seconds * _MILLISECONDS_PER_SECOND
        (self._logins if is_login else self._requests).observe(milliseconds)
        if mount_path:
            key = (operation, mount_path)
            route = self._routes.by_key.get(key) or self._routes.get(key)
            if route is not None:
                route.observe(milliseconds)

    @property
    def handled_request_count(self) -> int:
        """Return the number of requests handled so far, excluding logins."""
        return self._requests.count

    @property
    def handled_login_count(self) -> int:
        """Return the number of logins handled so far."""
        return self._logins.count

    def record_token_created(self, method: str, mount_path: str, ttl_seconds: float, token_type: str) -> None:
        """Count a new token."""
        self.counter(
            "token.creation",
            auth_method=method,
            creation_ttl=choose_ttl_bucket(ttl_seconds),
            mount_point=mount_path,
            namespace="other" if mount_path == TENANT_MOUNT_LABEL else "root",
            token_type=token_type,
        ).add()

    def record_overload_rejection(self, queue: str, reason: str, count: int = 1) -> None:
        """Count requests that a queue has rejected."""
        self.counter("overload.rejected", queue=queue, reason=reason).add(count)

    def record_seal_call(self, operation: str, duration_seconds: float, is_failed: bool) -> None:
        """Record a call to the seal to `encrypt` or `decrypt` a key."""
        self.counter(f"seal.{operation}").add()
        self.counter(f"seal.{operation}.error").add(float(is_failed))
        self.summary(f"seal.{operation}.time").observe(duration_seconds * _MILLISECONDS_PER_SECOND)

    def record_snapshot_saved(self, name: str, duration_seconds: float, size: int) -> None:
        """Record the duration and size of a snapshot that the schedule `name` has saved."""
        self.summary("autosnapshots.save.duration", snapshot_config_name=name).observe(
            duration_seconds * _MILLISECONDS_PER_SECOND
        )
        self.gauge("autosnapshots.snapshot.size", size, snapshot_config_name=name)

    def record_snapshot_failed(self, name: str) -> None:
        """Count a snapshot that the schedule `name` could not save."""
        self.counter("autosnapshots.save.errors", snapshot_config_name=name).add()

    def record_snapshot_verified(self, name: str, result: str) -> None:
        """Count a verification of a snapshot of the schedule `name`."""
        self.counter("autosnapshots.verifications", result=result, snapshot_config_name=name).add()

    def record_snapshots_rotated(self, name: str, duration_seconds: float) -> None:
        """Record how long the schedule `name` took to delete old snapshots."""
        self.summary("autosnapshots.rotate.duration", snapshot_config_name=name).observe(
            duration_seconds * _MILLISECONDS_PER_SECOND
        )

    def tick(self) -> None:
        """Close the current interval. Called every ten seconds."""
        for summary in (self._requests, self._logins, *self._routes.by_key.values()):
            summary.tick()
        for summaries in self._summaries.values():
            for summary in summaries.by_key.values():
                summary.tick()
        for counters in self._counters.values():
            for counter in counters.by_key.values():
                counter.tick()
        for _, registered_series in self.component_series:
            registered_series.tick()

    def drop_unmounted_routes(self, mount_paths: Iterable[str]) -> None:
        """Drop the series of mounts that are not in `mount_paths`."""
        current_mounts = {*mount_paths, TENANT_MOUNT_LABEL}

        def is_unmounted(labels: Labels) -> bool:
            return any(name in {"mount", "mount_point"} and value not in current_mounts for name, value in labels)

        self._routes.remove_where(lambda route: route[1] not in current_mounts)
        for counters in self._counters.values():
            counters.remove_where(is_unmounted)
        for summaries in self._summaries.values():
            summaries.remove_where(is_unmounted)

    # --- reading

    def read_total(self, name: str, **labels: str) -> float:
        """Return the sum of a counter's or summary's series that have these labels."""
        wanted = set(labels.items())
        counters = self._counters[name].by_key if name in self._counters else {}
        summaries = self._summaries[name].by_key if name in self._summaries else {}
        return (
            sum(series.value for key, series in counters.items() if wanted.issubset(key))
            + sum(series.total for key, series in summaries.items() if wanted.issubset(key))
            + sum(
                each.value
                for other, each in self.component_series
                if other == name and isinstance(each, CallbackCounter)
            )
        )

    def measure_slow_request_ms(self) -> float:
        """Return the 99th percentile of the recent requests' durations, or NaN if there were none."""
        return self._requests.quantiles()[-1]

    def collect_families(self) -> list[MetricFamily]:
        """Return all metrics that pass the prefix filters, under their full names."""
        return list(self.settings.export_families((*self.iter_series(), *self.iter_readings())))

    def render(self, requested_format: str, accept: str = "") -> EncodedResponse:
        """Build the `sys/metrics` response: text for the format `prometheus`, or the JSON summary if none is requested.

        `accept` is the Accept header. A scraper that accepts OpenMetrics gets the text without naming a format.
        """
        if not requested_format and accept.startswith(_OPEN_METRICS_CONTENT_TYPE):
            requested_format = "prometheus"
        if requested_format == "prometheus":
            if not self.settings.prometheus_retention_seconds:
                return EncodedResponse(400, b"prometheus is not enabled", "text/plain")
            from strongroom_node.telemetry import prometheus  # noqa: PLC0415 -- loads prometheus-client

            text = prometheus.render_prometheus(self.collect_families(), collect_process_metrics(self._pids()))
            return EncodedResponse(200, text, prometheus.CONTENT_TYPE)
        if requested_format:
            quoted_format = json.dumps(requested_format[:64])
            return EncodedResponse(400, f"metric response format {quoted_format} unknown".encode(), "text/plain")
        return EncodedResponse(200, render_json_summary(self.collect_families(), self._now()))

    def iter_series(self) -> Iterator[MetricFamily]:
        """Yield the counters and summaries, unfiltered and without the prefix."""
        yield self._build_summary_family("core.handle_request", self._requests)
        yield self._build_summary_family("core.handle_login_request", self._logins)
        routes: dict[str, list[Summary]] = {}
        for (operation, mount), series in self._routes.by_key.items():
            routes.setdefault(f"route.{operation}.{mount.replace('/', '-')}", []).append(series)
        declaration = _DECLARATIONS_BY_NAME["route.{operation}.{mount}"]
        seen_names: set[str] = set()
        for name, route_series in routes.items():
            if to_prometheus_name(name) not in seen_names:  # distinct mount paths may map to the same Prometheus name
                seen_names.add(to_prometheus_name(name))
                yield MetricFamily(name, "summary", declaration.help, [_build_summary_point(route_series[0])])
        for name, summaries in self._summaries.items():
            yield self._build_family(
                name, [_build_summary_point(series, labels) for labels, series in summaries.by_key.items()]
            )
        for name, counters in self._counters.items():
            yield self._build_family(
                name, [_build_counter_point(series, labels) for labels, series in counters.by_key.items()]
            )
        for name, registered_series in self.component_series:
            point = (
                _build_summary_point(registered_series)
                if isinstance(registered_series, DelegatingSummary)
                else _build_counter_point(registered_series)
            )
            yield self._build_family(name, [point])

    def iter_readings(self) -> Iterator[MetricFamily]:
        """Yield the gauges and the results of the `collectors`, unfiltered and without the prefix."""
        gauges = {name: [MetricPoint(*item) for item in values.items()] for name, values in self._gauges.items()}
        for reading in self._collect_readings():
            gauges.setdefault(reading.name, []).append(MetricPoint(reading.labels, reading.value))
        for name, points in gauges.items():
            yield self._build_family(name, points)

    def _collect_readings(self) -> Iterator[MetricReading]:
        for read in self.collectors:
            yield from read()

    def _build_family(self, name: str, points: list[MetricPoint]) -> MetricFamily:
        declaration = _DECLARATIONS_BY_NAME[name]
        if "cluster" in declaration.labels:
            cluster = ("cluster", self._get_cluster_name())
            points = [replace(point, labels=tuple(sorted((*point.labels, cluster)))) for point in points]
        return MetricFamily(name, declaration.kind, declaration.help, points)

    def _build_summary_family(self, name: str, series: Summary | DelegatingSummary) -> MetricFamily:
        return self._build_family(name, [_build_summary_point(series)])


def choose_ttl_bucket(ttl_seconds: float) -> str:
    """Return the label of the smallest of Vault's TTL buckets that contains a TTL."""
    return next((name for bound, name in _TTL_BUCKETS if ttl_seconds <= bound), "+Inf")


def get_hostname() -> str:
    """Return the hostname, which may be empty."""
    return socket.gethostname()


def _normalize_labels(name: str, labels: dict[str, str]) -> Labels:
    """Return the labels in sorted order. An undeclared metric or label is a bug and raises KeyError."""
    unknown = labels.keys() - set(_DECLARATIONS_BY_NAME[name].labels)
    if unknown:
        raise KeyError(f"{name} has no label {', '.join(sorted(unknown))}")
    return tuple(sorted(labels.items()))


def _build_summary_point(series: Summary | DelegatingSummary, labels: Labels = ()) -> MetricPoint:
    return MetricPoint(labels, series.total, series.count, series.quantiles(), series.interval, series.get_latest)


def _build_counter_point(series: Counter | CallbackCounter, labels: Labels = ()) -> MetricPoint:
    return MetricPoint(labels, series.value, interval=series.interval)
