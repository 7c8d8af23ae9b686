"""Which unusable `service_registration` stanzas stop the start, and which are only logged."""

import pytest
from structlog.testing import capture_logs

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.registration.registry import ServiceState
from strongroom_node.server.diagnosis import CHECKS, diagnose
from strongroom_node.server.plan import load_server_plan
from strongroom_node.server.registrations import create_publishers

BASE = 'storage "inmem" {}\nlistener "tcp" { address = "0.0.0.0:8200" tls_disable = true }\n'
API_ADDR = 'api_addr = "http://one:8200"\n'


def load_publishers(path, text):
    path.write_text(BASE + text)
    config = load_server_plan(ServerOptions(config_paths=(str(path),)), {}).config
    return dict(create_publishers(config, ServiceState, {}))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('service_registration "consul" {}', "api_addr must be set"),
        (API_ADDR + 'service_registration "kubernetes" {}', "VAULT_K8S_NAMESPACE must be set"),
    ],
)
def test_registration_without_an_address_or_a_pod_is_rejected_and_diagnosed(tmp_path, text, message):
    path = tmp_path / "server.hcl"
    with pytest.raises(ConfigInvalid, match=message):
        load_publishers(path, text)
    assert message in diagnose([str(path)], {}, CHECKS)[0].text


def test_disabled_registration_needs_no_address(tmp_path):
    assert not load_publishers(tmp_path / "server.hcl", 'service_registration "consul" { disable_registration = true }')


def test_unreadable_ca_file_for_consul_is_only_logged(tmp_path):
    stanza = f'service_registration "consul" {{ scheme = "https" tls_ca_file = "{tmp_path}/absent.pem" }}'
    with capture_logs() as logs:
        assert not load_publishers(tmp_path / "server.hcl", API_ADDR + stanza)
    assert [line["event"] for line in logs] == ["service registration failed"]
