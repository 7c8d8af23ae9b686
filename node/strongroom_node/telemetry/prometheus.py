"""Render metrics with prometheus-client, under Vault's names and types (docs/design/structure.md#metrics).

Import this module with the first scrape, so that a server or an agent that is never scraped does not load the library.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, Metric, generate_latest
from prometheus_client.registry import Collector

from strongroom_node.telemetry.exposition import MetricFamily, to_prometheus_name
from strongroom_node.telemetry.series import QUANTILES

CONTENT_TYPE: Final = CONTENT_TYPE_PLAIN_0_0_4
_COUNTER_DECLARATION: Final = re.compile(rb"^# HELP (\S+)_total (.*)\n# TYPE \1_total counter$", re.MULTILINE)
_FINITE_SAMPLE: Final = re.compile(rb"^([^#\n].* )(\S+\d)$", re.MULTILINE)


class _ScrapeCollector(Collector):
    """The metrics of one scrape."""

    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterator[Metric]:
        return iter(self._metrics)


def render_prometheus(families: Iterable[MetricFamily], process_metrics: Iterable[Metric] = ()) -> bytes:
    """Render the text format 0.0.4. `process_metrics` follow the library's own conventions."""
    sorted_families = sorted(families, key=lambda family: family.name)
    text = generate_latest(_ScrapeCollector(map(_build_metric, sorted_families)))
    # The library declares each counter as NAME_total, which would leave the samples under Vault's NAME without a type.
    text = _COUNTER_DECLARATION.sub(rb"# HELP \1 \2\n# TYPE \1 counter", text)
    text = _FINITE_SAMPLE.sub(_format_sample_value, text)
    return text + generate_latest(_ScrapeCollector(process_metrics))


def _format_sample_value(sample: re.Match[bytes]) -> bytes:
    """Write `1` for the library's `1.0`, and `1000000` for `1e+06`, because shell scripts read these as integers."""
    return sample[1] + repr(float(sample[2])).encode().removesuffix(b".0")


def _build_metric(family: MetricFamily) -> Metric:
    metric = Metric(to_prometheus_name(family.name), family.help, family.kind)
    for point in family.points:
        labels = dict(point.labels)
        if family.kind == "summary":
            for quantile, value in zip(QUANTILES, point.quantiles, strict=True):
                metric.add_sample(metric.name, {**labels, "quantile": str(quantile)}, value)
            metric.add_sample(f"{metric.name}_sum", labels, point.value)
            metric.add_sample(f"{metric.name}_count", labels, point.count)
        else:
            metric.add_sample(metric.name, labels, point.value)
    return metric
