import json
import math

from prometheus_client.parser import text_string_to_metric_families

from strongroom_node.telemetry.exposition import (
    MetricFamily,
    MetricPoint,
    render_json_summary,
    to_prometheus_name,
)
from strongroom_node.telemetry.prometheus import render_prometheus
from strongroom_node.telemetry.series import IntervalStats

SPECIAL_CHARACTERS = 'a"b\\c\nd'
FAMILIES = [
    MetricFamily("vault.core.unsealed", "gauge", "open", [MetricPoint((("cluster", SPECIAL_CHARACTERS),), 1.0)]),
    MetricFamily(
        "vault.token.creation", "counter", "made", [MetricPoint((), 3.0, interval=IntervalStats(2, 2.0, 1.0, 1.0))]
    ),
    MetricFamily(
        "vault.core.handle_request",
        "summary",
        "line\nbreak",
        [MetricPoint((), 6.5, 3, (1.0, math.nan, 3.0), IntervalStats(3, 6.5, 1.0, 3.0, 0.5))],
    ),
]


def test_prometheus_client_parses_the_exposition():
    text = render_prometheus(FAMILIES).decode()
    parsed = {family.name: family for family in text_string_to_metric_families(text)}
    assert parsed["vault_core_unsealed"].samples[0].labels == {"cluster": SPECIAL_CHARACTERS}
    assert parsed["vault_core_handle_request"].type == "summary"
    samples = {(s.name, s.labels.get("quantile")): s.value for s in parsed["vault_core_handle_request"].samples}
    assert samples["vault_core_handle_request_count", None] == 3
    assert samples["vault_core_handle_request_sum", None] == 6.5
    assert samples["vault_core_handle_request", "0.5"] == 1.0
    assert "vault_token_creation 3\n" in text  # without `_total`, which Vault's dashboards do not expect


def test_metric_names_are_sanitized_for_prometheus():
    assert to_prometheus_name("vault.route.read.auth-token-") == "vault_route_read_auth_token_"
    assert to_prometheus_name("1.kv/ü") == "_1_kv__"


def test_json_metrics_summary_matches_vaults_format():
    body = json.loads(render_json_summary(FAMILIES, 1_700_000_007.5))
    assert list(body) == ["Timestamp", "Gauges", "Points", "Counters", "Samples"]
    assert body["Timestamp"] == "2023-11-14 22:13:20 +0000 UTC"
    assert body["Gauges"] == [{"Name": "vault.core.unsealed", "Value": 1, "Labels": {"cluster": SPECIAL_CHARACTERS}}]
    assert body["Points"] == []
    assert body["Counters"][0]["Count"] == 2
    assert body["Samples"][0] == {
        "Name": "vault.core.handle_request",
        "Count": 3,
        "Rate": 0.65,
        "Sum": 6.5,
        "Min": 1.0,
        "Max": 3.0,
        "Mean": 6.5 / 3,
        "Stddev": 0.5,
        "Labels": {},
    }


def test_nan_and_infinity_are_null_in_json():
    body = render_json_summary(
        [MetricFamily("x", "gauge", "", [MetricPoint((), math.nan), MetricPoint((), math.inf)])], 0.0
    )
    assert [gauge["Value"] for gauge in json.loads(body)["Gauges"]] == [None, None]
