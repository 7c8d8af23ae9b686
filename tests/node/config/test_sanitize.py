import json

from strongroom_node.config.load import merge_sources
from strongroom_node.config.sanitize import sanitize_config
from strongroom_node.config.schema import build_dev_config
from strongroom_node.config.sources import ConfigSource, parse_source

TEXT = """
storage "raft" { path = "/d" retry_join { leader_client_key = "hunter2" } }
ha_storage "consul" { token = "hunter2" }
listener "tcp" { address = "127.0.0.1:8200" tls_disable = true tls_acme_eab_mac_key = "hunter2" }
seal "static" { current_key_id = "1" current_key = "hunter2" }
telemetry { circonus_api_token = "hunter2" circonus_submission_url = "hunter2" statsd_address = "s" }
service_registration "consul" { token = "hunter2" }
max_lease_ttl = "10h"
ui = true
"""


def test_secret_listener_setting_is_omitted_even_if_its_key_is_uppercase():
    text = TEXT.replace("tls_acme_eab_mac_key", "TLS_ACME_EAB_MAC_KEY")
    config = merge_sources([ConfigSource("f", parse_source("f", text))], {}).config
    assert "hunter2" not in json.dumps(sanitize_config(config))


def test_sanitized_configuration_omits_secrets():
    sanitized = sanitize_config(merge_sources([ConfigSource("f", parse_source("f", TEXT))], {}).config)
    text = json.dumps(sanitized)
    assert "hunter2" not in text
    assert sanitized["seals"] == [{"type": "static", "disabled": False}]
    assert sanitized["listeners"] == [{"type": "tcp", "config": {"address": "127.0.0.1:8200", "tls_disable": True}}]
    assert sanitized["storage"]["type"] == "raft"
    assert sanitized["ha_storage"]["type"] == "consul"
    assert (sanitized["enable_ui"], sanitized["max_lease_ttl"]) == (True, 36_000)
    assert sanitized["telemetry"]["statsd_address"] == "s"
    assert sanitized["telemetry"]["usage_gauge_period"] == 600_000_000_000


def test_dev_configuration_can_be_sanitized():
    sanitized = sanitize_config(build_dev_config())
    assert sanitized["storage"]["type"] == "inmem"
    assert sanitized["seals"] == [{"type": "shamir", "disabled": False}]
    json.dumps(sanitized)
