"""Restores with the real programs: a PostgreSQL whose users a restore must drop, and Vault's server and CLI."""

import subprocess
from contextlib import closing, suppress

import psycopg2
import pytest
from node.engines.database.conftest import READONLY
from support.harness.clusters.cluster import PATIENT, SHAMIR
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.conda import find_program
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
def postgres():
    with running_postgres() as server:
        with closing(psycopg2.connect(server.url)) as connection, connection, connection.cursor() as cursor:
            cursor.execute("CREATE ROLE app LOGIN; CREATE ROLE manager LOGIN SUPERUSER PASSWORD 'initial'")
            cursor.execute("CREATE ROLE second LOGIN SUPERUSER PASSWORD 'initial'")
        yield server


def can_log_in(postgres, credentials) -> bool:
    host, _, port = postgres.address.partition(":")
    with suppress(psycopg2.OperationalError):
        user, password = credentials["username"], credentials["password"]
        psycopg2.connect(host=host, port=port, dbname="app", user=user, password=password).close()
        return True
    return False


def connect(cluster, postgres, mount: str, name: str, username: str) -> None:
    """Configure a connection, and a role of the same name."""
    node = cluster.leader()
    node.request("POST", f"sys/mounts/{mount}", {"type": "database"})
    url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable"
    fields = {"plugin_name": "postgresql-database-plugin", "connection_url": url, "allowed_roles": "*"}
    cluster.root(node, "POST", f"{mount}/config/{name}", fields | {"username": username, "password": "initial"})
    cluster.root(node, "POST", f"{mount}/roles/{name}", {"db_name": name, "creation_statements": READONLY})


def test_restore_drops_later_users_with_the_rotated_root_password_and_keeps_a_static_roles(tmp_path, postgres):
    with running_kv_cluster(tmp_path, 1, environment=PATIENT) as cluster:
        node = cluster.leader()
        connect(cluster, postgres, "db", "main", "manager")
        static_role = {"db_name": "main", "username": "app", "rotation_period": "24h"}
        cluster.root(node, "POST", "db/static-roles/app", static_role)
        earlier = node.request("GET", "db/creds/main").data
        archive = node.request("GET", SNAPSHOT).raw
        for path in ("db/rotate-root/main", "db/rotate-role/app"):
            cluster.root(node, "POST", path, {})
        connect(cluster, postgres, "db", "later", "second")
        connect(cluster, postgres, "later-db", "main", "second")
        later = [node.request("GET", path).data for path in ("db/creds/main", "db/creds/later", "later-db/creds/main")]
        assert all(can_log_in(postgres, each) for each in later)
        assert node.request("PUT", SNAPSHOT, archive).status == 204
        cluster.wait(lambda: not any(can_log_in(postgres, each) for each in later), "the later users are dropped")
        current = [node.request("GET", path).data for path in ("db/creds/main", "db/static-creds/app")]
        assert all(can_log_in(postgres, each) for each in (earlier, *current))


def test_vaults_cli_shows_the_hold_of_a_tested_backup_and_ends_it(tmp_path, postgres):
    def run_vault(*arguments: str) -> str:
        environment = clean_environment(tmp_path, {"VAULT_ADDR": node.address, "VAULT_TOKEN": copy.token})
        command = [find_program("vault", "vault"), *arguments]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=True)
        return result.stdout

    with (
        running_kv_cluster(tmp_path / "production", 1, environment=PATIENT) as production,
        running_kv_cluster(tmp_path / "copy", 1, environment=PATIENT) as copy,
    ):
        connect(production, postgres, "db", "main", "manager")
        issued = production.leader().request("GET", "db/creds/main")
        (tmp_path / "backup.snap").write_bytes(production.leader().request("GET", SNAPSHOT).raw)
        node = copy.leader()
        run_vault("operator", "raft", "snapshot", "restore", "-force", str(tmp_path / "backup.snap"))
        copy.eventually(lambda: node.is_sealed, "the copy is sealed")
        copy.token = production.token
        assert "vault write -f sys/takeover/activate" in run_vault("operator", "unseal", production.shares[0])
        copy.leader()
        assert "backups are paused" in run_vault("status")
        assert node.request("PUT", "sys/leases/revoke", {"lease_id": issued.body["lease_id"]}).status == 202
        assert can_log_in(postgres, issued.data)
        run_vault("write", "-f", "sys/takeover/activate")
        copy.wait(lambda: not can_log_in(postgres, issued.data), "the user is dropped")
        assert "Warnings" not in run_vault("status")


@pytest.mark.parametrize(
    ("program", "status"),
    [("strongroom", 403), *(pytest.param(name, 200, marks=pytest.mark.sweep) for name in ("vault", "bao"))],
)
def test_only_vault_and_openbao_revive_a_revoked_token(tmp_path, program, status):
    binary = find_program("vault", "vault") if program == "vault" else BINARY.with_name(program)
    with running_kv_cluster(tmp_path, 1, SHAMIR, binary=binary) as cluster:
        node = cluster.leader()
        token = node.request("POST", "auth/token/create", {}).body["auth"]["client_token"]
        node.put("a", value="saved")
        archive = node.request("GET", SNAPSHOT).raw
        node.put("a", value="later")
        cluster.root(node, "POST", "auth/token/revoke", {"token": token})
        assert node.request("PUT", SNAPSHOT, archive).status == 204
        cluster.eventually(lambda: node.get("a") == {"value": "saved"}, "the snapshot is restored")
        assert node.request("GET", "kv/data/a", token=token).status == status
