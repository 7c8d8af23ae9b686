"""Decoding of the `telemetry` stanza of the server, the agent and the proxy."""

import re
from dataclasses import dataclass, replace
from typing import Final

from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.config import values
from strongroom_node.config.decode import build_dataclass_readers, decode_block, setting
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import HCLError, Kind, Literal, ObjectValue, Value
from strongroom_node.telemetry.settings import MetricsSettings, SinkSettings

_SINK_SETTINGS: Final = ("statsite_address", "statsd_address", "dogstatsd_addr")
_SINK_ADDRESS: Final = re.compile(r"([\w.-]*|\[[\w:.%-]+\]):(\d+)")


def _parse_duration_or_none(name: str, value: Value) -> float:
    """Parse a duration; `none` becomes 0, which disables the feature."""
    if isinstance(value, Literal) and value.kind is Kind.STRING and value.text == "none":
        return 0.0
    return values.read_duration(name, value)


@dataclass(frozen=True, slots=True)
class TelemetryConfig:
    """The `telemetry` stanza. Durations are in seconds."""

    usage_gauge_period: float = setting(_parse_duration_or_none, 600.0)
    """How often the gauges that count tokens, leases and other records are refreshed; `none` disables them."""
    maximum_gauge_cardinality: int = setting(values.read_integer, 500)
    """The most label combinations that one metric exports."""
    disable_hostname: bool = setting(values.read_boolean, default=False)
    """Omit the hostname from the names of gauges. The supplied alert rules expect this."""
    enable_hostname_label: bool = setting(values.read_boolean, default=False)
    """Give every series a `host` label, instead of putting the hostname into the names of gauges."""
    metrics_prefix: str = setting(values.read_string, "vault")
    """The first part of every metric's name."""
    filter_default: bool = setting(values.read_boolean, default=True)
    """Export the metrics that no rule of `prefix_filter` matches."""
    prefix_filter: tuple[str, ...] = setting(values.read_strings, ())
    """Name prefixes to export (`+vault.token`) or to omit (`-vault.expire`). The longest match wins."""
    lease_metrics_epsilon: float = setting(values.read_duration, 3600.0)
    """The width of the buckets in which leases are counted by expiry."""
    num_lease_metrics_buckets: int = setting(values.read_integer, 168)
    """The number of buckets in which leases are counted by expiry: 1 to 10,000."""
    add_lease_metrics_namespace_labels: bool = setting(values.read_boolean, default=False)
    add_mount_point_rollback_metrics: bool = setting(values.read_boolean, default=False)
    prometheus_retention_time: float = setting(values.read_duration, 86_400.0)
    """0 disables the Prometheus format of `sys/metrics`. Any other value enables it."""

    statsite_address: str = setting(values.read_string, "")
    """The `HOST:PORT` of a collector that receives the metrics in the statsd format over TCP."""
    statsd_address: str = setting(values.read_string, "")
    """The `HOST:PORT` of a collector that receives the metrics in the statsd format over UDP."""
    dogstatsd_addr: str = setting(values.read_string, "")
    """The `HOST:PORT` (UDP) or `unix://PATH` of a DogStatsD collector, which receives labels as tags."""
    dogstatsd_tags: tuple[str, ...] = setting(values.read_strings, ())
    """Tags such as `env:production`, which are added to every metric for `dogstatsd_addr`."""
    circonus_api_token: str = setting(values.read_string, "", is_secret=True)
    circonus_api_app: str = setting(values.read_string, "")
    circonus_api_url: str = setting(values.read_string, "")
    circonus_submission_interval: str = setting(values.read_string, "")
    circonus_submission_url: str = setting(values.read_string, "", is_secret=True)
    circonus_check_id: str = setting(values.read_string, "")
    circonus_check_force_metric_activation: str = setting(values.read_string, "")
    circonus_check_instance_id: str = setting(values.read_string, "")
    circonus_check_search_tag: str = setting(values.read_string, "")
    circonus_check_display_name: str = setting(values.read_string, "")
    circonus_check_tags: str = setting(values.read_string, "")
    circonus_broker_id: str = setting(values.read_string, "")
    circonus_broker_select_tag: str = setting(values.read_string, "")
    stackdriver_project_id: str = setting(values.read_string, "")
    stackdriver_location: str = setting(values.read_string, "")
    stackdriver_namespace: str = setting(values.read_string, "")
    stackdriver_debug_logs: bool = setting(values.read_boolean, default=False)


_READERS: Final = build_dataclass_readers(TelemetryConfig)


def decode_telemetry(body: ObjectValue, collector: NoticeCollector) -> TelemetryConfig:
    """Decode the `telemetry` stanza. Raises HCLError."""
    telemetry = TelemetryConfig(**decode_block(_READERS, body, collector))
    if any(not rule.startswith(("+", "-")) for rule in telemetry.prefix_filter):
        raise HCLError(body.position, "each prefix_filter must begin with + or -")
    if not 1 <= telemetry.num_lease_metrics_buckets <= 10_000:
        raise HCLError(body.position, "num_lease_metrics_buckets must be from 1 to 10000")
    for name in _SINK_SETTINGS:
        if getattr(telemetry, name) and _parse_sink_address(telemetry, name) is None:
            if name == "dogstatsd_addr":  # Vault does not start with this one, and only logs the others
                raise HCLError(body.position, "dogstatsd_addr must be HOST:PORT or unix://PATH")
            collector.warn(f"{name} of telemetry is not HOST:PORT, so it receives no metrics", body.position)
    if telemetry.dogstatsd_tags and not telemetry.dogstatsd_addr:
        collector.warn("dogstatsd_tags of telemetry has no effect without dogstatsd_addr", body.position)
    return telemetry


def build_metrics_settings(telemetry: TelemetryConfig, hostname: str) -> MetricsSettings:
    """Build the settings for scraped metrics."""
    prefix = telemetry.metrics_prefix
    has_hostname_in_names = not (telemetry.disable_hostname or telemetry.enable_hostname_label)
    return MetricsSettings(
        prefix=prefix,
        hostname=hostname if has_hostname_in_names else "",
        host_label=hostname if telemetry.enable_hostname_label else "",
        allows_by_default=telemetry.filter_default,
        filters=telemetry.prefix_filter,
        gauge_filters=tuple(
            rule.replace(f"{prefix}.{hostname}", prefix, 1)
            for rule in telemetry.prefix_filter
            if has_hostname_in_names and f"{rule[1:]}.".startswith(f"{prefix}.{hostname}.")
        ),
        series_max=max(telemetry.maximum_gauge_cardinality, 1),
        prometheus_retention_seconds=telemetry.prometheus_retention_time,
        usage_gauge_interval_seconds=telemetry.usage_gauge_period,
        lease_bucket_width_seconds=telemetry.lease_metrics_epsilon,
        lease_bucket_count=telemetry.num_lease_metrics_buckets,
    )


def build_sink_settings(telemetry: TelemetryConfig, hostname: str) -> list[SinkSettings]:
    """Build the settings of each collector that has a valid address.

    As in Vault, the names of gauges lack the hostname for DogStatsD, and for a single sink without Prometheus.
    """
    metrics = build_metrics_settings(telemetry, hostname)
    addresses = {name: address for name in _SINK_SETTINGS if (address := _parse_sink_address(telemetry, name))}
    is_only_output = len(addresses) == 1 and not telemetry.prometheus_retention_time
    return [
        SinkSettings(
            name,
            address,
            replace(metrics, hostname="") if is_only_output or name == "dogstatsd_addr" else metrics,
            is_stream=name == "statsite_address",
            tags=telemetry.dogstatsd_tags if name == "dogstatsd_addr" else None,
        )
        for name, address in addresses.items()
    ]


def _parse_sink_address(telemetry: TelemetryConfig, name: str) -> tuple[str, int] | str | None:
    """Return a sink's host and port, or the path of its socket. Return None if it is unset or invalid."""
    text: str = getattr(telemetry, name).strip()
    if name == "dogstatsd_addr" and text.startswith("unix://"):
        return text.removeprefix("unix://") or None
    match = _SINK_ADDRESS.fullmatch(text)
    if match is None or not (port := parse_port(match[2])):
        return None
    return match[1].strip("[]") or "127.0.0.1", port
