"""The collected metrics, their Prometheus names, and Vault's JSON format. `prometheus.py` has the text format."""

import json
import math
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final

from strongroom_node.telemetry.series import INTERVAL_SECONDS, IntervalStats, Labels

_INVALID_CHARACTERS: Final = re.compile(r"[^a-zA-Z0-9_:]")


@dataclass(frozen=True, slots=True)
class MetricPoint:
    """One series of a metric. For a summary, `value` is the sum; only summaries have `count` and `quantiles`."""

    labels: Labels = ()
    value: float = 0.0
    count: int = 0
    quantiles: Sequence[float] = ()
    interval: IntervalStats = field(default_factory=IntervalStats)
    get_latest: Callable[[int], Sequence[float]] = field(default=lambda _count: (), compare=False, repr=False)
    """Returns up to that many of a summary's latest observations."""


@dataclass(frozen=True, slots=True)
class MetricFamily:
    """All series of one metric. `name` is dot-separated; `kind` is gauge, counter or summary."""

    name: str
    kind: str
    help: str
    points: Sequence[MetricPoint]


def to_prometheus_name(name: str) -> str:
    """Convert a name such as `vault.core.unsealed` to a valid Prometheus metric name."""
    sanitized = _INVALID_CHARACTERS.sub("_", name)
    return f"_{sanitized}" if sanitized[:1].isdigit() else sanitized


def render_json_summary(families: Iterable[MetricFamily], unix_time: float) -> bytes:
    """Render the last interval in the JSON format of `GET sys/metrics`."""
    gauges: list[dict[str, Any]] = []
    counters: list[dict[str, Any]] = []
    samples: list[dict[str, Any]] = []
    for family in sorted(families, key=lambda family: family.name):
        for point in family.points:
            labels = dict(point.labels)
            if family.kind == "gauge":
                gauges.append({"Name": family.name, "Value": _convert_to_json_number(point.value), "Labels": labels})
            elif point.interval.count:
                aggregate = _format_aggregate(family.name, point.interval, labels)
                (counters if family.kind == "counter" else samples).append(aggregate)
    timestamp = datetime.fromtimestamp(unix_time - unix_time % INTERVAL_SECONDS, UTC)
    body = {
        "Timestamp": timestamp.strftime("%Y-%m-%d %H:%M:%S +0000 UTC"),
        "Gauges": gauges,
        "Points": [],
        "Counters": counters,
        "Samples": samples,
    }
    return json.dumps(body).encode()


def _format_aggregate(name: str, interval: IntervalStats, labels: dict[str, str]) -> dict[str, Any]:
    return {
        "Name": name,
        "Count": interval.count,
        "Rate": interval.total / INTERVAL_SECONDS,
        "Sum": interval.total,
        "Min": interval.min,
        "Max": interval.max,
        "Mean": interval.mean,
        "Stddev": interval.stddev,
        "Labels": labels,
    }


def _convert_to_json_number(value: float) -> float | int | None:
    if math.isnan(value) or math.isinf(value):
        return None
    return int(value) if value == int(value) else value
