"""A stanza with TLS files must use TLS, unless it connects to loopback."""

import pytest

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.plan import load_server_plan


def load(tmp_path, text, environ):
    (tmp_path / "server.hcl").write_text('storage "inmem" {}\nlistener "tcp" { tls_disable = true }\n' + text)
    return load_server_plan(ServerOptions(config_paths=(str(tmp_path / "server.hcl"),)), environ)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            'seal "transit" { address = "http://kms:8200" tls_ca_cert = "ca.pem" }',
            'seal "transit" has tls_ca_cert, but',
        ),
        ('service_registration "consul" { address = "consul:8500" tls_ca_file = "ca.pem" }', "has tls_ca_file, but"),
        ('ha_storage "consul" { address = "10.0.0.1:8500" tls_cert_file = "c.pem" }', "has tls_cert_file, but"),
    ],
)
def test_tls_file_with_a_remote_http_address_is_rejected(tmp_path, text, message):
    with pytest.raises(ConfigInvalid, match=message):
        load(tmp_path, text, {})


@pytest.mark.parametrize(
    ("text", "environ"),
    [
        ('seal "transit" { address = "https://kms:8200" tls_ca_cert = "ca.pem" }', {}),
        ('seal "transit" { address = "http://kms:8200" }', {}),
        ('seal "transit" { address = "http://localhost:8200" tls_ca_cert = "ca.pem" }', {}),
        ('service_registration "consul" { tls_ca_file = "ca.pem" }', {}),
        ('service_registration "consul" { address = "c:1" tls_ca_file = "ca.pem" disable_registration = true }', {}),
        ('service_registration "consul" { address = "c:1" tls_ca_file = "ca.pem" scheme = "https" }', {}),
        ('service_registration "consul" { address = "c:1" tls_ca_file = "ca.pem" }', {"CONSUL_HTTP_SSL": "true"}),
    ],
)
def test_tls_file_is_accepted_unless_a_token_would_cross_the_network_in_plaintext(tmp_path, text, environ):
    assert load(tmp_path, text, environ)
