"""The advice in warnings about settings without effect."""

import re
from pathlib import Path

import pytest

from strongroom_node.agent.config import methods
from strongroom_node.config.availability import REPLACEMENTS, find_replacement
from strongroom_node.config.load import load_config

REFERENCE = Path(__file__).parents[3] / "docs/reference"
BASE = 'storage "file" { path = "/data" }\nlistener "tcp" { tls_disable = true }\n'
WITHOUT_ADVICE = {
    "the warning has its own explanation": (
        "cluster_cipher_suites image max_mount_and_namespace_table_entry_size max_transaction_size"
        " enabled kill_signal kill_timeout reload_signal"
    ),
    "it tunes internals of Vault that do not exist here": (
        "add_mount_point_rollback_metrics disable_indexing disable_sealwrap disable_sentinel_trace disable_sscts"
        " experiments imprecise_lease_role_tracking introspection_endpoint license_path lock_wait_time max_parallel"
        " nonce project purpose raft_wal reporting upsert_function"
    ),
    "it disables a check that always applies here": (
        "allow_unauthenticated_workflows disable_printable_check unsafe_cross_namespace_identity unsafe_relative_paths"
    ),
}


def read_reference():
    return (REFERENCE / "configuration.md").read_text() + (REFERENCE / "agent-configuration.md").read_text()


def test_every_setting_without_effect_has_advice_or_a_reason_for_none():
    names = re.findall(r"`(\w+)`", "".join(re.findall(r"(?i)accepted without effect: .*", read_reference())))
    without_advice = {name for name in names if not find_replacement(name)} - methods.REPLACEMENTS.keys()
    assert without_advice == set(" ".join(WITHOUT_ADVICE.values()).split())


def test_advice_names_only_existing_settings():
    reference = read_reference()
    assert [
        name for name in re.findall(r"\w+_\w+", " ".join(REPLACEMENTS.values())) if f"`{name}" not in reference
    ] == []


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("cache_size = 5", "memory_limit"),
        ('kms_library "pkcs11" {}', "pkcs11_libraries"),
        ('telemetry { stackdriver_project_id = "p" }', "statsd_address"),
        ('listener "tcp" { tls_disable = true tls_acme_alpn_challenge_port = 1 }', "tls_auto_reload"),
        ('listener "tcp" { tls_disable = true profiling { unauthenticated_pprof_access = true } }', "sys/pprof"),
        ('storage "raft" { path = "/data" autopilot_redundancy_zone = "a" }', "retry_join_as_non_voter"),
        ('storage "postgresql" { connection_url = "postgres://" ha_table = "t" }', "the setting table"),
        (f'plugin "secret" "p" {{ command = "p" binary_name = "p" sha256sum = "{"0" * 64}" }}', "name it in command"),
    ],
)
def test_warning_names_the_replacement(text, advice, tmp_path):
    (tmp_path / "a.hcl").write_text(BASE)
    (tmp_path / "b.hcl").write_text(text)
    assert any(advice in str(notice) for notice in load_config([tmp_path], {}).notices)
