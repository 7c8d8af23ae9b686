"""`storage "mysql"` with Vault's stanzas, and what operators see of it."""

import pytest
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.database_cluster import format_stanza
from support.servers.server import free_port

from strongroom_node.config.load import merge_sources
from strongroom_node.config.sources import ConfigSource, parse_source
from strongroom_node.server.diagnosis.external import check_database

LISTENER = 'listener "tcp" { address = "127.0.0.1:8200" tls_disable = true }\n'
VAULT_STANZA = """
storage "mysql" {
  address                 = "ADDRESS"
  username                = "vault"
  password                = "vault_password"
  database                = "vault"
  ha_enabled              = "true"
  lock_table              = "vault_lock"
  max_parallel            = "128"
  max_idle_connections    = "0"
  max_connection_lifetime = "0"
}
"""


def load(text: str, **environ: str):
    return merge_sources([ConfigSource("f.hcl", parse_source("f.hcl", text + LISTENER))], environ)


def list_notices(settings: str) -> list[str]:
    loaded = load(f'storage "mysql" {{ username = "u" password = "p" {settings} }}\n')
    return [str(notice) for notice in loaded.notices]


def test_plaintext_connection_and_ignored_settings_cause_notices():
    (notice,) = list_notices("")
    assert "set tls_ca_file, or plaintext_connection_allowed" in notice
    assert list_notices('plaintext_connection_allowed = "true" ha_enabled = "true"') == []
    parallel, ha_enabled = list_notices('tls_ca_file = "ca.pem" max_parallel = "128" ha_enabled = "false"')
    assert 'max_parallel of storage "mysql" has no effect' in parallel
    assert 'ha_enabled of storage "mysql" has no effect' in ha_enabled


def test_environment_variables_override_the_mysql_username_and_password():
    text = 'storage "mysql" { username = "file" }\n'
    storage = load(text, VAULT_MYSQL_USERNAME="u", VAULT_MYSQL_PASSWORD="hunter2").config.storage
    assert (storage.settings["username"], storage.settings["password"]) == ("u", "hunter2")
    assert "hunter2" not in repr(storage)


def test_diagnose_reports_unsafe_settings_and_an_unreachable_server(mariadb):
    stanza = f"storage {format_stanza(mariadb.url, 'diagnosed')}\n"
    (finding,) = check_database(load(stanza).config)
    assert finding.status == "warning"
    assert "innodb_flush_log_at_trx_commit = 0" in finding.text
    assert mariadb.sql("SELECT 1 FROM information_schema.tables WHERE table_name LIKE 'diagnosed%'") == []
    address = f"127.0.0.1:{free_port()}"
    (finding,) = check_database(load(stanza.replace(mariadb.address, address)).config)
    assert finding.status == "failure"
    assert address in finding.text
    assert "deploy/mysql/grants.sql" in finding.repair
    assert "vault_password" not in str(finding)


@pytest.mark.integration
def test_vaults_stanza_works_unchanged_and_vaults_table_is_untouched(tmp_path, mariadb):
    storage = VAULT_STANZA.removeprefix("\nstorage ").replace("ADDRESS", mariadb.address)
    cluster = Cluster(tmp_path, 1, SHAMIR, storage=storage)
    mariadb.create_storage_user()
    mariadb.sql("CREATE DATABASE IF NOT EXISTS vault", "CREATE TABLE vault.vault AS SELECT 'kept' AS vault_key")
    node = cluster["n0"]
    node.environment["PYTHONPROFILEIMPORTTIME"] = "1"
    try:
        cluster.bootstrap()
        cluster.root(node, "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(node, "POST", "secret/a", {"v": "plaintext of the secret"})
        assert cluster.root(node, "GET", "secret/a").data == {"v": "plaintext of the secret"}
        assert "vault_password" not in node.log + str(cluster.root(node, "GET", "sys/config/state/sanitized").body)
        assert "aiomysql" in node.log
        assert "asyncpg" not in node.log
    finally:
        cluster.close()
    assert mariadb.sql("SELECT * FROM vault.vault") == [("kept",)]
    entries = mariadb.sql("SELECT data FROM vault.vault_log")
    assert entries
    assert not any(b"plaintext of the secret" in data for (data,) in entries)
