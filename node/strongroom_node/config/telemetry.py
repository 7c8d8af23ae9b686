"""Decoding of the server's `telemetry` stanza."""

from dataclasses import dataclass
from typing import Final

from strongroom_node.config import values
from strongroom_node.config.decode import build_dataclass_readers, decode_block, setting
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import HCLError, Kind, Literal, ObjectValue, Value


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
    statsd_address: str = setting(values.read_string, "")
    dogstatsd_addr: str = setting(values.read_string, "")
    dogstatsd_tags: tuple[str, ...] = setting(values.read_strings, ())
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
    return telemetry
