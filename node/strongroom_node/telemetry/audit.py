"""Audit metrics: failed records, the spool and device lag."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from strongroom_node.telemetry.metrics import MetricReading, Metrics
from strongroom_node.telemetry.series import CallbackCounter, DelegatingSummary

if TYPE_CHECKING:
    from strongroom_node.audit.manager import AuditManager

_MILLISECONDS_PER_SECOND: Final = 1000.0


def register_audit_metrics(
    audit_manager: AuditManager, metrics: Metrics, sum_worker_spool_bytes: Callable[[], int]
) -> None:
    """Register a node's audit metrics. Workers' reports add to the counts of the manager's broker and writer."""
    broker = audit_manager.broker
    metrics.component_series += [
        ("audit.log_request_failure", CallbackCounter(lambda: broker.request_failures)),
        ("audit.log_response_failure", CallbackCounter(lambda: broker.response_failures)),
        ("audit.spool.write", DelegatingSummary(audit_manager.writer.write_seconds, _MILLISECONDS_PER_SECOND)),
    ]
    metrics.collectors.append(lambda: _collect_readings(audit_manager, sum_worker_spool_bytes()))


def _collect_readings(audit_manager: AuditManager, worker_spool_bytes: int) -> Iterator[MetricReading]:
    yield MetricReading("audit.spool.bytes", audit_manager.spool.size + worker_spool_bytes)
    for delivery in audit_manager.deliveries:
        yield MetricReading("audit.device.lag", delivery.lag_seconds, (("device", delivery.path),))
        yield MetricReading(
            "audit.device.rotation_failing", int(delivery.is_rotation_failing), (("device", delivery.path),)
        )
