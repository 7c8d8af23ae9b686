"""The text that prometheus-client renders has Vault's names, types and numbers."""

import math
import os

import pytest

from strongroom_node.telemetry.declared import DECLARED
from strongroom_node.telemetry.exposition import MetricFamily, MetricPoint, to_prometheus_name
from strongroom_node.telemetry.processes import collect_process_metrics
from strongroom_node.telemetry.prometheus import CONTENT_TYPE, render_prometheus


def render_lines(*families):
    return render_prometheus(families).decode().splitlines()


def test_every_declared_metric_keeps_its_name_and_type():
    for declaration in DECLARED:
        name = to_prometheus_name(declaration.name)
        point = MetricPoint(value=1, count=2, quantiles=(3, 4, 5))
        summary = ['{quantile="0.5"} 3', '{quantile="0.9"} 4', '{quantile="0.99"} 5', "_sum 1", "_count 2"]
        assert render_lines(MetricFamily(declaration.name, declaration.kind, declaration.help, [point])) == [
            f"# HELP {name} {declaration.help}",
            f"# TYPE {name} {declaration.kind}",
            *(name + suffix for suffix in (summary if declaration.kind == "summary" else [" 1"])),
        ]


@pytest.mark.parametrize("kind", ["gauge", "counter"])
def test_names_labels_and_help_that_resemble_the_librarys_suffixes_are_unchanged(kind):
    point = MetricPoint((("mount", " b_total 1.0\n"),), 10)
    lines = render_lines(
        MetricFamily("a.total", kind, "b_total since 1.0", [point]), MetricFamily("b", "counter", "x", [])
    )
    assert lines == [
        "# HELP a_total b_total since 1.0",
        f"# TYPE a_total {kind}",
        r'a_total{mount=" b_total 1.0\n"} 10',
        "# HELP b x",
        "# TYPE b counter",
    ]


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (0, "0"),
        (-1, "-1"),
        (1.05, "1.05"),
        (1_700_000_001, "1700000001"),
        (10**6, "1000000"),
        (1e20, "1e+20"),
        (math.nan, "NaN"),
        (math.inf, "+Inf"),
    ],
)
def test_integer_has_neither_a_fraction_nor_an_exponent(value, text):
    assert render_lines(MetricFamily("a", "gauge", "", [MetricPoint(value=value)]))[-1] == f"a {text}"


def test_process_counter_keeps_its_total_suffix():
    text = render_prometheus([], collect_process_metrics([os.getpid()]))
    assert b"# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total " in text


def test_content_type_is_that_of_vault():
    assert CONTENT_TYPE == "text/plain; version=0.0.4; charset=utf-8"
