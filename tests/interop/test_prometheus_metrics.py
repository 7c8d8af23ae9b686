"""A real Prometheus gets the same series from Strongroom as from Vault, under the same work."""

import time
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace

import pytest
from support.harness.clusters.monitored import Prometheus
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.server import BINARY, START_SECONDS_MAX, free_port, running_production, stop

from strongroom_client.errors import ClientError
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

SCRAPE_INTERVAL_SECONDS = 1.0
CONFIGURATION = """
disable_mlock = true
cluster_name = "{name}"
telemetry {{ disable_hostname = true usage_gauge_period = "2s" }}
listener "tcp" {{
  address = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable = true
  telemetry {{ unauthenticated_metrics_access = true }}
}}
"""
EQUAL_VALUES = """
    core_response_status_code{code=~"403|429"} expire_renew_count identity_entity_alias_count policy_delete_policy_count
    policy_set_policy_count quota_rate_limit_violation secret_kv_count token_count_by_auth token_count_by_policy
    token_count_by_ttl audit_log_response_count token_count expire_revoke_count expire_renew_token_count
    core_leadership_lost_count
"""
EQUAL_LABELS = "audit_log_request audit_log_response expire_renew expire_revoke policy_delete_policy policy_get_policy policy_set_policy"


def run_server(directory, port, binary=BINARY, name="production"):
    return running_production(directory, CONFIGURATION.format(name=name, port=port, cluster_port=free_port()), binary)


@contextmanager
def running_prometheus(ports, directory):
    prometheus = Prometheus([SimpleNamespace(port=port) for port in ports], directory)

    def has_scraped():
        with suppress(OSError):
            return prometheus.has("up")

    try:
        wait_for(has_scraped, seconds=START_SECONDS_MAX)
        yield prometheus
    finally:
        stop(prometheus.process)


def initialize(server):
    client = SyncClient(Settings(server.address, retries_max=0))
    keys = client.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}).json()
    client.call("PUT", "sys/unseal", {"key": keys["keys"][0]})
    wait_for(lambda: client.call("GET", "sys/leader").json().get("is_self"), seconds=START_SECONDS_MAX)
    client = client.with_token(keys["root_token"])
    token = client.call("PUT", "auth/token/create-orphan", {}).json()["auth"]["client_token"]
    client.call("PUT", "auth/token/revoke-self")  # Vault's gauges omit the first root token
    return client.with_token(token)


def run_workload(client):
    for path, body in {
        "sys/audit/file": {"type": "file", "options": {"file_path": "discard"}},
        "sys/mounts/kv": {"type": "kv"},
        "sys/mounts/empty": {"type": "kv-v2"},
        "kv/a": {"a": "b"},
        "kv/b/c": {"a": "b"},
        "sys/policy/app": {"policy": 'path "kv/*" { capabilities = ["read"] }'},
        "sys/auth/people": {"type": "userpass"},
        "auth/people/users/a": {"password": "a", "token_policies": "app,default", "token_ttl": "2h"},
        "auth/people/login/a": {"password": "a"},
        "auth/token/create": {"ttl": "1h", "policies": ["app"]},
        "sys/mounts/ssh": {"type": "ssh"},
        "ssh/roles/a": {"key_type": "otp", "default_user": "a", "cidr_list": "192.0.2.0/24"},
        "sys/quotas/rate-limit/one": {"path": "kv/", "rate": 1, "interval": "1h"},
    }.items():
        client.call("PUT", path, body)
    lease = {"lease_id": client.call("PUT", "ssh/creds/a", {"ip": "192.0.2.1"}).json()["lease_id"]}
    with pytest.raises(ClientError, match="not renewable"):
        client.call("PUT", "sys/leases/renew", lease)
    client.call("PUT", "sys/leases/revoke", lease)
    parent = client.with_token(client.call("PUT", "auth/token/create", {"ttl": "1h"}).json()["auth"]["client_token"])
    parent.call("PUT", "auth/token/create", {"ttl": "1h"})
    parent.call("PUT", "auth/token/renew-self")
    parent.call("PUT", "auth/token/revoke-self")
    client.call("GET", "sys/policy/app")
    client.call("DELETE", "sys/policy/app")
    client.call("GET", "kv/a")
    with pytest.raises(ClientError, match="rate limit"):
        client.call("GET", "kv/a")
    with pytest.raises(ClientError, match="permission denied"):
        client.with_token("unknown").call("GET", "sys/mounts")


def describe_metric(prometheus, port, selector):
    """Return the type of a server's metric, and its series with their values if those must be equal."""
    instance = f"127.0.0.1:{port}"
    name = f"vault_{selector.partition('{')[0]}"
    metadata = prometheus.request("targets/metadata", match_target=f'{{instance="{instance}"}}', metric=name)
    series = []
    for result in prometheus.request("query", query=f"vault_{selector}")["result"]:
        if result["metric"].pop("instance") == instance:
            series.append((sorted(result["metric"].items()), selector in EQUAL_VALUES.split() and result["value"][1]))
    return [entry["type"] for entry in metadata], sorted(series)


def list_differences(prometheus, ports):
    time.sleep(SCRAPE_INTERVAL_SECONDS)
    selectors = (*EQUAL_VALUES.split(), *EQUAL_LABELS.split())
    pairs = {selector: [describe_metric(prometheus, port, selector) for port in ports] for selector in selectors}
    return [(selector, vault, own) for selector, (vault, own) in pairs.items() if vault != own or not own[1]]


def test_names_types_labels_and_counts_equal_those_of_vault(tmp_path):
    ports = [free_port(), free_port()]
    with ExitStack() as stack:
        for port, binary in zip(ports, (find_program("vault", "vault"), BINARY), strict=True):
            run_workload(initialize(stack.enter_context(run_server(tmp_path / binary.name, port, binary))))
        prometheus = stack.enter_context(running_prometheus(ports, tmp_path))
        wait_for(
            lambda: not list_differences(prometheus, ports), lambda: list_differences(prometheus, ports), seconds=120
        )


@pytest.mark.parametrize(("name", "first_label", "label"), [("production",) * 3, ("", "unknown", ".*cluster-.+")])
def test_sealed_node_matches_a_rule_that_selects_its_cluster(name, first_label, label, tmp_path):
    port = free_port()
    with running_prometheus([port], tmp_path) as prometheus:

        def wait_for_match(cluster, value):
            wait_for(lambda: prometheus.has(f'vault_core_unsealed{{cluster=~"{cluster}"}} == {value}'))

        with run_server(tmp_path / "node", port, name=name) as server:
            client = initialize(server)
            wait_for_match(label, 1)
            client.call("PUT", "sys/seal")
            wait_for_match(label, 0)
        wait_for(lambda: not prometheus.has("vault_core_unsealed"))
        with run_server(tmp_path / "node", port, name=name):
            wait_for_match(first_label, 0)
