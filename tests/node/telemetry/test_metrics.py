import json
import re
import timeit

import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.harness.node import running_node

from strongroom_node.sdk.errors import TooManyRequests
from strongroom_node.telemetry.declared import DECLARED
from strongroom_node.telemetry.metrics import MetricReading, Metrics, choose_ttl_bucket
from strongroom_node.telemetry.settings import MetricsSettings


def scrape(metrics):
    return metrics.render("prometheus").body.decode()


def test_declared_names_are_sorted_and_unique():
    names = [declared.name for declared in DECLARED]
    assert names == sorted(set(names))
    assert all(declared.labels == tuple(sorted(declared.labels)) for declared in DECLARED)


def test_requests_are_counted_by_operation_and_mount():
    metrics = Metrics()
    metrics.record_request(0.002, "secret/", "read")
    metrics.record_request(0.004, "auth/userpass/", "update", is_login=True)
    metrics.record_request(0.001, "", "read")
    text = scrape(metrics)
    assert "vault_core_handle_request_count 2\n" in text
    assert "vault_core_handle_login_request_count 1\n" in text
    assert 'vault_route_read_secret_{quantile="0.5"} 2\n' in text
    assert "vault_route_update_auth_userpass__sum 4\n" in text
    assert "process_resident_memory_bytes" in text


def test_seal_encrypt_calls_and_errors_are_counted():
    metrics = Metrics()
    assert "vault_seal" not in scrape(metrics)
    metrics.record_seal_call("encrypt", 0.002, is_failed=False)
    metrics.record_seal_call("encrypt", 0.004, is_failed=True)
    text = scrape(metrics)
    assert "vault_seal_encrypt 2\n" in text
    assert "vault_seal_encrypt_error 1\n" in text
    assert "vault_seal_encrypt_time_sum 6\n" in text
    assert "vault_seal_decrypt" not in text
    metrics.tick()
    assert "vault_seal_encrypt 2\n" in scrape(metrics)


def test_prometheus_scrape_is_parsable_and_has_no_duplicate_metric_names():
    metrics = Metrics()
    for mount in ("a-b/", "a/b/", "ä/"):
        metrics.record_request(0.001, mount, "read")
    metrics.record_token_created("userpass", 'auth/"x"/', 3600, "service")
    names = [family.name for family in text_string_to_metric_families(scrape(metrics))]
    assert len(names) == len(set(names))


def test_route_series_are_bounded_and_dropped_on_unmount():
    metrics = Metrics(MetricsSettings(series_max=5))
    for number in range(100):
        metrics.record_request(0.001, f"m{number}/", "read")
    assert scrape(metrics).count("# TYPE vault_route_") == 5
    metrics.drop_unmounted_routes({"m1/"})
    assert scrape(metrics).count("# TYPE vault_route_") == 1


def test_series_of_removed_mounts_do_not_count_toward_the_series_limit():
    metrics = Metrics(MetricsSettings(series_max=5))
    for number in range(10):
        metrics.record_token_created("userpass", f"auth/m{number}/", 60, "service")
        metrics.summary("connections.wait", connection="one", mount=f"m{number}/").observe(1.0)
    metrics.record_seal_call("encrypt", 0.1, is_failed=False)
    metrics.drop_unmounted_routes({"auth/m1/", "m1/", "auth/new/", "new/"})
    metrics.record_token_created("userpass", "auth/new/", 60, "service")
    metrics.summary("connections.wait", connection="one", mount="new/").observe(1.0)
    text = scrape(metrics)
    assert text.count("\nvault_token_creation{") == text.count("\nvault_connections_wait_count{") == 2
    assert 'mount_point="auth/new/"' in text
    assert 'mount="new/"' in text
    assert "vault_seal_encrypt 1\n" in text


def test_cluster_label_is_added_to_the_same_metrics_as_in_vault():
    metrics = Metrics(get_cluster_name=lambda: "one")
    metrics.collectors.append(lambda: [MetricReading("core.unsealed", 1.0), MetricReading("core.locked_users", 0.0)])
    metrics.record_token_created("token", "auth/token/", 60, "service")
    text = scrape(metrics)
    assert 'vault_core_unsealed{cluster="one"} 1\n' in text
    assert "vault_core_locked_users 0\n" in text
    assert (
        'vault_token_creation{auth_method="token",cluster="one",creation_ttl="1m",mount_point="auth/token/",'
        'namespace="root",token_type="service"} 1\n'
    ) in text


def test_default_format_is_json_and_the_accept_header_selects_prometheus():
    metrics = Metrics(now=lambda: 1_700_000_000.0)
    response = metrics.render("")
    assert (response.status, response.content_type) == (200, "application/json")
    assert {"Timestamp", "Gauges", "Points", "Counters", "Samples"} == set(json.loads(response.body))
    text_response = metrics.render("", "application/openmetrics-text; version=1.0.0,*/*;q=0.1")
    assert text_response.content_type == "text/plain; version=0.0.4; charset=utf-8"


@pytest.mark.parametrize(
    ("settings", "requested_format", "text"),
    [
        (MetricsSettings(), "odd", b'metric response format "odd" unknown'),
        (MetricsSettings(prometheus_retention_seconds=0), "prometheus", b"prometheus is not enabled"),
    ],
)
def test_unknown_or_disabled_format_is_rejected_in_plain_text(settings, requested_format, text):
    response = Metrics(settings).render(requested_format)
    assert (response.status, response.content_type, response.body) == (400, "text/plain", text)


def read_in_flight_metric():
    return [MetricReading("core.in_flight_requests", 0.0)]


def test_metric_names_can_be_filtered_prefixed_and_labelled_with_the_host():
    metrics = Metrics(MetricsSettings(prefix="v", hostname="h1", filters=("-v.core", "+v.core.in_flight", "-v.route")))
    metrics.record_request(0.001, "secret/", "read")
    metrics.collectors.append(read_in_flight_metric)
    text = scrape(metrics)
    assert "v_h1_core_in_flight_requests" in text
    assert "v_core_handle_request" not in text
    assert "v_route" not in text
    with_host_label = Metrics(MetricsSettings(host_label="h1"))
    with_host_label.collectors.append(read_in_flight_metric)
    labelled = scrape(with_host_label)
    assert 'vault_core_in_flight_requests{cluster="",host="h1"} 0' in labelled
    deny_by_default = Metrics(MetricsSettings(allows_by_default=False))
    assert "vault_" not in scrape(deny_by_default)


@pytest.mark.parametrize(
    ("seconds", "label"), [(0, "1m"), (60, "1m"), (61, "10m"), (86_400, "1d"), (2_592_000, "30d"), (1e9, "+Inf")]
)
def test_token_ttls_map_to_the_bucket_labels_of_vault(seconds, label):
    assert choose_ttl_bucket(seconds) == label


def test_recording_request_metrics_is_fast():
    metrics = Metrics()
    seconds = (
        min(timeit.repeat(lambda: metrics.record_request(0.001, "secret/", "read"), number=1000, repeat=20)) / 1000
    )
    assert seconds < 1e-5  # typically under 1 us; the margin is for busy machines


async def test_the_pipeline_counts_requests_logins_and_tokens():
    async with running_node() as node:
        await node.token("default", ttl="1h")
        await node.expect_error("read", "secret/absent", "wrong")
        await node.request("update", "auth/token/renew", token=await node.token("default", ttl="1h"))
        response = node.core.components.metrics.render("prometheus", "")
        text = response.body.decode()
    assert re.search(r'vault_token_creation\{.*creation_ttl="1h".*mount_point="auth/token/".*\} 2\n', text)
    assert "vault_core_handle_request_count 4\n" in text
    assert "vault_route_update_auth_token__count 3\n" in text
    assert "vault_route_read_secret__count 1\n" in text


def test_statuses_that_a_caller_chooses_cannot_displace_the_real_ones():
    metrics = Metrics(MetricsSettings(series_max=100))
    for status in range(999, 199, -1):
        metrics.record_response(status)
    assert 'vault_core_response_status_code{code="200",type="2xx"} 1\n' in scrape(metrics)
    assert metrics.read_total("core.response_status_code") == 800


async def test_revocations_and_quota_violations_are_counted():
    async with running_node() as node:
        await node.request("update", "sys/mounts/ssh", type="ssh")
        await node.request("update", "ssh/roles/a", key_type="otp", default_user="a", cidr_list="192.0.2.0/24")
        await node.request("update", "ssh/creds/a", ip="192.0.2.1")
        await node.request("update", "sys/quotas/rate-limit/one", rate=1, interval="1h")
        earlier_count = node.core.components.metrics.summary("expire.revoke").count
        await node.request("update", "sys/leases/revoke-prefix/ssh")
        with pytest.raises(TooManyRequests):
            await node.request("read", "sys/mounts")
        assert node.core.components.metrics.read_total("quota.rate_limit.violation") == 1
        assert node.core.components.metrics.summary("expire.revoke").count == earlier_count + 1


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_token_renewals_and_revocations_are_counted(prefix):
    async with running_node() as node:
        metrics = node.core.components.metrics
        earlier_count = metrics.summary("expire.revoke").count
        await node.request("update", "sys/namespaces/team")
        token = (await node.request("update", f"{prefix}auth/token/create", ttl="1h", policies="default")).auth
        await node.request("update", f"{prefix}auth/token/renew-accessor", accessor=token.accessor)
        await node.request("update", f"{prefix}auth/token/revoke-accessor", accessor=token.accessor)
        assert metrics.summary("expire.renew-token").count == 1
        assert metrics.summary("expire.revoke").count == earlier_count + 1
