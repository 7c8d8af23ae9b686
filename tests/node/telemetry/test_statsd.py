"""The statsd and DogStatsD lines that a `telemetry` stanza produces."""

import math

import pytest

from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.telemetry import TelemetryConfig, build_sink_settings, decode_telemetry
from strongroom_node.hcl import HCLError, parse
from strongroom_node.telemetry.metrics import TENANT_MOUNT_LABEL, MetricReading, Metrics
from strongroom_node.telemetry.series import RING_SIZE
from strongroom_node.telemetry.statsd import DATAGRAM_BYTES_MAX, StatsdEncoder, pack_datagrams

STATSD = {"statsd_address": ":8125"}
DOGSTATSD = {"dogstatsd_addr": ":8125"}


def create_encoder(settings, *, counters_start_at_zero=True):
    """Return a registry on the host `h`, and a function that returns its new lines."""
    metrics = Metrics(get_cluster_name=lambda: "c")
    (sink,) = build_sink_settings(TelemetryConfig(**settings), "h")
    encoder = StatsdEncoder(sink, counters_start_at_zero=counters_start_at_zero)
    return metrics, lambda: "".join(encoder.encode((*metrics.iter_series(), *metrics.iter_readings()))).splitlines()


@pytest.mark.parametrize(
    ("settings", "lines"),
    [
        (STATSD, ["vault.h.core.active.c:1|g"]),
        (STATSD | {"disable_hostname": True, "metrics_prefix": "p"}, ["p.core.active.c:1|g"]),
        (STATSD | {"enable_hostname_label": True}, ["vault.core.active.c.h:1|g"]),
        (STATSD | {"prometheus_retention_time": 0}, ["vault.core.active.c:1|g"]),
        (STATSD | {"prefix_filter": ("-vault.core",)}, []),
        (STATSD | {"prefix_filter": ("-vault.h.core",)}, []),
        (STATSD | {"prefix_filter": ("-vault.ha",)}, ["vault.h.core.active.c:1|g"]),
        (STATSD | {"filter_default": False}, []),
        (DOGSTATSD | {"filter_default": False, "prefix_filter": ("+vault.h",)}, ["vault.core.active:1|g|#cluster:c"]),
        (DOGSTATSD | {"dogstatsd_tags": ("a:b", "d|\n")}, ["vault.core.active:1|g|#a:b,d__,cluster:c"]),
        (DOGSTATSD | {"enable_hostname_label": True}, ["vault.core.active:1|g|#cluster:c,host:h"]),
    ],
)
def test_stanza_names_and_filters_a_gauge(settings, lines):
    metrics, encode = create_encoder(settings)
    metrics.gauge("core.active", 1)
    assert encode() == encode() == lines


def test_increases_and_observations_are_sent_once():
    metrics, encode = create_encoder(STATSD)
    counter = "vault.token.creation.root.token.auth/token/.1m.service.c"
    for seconds in (1, 2):
        metrics.record_token_created("token", "auth/token/", 60, "service")
        metrics.record_request(seconds, "", "read")
        metrics.tick()
        assert encode() == [f"vault.core.handle_request:{seconds}000.000000|ms", f"{counter}:1|c"]
    assert encode() == [f"{counter}:0|c"]


def test_requests_of_tenants_survive_the_removal_of_unmounted_series():
    metrics, encode = create_encoder(STATSD)
    metrics.record_request(1, TENANT_MOUNT_LABEL, "read")
    metrics.drop_unmounted_routes(["secret/"])
    assert "vault.route.read.sys-namespaces-:1000.000000|ms" in encode()


@pytest.mark.parametrize(("counters_start_at_zero", "increases"), [(True, [7, 2, 3]), (False, [0, 2, 0])])
def test_total_of_a_new_or_reset_counter_is_sent_only_if_it_started_at_zero(counters_start_at_zero, increases):
    metrics, encode = create_encoder(STATSD, counters_start_at_zero=counters_start_at_zero)
    for total, increase in zip((7, 9, 3), increases, strict=True):
        metrics.collectors = [[MetricReading("replica.repairs", total)].copy]
        assert encode() == [f"vault.replica.repairs:{increase}|c"]


@pytest.mark.parametrize("count", [RING_SIZE, RING_SIZE + 1, 3 * RING_SIZE - 1, 20_001])
def test_sample_rates_add_up_to_the_number_of_observations(count):
    metrics, encode = create_encoder(STATSD)
    for _ in range(count):
        metrics.record_request(1, "", "read")
    lines = encode()
    assert len(lines) <= RING_SIZE + count.bit_length()
    assert sum(int(1 / float(line.partition("|@")[2] or 1)) for line in lines) == count


@pytest.mark.parametrize(
    ("value", "texts"), [(-2, ["0", "-2"]), (math.nan, []), (math.inf, []), (1e12, ["1000000000000"])]
)
def test_gauge_is_absolute_and_finite(value, texts):
    metrics, encode = create_encoder(DOGSTATSD)
    metrics.gauge("clock.skew_seconds", value)
    assert encode() == [f"vault.clock.skew_seconds:{text}|g" for text in texts]


def test_only_a_resolved_problem_is_reset_to_zero():
    metrics, encode = create_encoder(DOGSTATSD)
    metrics.collectors = [[MetricReading("problems", 1, (("code", "a"),)), MetricReading("autopilot.healthy", 1)].copy]
    encode()
    metrics.collectors = []
    assert encode() == ["vault.problems:0|g|#code:a"]
    assert encode() == []


@pytest.mark.parametrize(
    ("settings", "line"),
    [(STATSD, "vault.h.webhooks.queued.a_1_g_b___:1|g"), (DOGSTATSD, "vault.webhooks.queued:1|g|#webhook:a_1_g_b___")],
)
def test_delimiters_in_a_label_are_replaced(settings, line):
    metrics, encode = create_encoder(settings)
    metrics.gauge("webhooks.queued", 1, webhook="a:1|g\nb, #")
    assert encode() == [line]


def test_datagrams_hold_whole_lines():
    half = "x" * (DATAGRAM_BYTES_MAX // 2)
    assert [len(datagram) for datagram in pack_datagrams([half * 3, half, half, "é"])] == [2100, 1400, 2]


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ('statsd_address = " stats.example:8125 "', ("stats.example", 8125)),
        ('statsite_address = "[::1]:8125"', ("::1", 8125)),
        ('dogstatsd_addr = "unix:///run/dsd.socket"', "/run/dsd.socket"),
        ('statsd_address = "unix:///run/dsd.socket"', None),
        ('statsd_address = "udp://stats:8125"', None),
        ('statsd_address = "stats"', None),
        ('statsd_address = "stats:65536"', None),
        ('dogstatsd_tags = ["a"]', None),
    ],
)
def test_sink_has_a_valid_address_or_causes_a_warning(text, address):
    collector = NoticeCollector("server.hcl")
    sinks = build_sink_settings(decode_telemetry(parse(text), collector), "h")
    assert [sink.address for sink in sinks] == ([address] if address else [])
    assert [notice.text.split()[0] for notice in collector.notices] == ([] if address else text.split()[:1])


@pytest.mark.parametrize("address", ["stats", "udp://stats:8125", "unix://"])
def test_invalid_dogstatsd_address_is_rejected(address):
    with pytest.raises(HCLError, match="dogstatsd_addr must be HOST:PORT"):
        decode_telemetry(parse(f'dogstatsd_addr = "{address}"'), NoticeCollector("server.hcl"))
