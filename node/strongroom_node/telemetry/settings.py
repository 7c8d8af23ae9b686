"""How the `telemetry` stanza names and filters metrics, and where it sends them."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from strongroom_node.telemetry.exposition import MetricFamily
from strongroom_node.telemetry.series import Labels


@dataclass(frozen=True, slots=True)
class MetricsSettings:
    """The naming and retention settings of the `telemetry` stanza. Durations are in seconds."""

    prefix: str = "vault"
    hostname: str = ""
    """Inserted into the names of gauges; empty with `disable_hostname`."""
    host_label: str = ""
    """The `host` label of every series; empty without `enable_hostname_label`."""
    allows_by_default: bool = True
    """Whether a metric that matches none of the prefix `filters` is exported."""
    filters: tuple[str, ...] = ()
    gauge_filters: tuple[str, ...] = ()
    """The rules that select gauges by a name with the hostname, as Vault requires, with that hostname removed."""
    series_max: int = 500
    prometheus_retention_seconds: float = 86_400.0
    """0 disables the Prometheus format."""
    usage_gauge_interval_seconds: float = 600.0
    """0 disables the usage gauges."""
    lease_bucket_width_seconds: float = 3600.0
    lease_bucket_count: int = 168

    @property
    def host_labels(self) -> Labels:
        """Return the labels that follow those of every series."""
        return (("host", self.host_label),) if self.host_label else ()

    def qualify_name(self, name: str, *, is_gauge: bool) -> str:
        """Add the prefix to a declared name, and the hostname to that of a gauge."""
        if is_gauge and self.hostname:
            return f"{self.prefix}.{self.hostname}.{name}"
        return f"{self.prefix}.{name}" if self.prefix else name

    def is_exported(self, family: MetricFamily) -> bool:
        """Apply the filters to a metric without a prefix. The longest match wins."""
        name = self.qualify_name(family.name, is_gauge=False)
        longest_match = -1
        is_allowed = self.allows_by_default
        for rule in (*self.gauge_filters, *self.filters) if family.kind == "gauge" else self.filters:
            if len(rule) > longest_match and name.startswith(rule[1:]):
                longest_match = len(rule)
                is_allowed = rule.startswith("+")
        return is_allowed

    def export_families(self, families: Iterable[MetricFamily]) -> Iterator[MetricFamily]:
        """Yield the metrics that pass the filters, with their full names and labels."""
        for family in filter(self.is_exported, families):
            points = family.points
            if self.host_label:
                points = [replace(point, labels=point.labels + self.host_labels) for point in points]
            yield replace(family, name=self.qualify_name(family.name, is_gauge=family.kind == "gauge"), points=points)


@dataclass(frozen=True, slots=True)
class SinkSettings:
    """One collector to which metrics are pushed."""

    name: str
    """The setting that has the address."""
    address: tuple[str, int] | str
    """A host and a port, or the path of a Unix socket."""
    metrics: MetricsSettings
    is_stream: bool = False
    tags: tuple[str, ...] | None = None
    """The tags of every DogStatsD line. None selects plain statsd, where label values are appended to the name."""
