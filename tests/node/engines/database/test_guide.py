"""Vault's usual commands for the database engine, and an hvac application, through the active node and a standby."""

import subprocess
from contextlib import closing

import hvac
import psycopg2
import pytest
from support.harness.clusters.cluster import SHAMIR, running_cluster
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment

COMMANDS = r"""
vault secrets enable database
vault write database/config/postgresql \
    plugin_name=postgresql-database-plugin \
    connection_url="postgresql://{{username}}:{{password}}@postgres:5432/myapp?sslmode=disable" \
    allowed_roles="readonly,readwrite" \
    username="vault" \
    password="vault_password"
vault write database/roles/readonly \
    db_name=postgresql \
    creation_statements="CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; \
        GRANT SELECT ON ALL TABLES IN SCHEMA public TO \"{{name}}\";" \
    default_ttl="1h" \
    max_ttl="24h"
vault write database/roles/readwrite \
    db_name=postgresql \
    creation_statements="CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'; \
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO \"{{name}}\";" \
    default_ttl="1h" \
    max_ttl="24h"
vault read database/creds/readonly
vault read database/creds/readwrite
"""

# `vault` can create roles and grant privileges on another owner's table, but is not a superuser.
DATABASE = """
CREATE ROLE vault LOGIN CREATEROLE PASSWORD 'vault_password';
CREATE TABLE items (name text);
GRANT ALL ON items TO vault WITH GRANT OPTION;
"""


@pytest.fixture(scope="module")
def database():
    with running_postgres() as server:
        admin = psycopg2.connect(server.url)
        admin.autocommit = True
        with admin.cursor() as cursor:
            cursor.execute("CREATE DATABASE myapp")
        admin.close()
        with psycopg2.connect(server.url.replace("/app?", "/myapp?")) as session, session.cursor() as cursor:
            cursor.execute(DATABASE)
        session.close()
        yield server


@pytest.mark.integration
def test_vault_commands_and_hvac_work_through_a_standby_and_a_step_down(database, tmp_path):
    tools = tmp_path / "tools"
    tools.mkdir()
    (tools / "vault").symlink_to(BINARY)
    with running_cluster(tmp_path / "nodes", 2, SHAMIR, plan=(1, 1)) as cluster:
        leader, standby = cluster.leader(), cluster.standbys()[0]
        environment = clean_environment(tmp_path, {"VAULT_ADDR": standby.address, "VAULT_TOKEN": cluster.token})
        environment["PATH"] = f"{tools}:{environment['PATH']}"
        commands = COMMANDS.replace("postgres:5432", database.address)
        process = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", commands], env=environment, capture_output=True, text=True, check=False
        )
        assert process.returncode == 0, process.stdout + process.stderr
        assert process.stdout.count("lease_duration     1h") == 2
        assert process.stdout.count("v-root-readonly-") == 1
        for node in (leader, standby):
            exercise_credentials(hvac.Client(url=node.address, token=cluster.token), database)
        before = list_node_sessions(database)
        assert len(before) == 1
        cluster.root(leader, "PUT", "sys/step-down")
        cluster.wait(lambda: before.isdisjoint(list_node_sessions(database)), "the old active node has no session", 60)
        exercise_credentials(hvac.Client(url=leader.address, token=cluster.token), database)
        assert len(list_node_sessions(database)) == 1


def list_node_sessions(database):
    """Return the process IDs of the sessions that nodes have opened."""
    with closing(psycopg2.connect(database.url)) as session, session.cursor() as cursor:
        cursor.execute("SELECT pid FROM pg_stat_activity WHERE application_name = 'strongroom'")
        return {pid for (pid,) in cursor.fetchall()}


def exercise_credentials(client, database):
    """Request credentials, log in with them, then renew and revoke the lease."""
    lease = client.read("database/creds/readwrite")
    host, port = database.address.split(":")
    account = {"user": lease["data"]["username"], "password": lease["data"]["password"]}
    session = psycopg2.connect(host=host, port=port, dbname="myapp", **account)
    with session, session.cursor() as cursor:
        cursor.execute("INSERT INTO items VALUES ('one')")
        cursor.execute("SELECT count(*) FROM items")
        assert cursor.fetchone()[0] >= 1
    session.close()
    assert client.sys.renew_lease(lease["lease_id"], increment=7200)["lease_duration"] == 7200
    client.sys.revoke_lease(lease["lease_id"])
    with pytest.raises(psycopg2.OperationalError):
        psycopg2.connect(host=host, port=port, dbname="myapp", **account)
