"""The old server's configuration and its defaults."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan

from strongroom_node.core.ceremonies.access import CeremonyFamily
from strongroom_node.takeover.report import SourceInfo
from strongroom_node.takeover.source_config import load_source_config
from strongroom_node.takeover.source_settings import SourceSettings

pytestmark = pytest.mark.integration

REKEY = "listener.tcp.disable_unauthed_rekey_endpoints"


def write_old_config(tmp_path, text):
    (tmp_path / "old.hcl").write_text(text)
    return [str(tmp_path / "old.hcl")]


def build_vault_2():
    storage = SourceStorage()
    storage.put("core/versions/2.0.1", {"TimestampInstalled": "2026-01-01T00:00:00Z"})
    return storage


@pytest.mark.parametrize(
    ("product", "version", "access", "families"),
    [
        ("Vault", "", {}, list(CeremonyFamily)),
        ("Vault", "1.21.4", {}, list(CeremonyFamily)),
        ("Vault", "2.0.1", {}, []),
        ("Vault", "2.0.1", {"enable_unauthenticated_access": (("rekey",),)}, ["rekey"]),
        ("OpenBao", "2.4.4", {}, ["rekey", "generate-root"]),
        ("OpenBao", "2.4.4", {REKEY: (True,)}, ["generate-root"]),
        ("OpenBao", "2.5.2", {}, ["generate-root"]),
        ("OpenBao", "2.7.2", {}, []),
        ("OpenBao", "2.7.2", {REKEY: (True, False)}, ["rekey"]),
    ],
)
def test_open_ceremonies_follow_the_version_and_the_configuration_of_the_source(product, version, access, families):
    settings = SourceSettings(access=tuple(access.items()))
    assert settings.list_open_ceremonies(SourceInfo(product, version, "", 0)) == families


def test_plan_names_a_ceremony_that_needs_a_token_only_here(tmp_path):
    paths = write_old_config(tmp_path, 'enable_unauthenticated_access = ["rekey"]')
    reasons = list_reasons(plan(build_vault_2(), tmp_path, access="", source_config_paths=paths), "changed")
    assert reasons["sys/rekey"].startswith("needs a token, unlike on the source")
    assert "sys/generate-root" not in reasons


def test_misspelled_key_of_the_old_server_is_ignored_as_it_was(tmp_path):
    paths = write_old_config(tmp_path, 'storage "file" { path = "old" pth = "a" }\nseal "awskms" { regions = "a" }')
    assert load_source_config(paths, {}, needs_storage=True).storage.path == "old"


def test_plan_names_a_ceremony_that_the_new_configuration_opens(tmp_path):
    report = plan(build_vault_2(), tmp_path, access='enable_unauthenticated_access = ["rekey"]\n')
    assert list(list_reasons(report, "changed")) == ["sys/rekey"]


def test_plan_names_each_setting_that_is_missing_different_or_without_effect_but_no_value(tmp_path):
    old = """
        storage "consul" { token = "hunter2" }
        listener "tcp" { tls_disable = "true" tls_min_version = "tls13" }
        max_lease_ttl = "24h"
        default_lease_ttl = "60m"
        log_level = "info"
        cluster_name = "old"
        cache_size = 5
        future = "hunter2"
        user_lockout "ldap" { lockout_duration = "1m" lockout_threshold = 3 }
        telemetry { circonus_api_token = "hunter2" }
    """
    new = """
        default_lease_ttl = "1h"
        cluster_name = "new"
        user_lockout "ldap" { lockout_duration = 60 lockout_threshold = 4 }
    """
    report = plan(SourceStorage(), tmp_path, new, source_config_paths=write_old_config(tmp_path, old))
    expected = {
        "cache_size": "no effect",
        "cluster_name": "another value",
        "future": "no effect",
        "listener.tcp.tls_min_version": "missing",
        "max_lease_ttl": "missing",
        "telemetry.circonus_api_token": "no effect",
        "user_lockout.ldap.lockout_threshold": "another value",
    }
    reasons = list_reasons(report, "changed")
    assert list(reasons) == [f"config:{name}" for name in expected]
    assert all(text in reasons[f"config:{name}"] for name, text in expected.items())
    assert "hunter2" not in str(report)


@pytest.mark.parametrize(
    ("new", "reason"),
    [
        ("tls_disable = true", "no listener of the new one uses ACME"),
        ('tls_acme_email = "a"', "until tls_acme_domains lists"),
        ('tls_acme_domains = "a.test" tls_acme_disable_http_challenge = true', "supports only HTTP-01"),
        ('tls_acme_domains = "a.test" tls_acme_cache_path = "/cache"', "each node orders a certificate"),
    ],
)
def test_plan_says_what_becomes_of_the_acme_settings(tmp_path, new, reason):
    paths = write_old_config(tmp_path, 'listener "tcp" { tls_acme_cache_path = "/cache" }')
    listener = f'listener "tcp" {{ address = "127.0.0.1:8300" {new} }}'
    report = plan(SourceStorage(), tmp_path, listener, source_config_paths=paths)
    assert reason in list_reasons(report, "changed")["config:listener.tcp.tls_acme_cache_path"]
