"""The metrics of the agent and the proxy. Only `auth*`, `proxy.*`, `cache.hit` and `cache.miss` also exist in Vault."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from strongroom_node.agent.config.schema import Program
from strongroom_node.telemetry.exposition import MetricFamily, MetricPoint
from strongroom_node.telemetry.series import Counter, Labels
from strongroom_node.telemetry.settings import MetricsSettings

COUNTERS: Final[Mapping[str, str]] = {
    "auth.success": "Successful logins.",
    "auth.failure": "Failed logins.",
    "sink.failure": "Failed attempts to write a sink.",
    "template.rendered": "Times that a template's output changed and was delivered.",
    "template.failure": "Failed attempts to evaluate or write a template.",
    "command.failure": "Template commands that failed or timed out.",
    "exec.restart": "Restarts of the child process after a secret changed.",
    "proxy.success": "Proxied requests with a status below 400, including cache hits.",
    "proxy.client_error": "Proxied requests to which the server responded with an error.",
    "proxy.error": "Proxied requests that got no response from the server.",
    "cache.hit": "Successful requests that were served from the cache.",
    "cache.stale": "Requests that got a stale secret because the server could not respond.",
    "cache.miss": "Successful requests that were forwarded to the server.",
}
GAUGES: Final[Mapping[str, str]] = {
    "authenticated": "1 while the agent has a valid token.",
    "template.stale": "1 while a template's destination may be out of date because of an error.",
}


class AgentMetrics:
    """Counters and gauges by name. Labels hold only names from the configuration, never a path from a secret."""

    def __init__(self, program: Program = "agent", settings: MetricsSettings | None = None) -> None:
        self._prefix = f"{program}."
        self._settings = replace(settings or MetricsSettings(), hostname="")  # only pushed names have the hostname
        self._counters = {name: Counter() for name in COUNTERS}
        self._gauges: dict[str, dict[Labels, float]] = {name: {} for name in GAUGES}

    def increment(self, name: str) -> None:
        """Add 1 to a counter of `COUNTERS`."""
        self._counters[name].add()

    def set_gauge(self, name: str, value: float, **labels: str) -> None:
        """Set a gauge of `GAUGES`."""
        self._gauges[name][tuple(labels.items())] = value

    def remove_gauge(self, name: str, **labels: str) -> None:
        """Stop reporting one series of a gauge."""
        self._gauges[name].pop(tuple(labels.items()), None)

    def tick(self) -> None:
        """Close the interval that the JSON format reports. Call it every `series.INTERVAL_SECONDS`."""
        for counter in self._counters.values():
            counter.tick()

    def collect(self) -> Iterator[MetricFamily]:
        """Yield the exported metrics, for `prometheus.render_prometheus` or `exposition.render_json_summary`."""
        return self._settings.export_families((*self.iter_series(), *self.iter_readings()))

    def iter_series(self) -> Iterator[MetricFamily]:
        """Yield the counters, unfiltered and without `metrics_prefix`."""
        for name, counter in self._counters.items():
            point = MetricPoint(value=counter.value, interval=counter.interval)
            yield MetricFamily(self._prefix + name, "counter", COUNTERS[name], [point])

    def iter_readings(self) -> Iterator[MetricFamily]:
        """Yield the gauges, unfiltered and without `metrics_prefix`."""
        for name, series in self._gauges.items():
            points = [MetricPoint(labels, value) for labels, value in series.items()]
            yield MetricFamily(self._prefix + name, "gauge", GAUGES[name], points)
