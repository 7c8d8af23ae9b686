"""`run` with real PostgreSQL credentials from three nodes with TLS, through a failover."""

import os
import subprocess
import sys

import hvac
import psycopg2
import pytest
from node.engines.database.conftest import READONLY
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.polling import wait_for
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.server import BINARY, running_dev

pytestmark = [pytest.mark.interop, pytest.mark.slow]

TTL_SECONDS = 15
POLICY = """
path "db/creds/app" { capabilities = ["read"] }
path "sys/leases/revoke/db/creds/app/*" { capabilities = ["update"] }
"""
LOG_IN_FOR_EACH_LINE = """
import psycopg2, sys
for _ in sys.stdin:
    print(psycopg2.connect(sys.argv[1]).get_dsn_parameters()["user"], flush=True)
"""


def query(postgres, statement):
    connection = psycopg2.connect(postgres.url)
    try:
        cursor = connection.cursor()
        cursor.execute(statement)
        return cursor.fetchall()
    finally:
        connection.close()


def list_users(postgres):
    return dict(query(postgres, "SELECT rolname, rolvaliduntil FROM pg_roles WHERE rolname LIKE 'v-token-app-%'"))


def set_up_role(write, postgres, ttl_seconds):
    write("sys/mounts/db", type="database")
    write(
        "db/config/pg",
        plugin_name="postgresql-database-plugin",
        connection_url=f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable",
        allowed_roles="app",
        username=ADMIN,
        password=ADMIN_PASSWORD,
    )
    write("db/roles/app", db_name="pg", creation_statements=READONLY, default_ttl=ttl_seconds, max_ttl="1h")


def set_up(cluster, postgres):
    """Create the role, and return a token that expires like its credentials unless it is renewed."""

    def write(path, **body):
        return cluster.root(cluster.leader(), "PUT", path, body)

    set_up_role(write, postgres, TTL_SECONDS)
    write("sys/policies/acl/app", policy=POLICY)
    return write("auth/token/create", policies=["app"], ttl=TTL_SECONDS).body["auth"]["client_token"]


def test_program_keeps_its_credentials_through_failovers_and_leaves_no_user(postgres, tmp_path):
    with running_tls_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        environment = {
            "PATH": os.defpath,
            "HOME": str(tmp_path),
            "VAULT_ADDR": standby.tls_address,
            "VAULT_CACERT": str(cluster.ca_file),
            "VAULT_TOKEN": set_up(cluster, postgres),
        }
        command = [BINARY, "run", "-path=DB_=db/creds/app"]
        denied = subprocess.run(
            [*command, "-path=db/creds/other", "echo", "started"], env=environment, capture_output=True, check=False
        )
        assert (denied.returncode, denied.stdout, list_users(postgres)) == (2, b"", {})

        script = 'PGUSER=$DB_USERNAME PGPASSWORD=$DB_PASSWORD exec "$@"'
        url = f"postgresql://{postgres.address}/app?sslmode=disable"
        command += ["--", "sh", "-c", script, "sh", sys.executable, "-c", LOG_IN_FOR_EACH_LINE, url]
        with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:

            def log_in():
                os.write(process.stdin.fileno(), b"\n")
                return process.stdout.readline().decode().strip()

            user = log_in()
            first_expiry = list_users(postgres)[user]
            cluster.kill(old_leader := cluster.leader())
            wait_for(lambda: query(postgres, "SELECT now()")[0][0] > first_expiry)
            assert (log_in(), list(list_users(postgres))) == (user, [user])

            cluster.start(old_leader)
            cluster.unseal(old_leader)
            cluster.activate(old_leader)
            cluster.kill(old_leader)  # the revocation starts while no node is active
            process.communicate()
        assert (process.returncode, list_users(postgres)) == (0, {})


@pytest.mark.parametrize("policy", [POLICY, POLICY.splitlines()[1]], ids=["may_revoke", "may_only_read"])
def test_credentials_from_a_namespace_leave_no_user(postgres, tmp_path, policy):
    with running_dev() as server:
        client = hvac.Client(server.address, server.token)

        def write(path, **body):
            return client.write_data(f"team/{path}", data=body)

        client.write_data("sys/namespaces/team")
        set_up_role(write, postgres, 3600)
        write("sys/policies/acl/app", policy=policy)
        token = write("auth/token/create", policies=["app"])["auth"]["client_token"]
        client.adapter.close()
        environment = {"PATH": os.defpath, "HOME": str(tmp_path), "VAULT_ADDR": server.address, "VAULT_TOKEN": token}
        command = [BINARY, "run", "-path=team/db/creds/app", "printenv", "username"]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
        assert (result.stdout[:12], result.stderr) == ("v-token-app-", "")
        wait_for(lambda: not list_users(postgres))
