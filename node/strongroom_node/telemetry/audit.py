"""Audit metrics: failed records, the spool and device lag."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from strongroom_node.telemetry.metrics import MetricReading, Metrics
from strongroom_node.telemetry.series import WatchedCounter, WatchedSummary

if TYPE_CHECKING:
    from strongroom_node.audit.manager import AuditManager

_MILLISECONDS: Final = 1000.0


def register_audit_metrics(auditing: "AuditManager", metrics: Metrics) -> None:
    """Register a node's audit metrics."""
    broker = auditing.broker
    metrics.watched += [
        ("audit.log_request_failure", WatchedCounter(lambda: broker.requests_lost)),
        ("audit.log_response_failure", WatchedCounter(lambda: broker.responses_lost)),
        ("audit.spool.write", WatchedSummary(auditing.writer.write_seconds, _MILLISECONDS)),
    ]
    metrics.readings.append(lambda: _collect_readings(auditing))


def _collect_readings(auditing: "AuditManager") -> Iterator[MetricReading]:
    yield MetricReading("audit.spool.bytes", auditing.spool.size)
    for feeder in auditing.deliveries:
        yield MetricReading("audit.device.lag", feeder.lag_seconds, (("device", feeder.path),))
