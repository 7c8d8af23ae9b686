"""`run` with real PostgreSQL credentials from three nodes with TLS, through a failover."""

import os
import subprocess
import sys

import psycopg2
import pytest
from node.engines.database.conftest import READONLY
from support.harness.clusters.tls_cluster import running_tls_cluster
from support.harness.polling import wait_for
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.server import BINARY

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


def set_up(cluster, postgres):
    """Create the role, and return a token that expires like its credentials unless it is renewed."""

    def write(path, **body):
        return cluster.root(cluster.leader(), "PUT", path, body)

    write("sys/mounts/db", type="database")
    write(
        "db/config/pg",
        plugin_name="postgresql-database-plugin",
        connection_url=f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable",
        allowed_roles="app",
        username=ADMIN,
        password=ADMIN_PASSWORD,
    )
    write("db/roles/app", db_name="pg", creation_statements=READONLY, default_ttl=TTL_SECONDS, max_ttl="1h")
    write("sys/policies/acl/app", policy=POLICY)
    return write("auth/token/create", policies=["app"], ttl=TTL_SECONDS).body["auth"]["client_token"]


def test_program_keeps_its_credentials_through_failovers_and_leaves_no_user(postgres, tmp_path):
    def list_users():
        return dict(query(postgres, "SELECT rolname, rolvaliduntil FROM pg_roles WHERE rolname LIKE 'v-token-app-%'"))

    with running_tls_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        environment = {
            "PATH": os.defpath,
            "HOME": str(tmp_path),
            "VAULT_ADDR": f"https://localhost:{cluster.get_tls_port(standby)}",
            "VAULT_CACERT": str(cluster.ca_file),
            "VAULT_TOKEN": set_up(cluster, postgres),
        }
        command = [BINARY, "run", "-path=DB_=db/creds/app"]
        denied = subprocess.run(
            [*command, "-path=db/creds/other", "echo", "started"], env=environment, capture_output=True, check=False
        )
        assert (denied.returncode, denied.stdout, list_users()) == (2, b"", {})

        script = 'PGUSER=$DB_USERNAME PGPASSWORD=$DB_PASSWORD exec "$@"'
        url = f"postgresql://{postgres.address}/app?sslmode=disable"
        command += ["--", "sh", "-c", script, "sh", sys.executable, "-c", LOG_IN_FOR_EACH_LINE, url]
        with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:

            def log_in():
                os.write(process.stdin.fileno(), b"\n")
                return process.stdout.readline().decode().strip()

            user = log_in()
            first_expiry = list_users()[user]
            cluster.kill(old_leader := cluster.leader())
            wait_for(lambda: query(postgres, "SELECT now()")[0][0] > first_expiry)
            assert (log_in(), list(list_users())) == (user, [user])

            cluster.start(old_leader)
            cluster.unseal(old_leader)
            cluster.activate(old_leader)
            cluster.kill(old_leader)  # the revocation starts while no node is active
            process.communicate()
        assert (process.returncode, list_users()) == (0, {})
