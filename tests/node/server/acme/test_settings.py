"""The `tls_acme_*` settings: defaults, errors, warnings, reloads and `operator diagnose`. No test here orders."""

import socket
import time
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from support.fakes.public_ca.listeners import NAME, load_plan
from support.servers.server import free_port

from strongroom_node.config.reload import plan_reload
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.sdk.acme.keys import generate_key
from strongroom_node.server.acme.settings import load_acme_settings
from strongroom_node.server.acme.state import OrderState
from strongroom_node.server.certificates import create_bootstrap_certificate, load_stored_certificate, store_key_pair
from strongroom_node.server.diagnosis.machine import check_other_paths
from strongroom_node.server.diagnosis.network import check_listeners

DOMAINS = f'tls_acme_domains = ["{NAME}"]\n'
FILES = 'tls_cert_file = "c" tls_key_file = "k"\n'


def load_settings(directory, *listeners, **options):
    return list(load_acme_settings(load_plan(directory, *listeners, **options).config.listeners).values())


def test_defaults_are_those_of_openbao(tmp_path):
    (settings,) = load_settings(tmp_path, DOMAINS)
    assert settings.directory_url == "https://acme-v02.api.letsencrypt.org/directory"
    assert (settings.key_type, settings.challenge_address) == ("ec-256", ("", 80))
    assert settings.certificate_file.parent == tmp_path / "data"
    (settings,) = load_settings(tmp_path, f'{DOMAINS} tls_acme_ca_directory = "ca.test/d" tls_acme_cache_path = "/c"')
    assert (settings.directory_url, settings.certificate_file.parent) == ("https://ca.test/d", Path("/c"))


@pytest.mark.parametrize(
    ("listener", "message"),
    [
        ('tls_acme_email = "a@example.test"', "tls_acme_domains must list"),
        (f'tls_acme_domains = "{",".join(f"n{n}.test" for n in range(101))}"', "at most 100"),
        *((f'tls_acme_domains = ["{name}"]', "only ASCII host names") for name in ("*.a.test", "10.0.0.1", "a b", "é")),
        (f"{DOMAINS} tls_acme_disable_http_challenge = true", "tls_auto_reload, or use tls_pki_path"),
        (f'{DOMAINS} tls_acme_key_type = "ed25519"', "tls_acme_key_type must be one of p256"),
        (f"{DOMAINS} tls_acme_http_challenge_port = 65536", "must be a port number"),
        (f'{DOMAINS} tls_acme_eab_mac_key = "hunter2"', "must be set together"),
        (f'{DOMAINS} tls_acme_ca_directory = "http://ca.test"', "tls_acme_ca_directory: not an HTTPS URL"),
        (f'{DOMAINS} tls_acme_ca_root = "DIRECTORY/missing"', "tls_acme_ca_root: .*No such file"),
        (f'{DOMAINS} tls_acme_ca_root = "DIRECTORY/empty"', "tls_acme_ca_root: "),
        (f'{DOMAINS} tls_acme_account_key_file = "DIRECTORY/missing"', "tls_acme_account_key_file: .*No such file"),
        (f'{DOMAINS} tls_acme_account_key_file = "DIRECTORY/empty"', "tls_acme_account_key_file: expected exactly one"),
        (f'{DOMAINS} tls_cert_file = "c"', "'tls_key_file' must be set"),
        (f'{DOMAINS} tls_key_file = "k"', "'tls_cert_file' must be set"),
    ],
)
def test_invalid_setting_is_rejected_by_name(tmp_path, listener, message):
    (tmp_path / "empty").touch()
    with pytest.raises(ConfigInvalid, match=message) as error:
        load_settings(tmp_path, listener.replace("DIRECTORY", str(tmp_path)))
    assert "hunter2" not in str(error.value)


def test_storage_without_a_path_needs_a_cache_path(tmp_path):
    with pytest.raises(ConfigInvalid, match="set tls_acme_cache_path"):
        load_settings(tmp_path, DOMAINS, storage='storage "inmem" {}')
    assert load_settings(tmp_path, f'{DOMAINS} tls_acme_cache_path = "/c"', storage='storage "inmem" {}')


@pytest.mark.parametrize("other_setting", ['tls_acme_cache_path = "/c"', 'tls_acme_email = "a@example.test"'])
def test_listeners_with_a_common_name_need_the_same_account(tmp_path, other_setting):
    overlapping = f'tls_acme_domains = ["{NAME}", "b.test"] tls_acme_key_type = "p384"\n'
    assert len(load_settings(tmp_path, DOMAINS, overlapping, f'tls_acme_domains = "c.test" {other_setting}')) == 3
    with pytest.raises(ConfigInvalid, match="share a name"):
        load_settings(tmp_path, DOMAINS, overlapping + other_setting)


def test_account_key_is_not_shown(tmp_path):
    store_key_pair(file := tmp_path / "account.pem", generate_key("ec-256"), "")
    (settings,) = load_settings(tmp_path, f'{DOMAINS} tls_acme_account_key_file = "{file}"')
    assert repr(settings.shared_account_key) not in repr(settings)


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        (FILES, "tls_cert_file takes precedence"),
        ("tls_disable = true", "it has no TLS"),
        ('tls_pki_path = "pki/sign/node" tls_pki_names = ["a"]', "tls_pki_path takes precedence"),
    ],
)
def test_unused_settings_cause_warnings_and_no_error(tmp_path, source, reason):
    unusable = 'tls_acme_email = "a" tls_acme_disable_http_challenge = true tls_acme_key_type = "?"'
    plan = load_plan(tmp_path, f"{source} {unusable} tls_acme_alpn_challenge_port = 1")
    assert load_acme_settings(plan.config.listeners) == {}
    notices = list(map(str, plan.loaded.notices))
    assert len(notices) == 4
    assert sum(notice.endswith(f"has no effect, because {reason}") for notice in notices) == 3


def test_unix_listener_orders_nothing(tmp_path):
    (listener,) = load_plan(tmp_path, DOMAINS).config.listeners
    assert not replace(listener, type="unix").uses_acme


def test_only_the_unsupported_settings_of_an_acme_listener_cause_warnings(tmp_path):
    ignored = 'tls_acme_alpn_challenge_port = 1 tls_acme_disable_alpn_challenge = true tls_acme_test_ca_directory = "a"'
    assert not load_plan(tmp_path, DOMAINS).loaded.notices
    assert len(load_plan(tmp_path, DOMAINS + ignored).loaded.notices) == 3


@pytest.mark.parametrize(("old", "new"), [(FILES, DOMAINS), (DOMAINS, FILES), (DOMAINS, 'tls_acme_domains = "b.test"')])
def test_reload_applies_the_settings(tmp_path, old, new):
    old_config, new_config = (load_plan(tmp_path, listener).config for listener in (old, new))
    plan = plan_reload(old_config, new_config)
    assert (plan.config.listeners, plan.needs_restart) == (new_config.listeners, ())


def test_bootstrap_certificate_is_invalid_and_needs_a_writable_directory(tmp_path):
    (listener,) = load_plan(tmp_path, DOMAINS).config.listeners
    create_bootstrap_certificate(listener)
    assert load_stored_certificate(Path(listener.tls_cert_file)).not_valid_after_utc.timestamp() < time.time()
    config = load_plan(tmp_path, f'{DOMAINS} tls_acme_cache_path = "{tmp_path}/server.hcl/cache"').config
    with pytest.raises(TLSInvalid, match="Not a directory"):
        create_bootstrap_certificate(config.listeners[0])
    assert [finding.status for finding in check_other_paths(config)] == ["failure"]


@pytest.mark.parametrize("source", ["", 'tls_disable = true tls_pki_path = "pki/sign/node" tls_pki_names = ["a"]'])
def test_bootstrap_certificate_never_replaces_an_operators_file(tmp_path, source):
    (file := tmp_path / "own.pem").write_text("a certificate without its key")
    (listener,) = load_plan(tmp_path, DOMAINS + (source or FILES)).config.listeners
    create_bootstrap_certificate(replace(listener, tls_cert_file=str(file)))
    assert file.read_text() == "a certificate without its key"


def test_diagnose_reports_the_settings_the_port_and_the_last_error(tmp_path):
    port = free_port()

    def diagnose(extra=""):
        responder = f'tls_acme_challenge_host = "127.0.0.1" tls_acme_http_challenge_port = {port}'
        config = load_plan(tmp_path, f"{DOMAINS} {responder} {extra}").config
        listener = replace(config.listeners[0], address=f"127.0.0.1:{free_port()}")
        return listener, [finding.text for finding in check_listeners(replace(config, listeners=(listener,)))]

    listener, findings = diagnose()
    assert (findings, (tmp_path / "data").exists()) == ([], False)
    create_bootstrap_certificate(listener)
    Path(listener.tls_cert_file).with_suffix(".json").write_bytes(msgspec.json.encode(OrderState(error="no route")))
    with socket.create_server(("127.0.0.1", port)):
        assert diagnose()[1] == ["the address is already in use", "the certificate was not renewed: no route"]
    assert "tls_acme_key_type must be" in diagnose('tls_acme_key_type = "?"')[1][0]
