"""Restores with the real programs: a PostgreSQL whose users must survive, and Vault's server and CLI."""

import subprocess
from functools import partial

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, STATIC_SEAL
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.conda import find_program
from support.servers.databases.application_database import running_application_database
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
def database():
    with running_application_database() as database:
        yield database


def connect(cluster, database, mount: str, name: str, username: str) -> None:
    node = cluster.leader()
    node.request("POST", f"sys/mounts/{mount}", {"type": "database"})
    database.connect(partial(cluster.root, node, "POST"), mount, name, username)


@pytest.mark.parametrize("kind", ["raft", pytest.param("postgresql", marks=pytest.mark.slow)])
def test_restores_in_any_order_leave_database_users_until_their_token_ends(tmp_path, database, kind):
    with (
        running_storage(kind) as storage,
        running_kv_cluster(tmp_path, 3, STATIC_SEAL, storage=storage, tls="required", environment=PATIENT) as cluster,
    ):
        node = cluster.standbys()[0]
        archives = [node.request("GET", SNAPSHOT).raw]
        connect(cluster, database, "db", "main", "manager")
        cluster.root(
            node, "POST", "db/static-roles/app", {"db_name": "main", "username": "app", "rotation_period": "24h"}
        )
        earlier = node.request("GET", "db/creds/main").data
        archives.append(node.request("GET", SNAPSHOT).raw)
        for path in ("db/rotate-root/main", "db/rotate-role/app"):
            cluster.root(node, "POST", path, {})
        connect(cluster, database, "db", "later", "second")
        connect(cluster, database, "later-db", "main", "second")
        token = node.request("POST", "auth/token/create", {}).body["auth"]["client_token"]
        paths = ("db/creds/main", "db/creds/later", "later-db/creds/main")
        later = [node.request("GET", path, token=token).data for path in paths]
        for archive in (*archives, archives[0]):
            assert node.request("PUT", SNAPSHOT, archive, headers={"Host": "balancer.test"}).status == 204
        current = [cluster.root(node, "GET", path).data for path in (*paths, "db/static-creds/app")]
        assert all(database.can_log_in(each) for each in (earlier, *later, *current))
        cluster.root(node, "POST", "auth/token/revoke", {"token": token})
        cluster.wait(lambda: not any(database.can_log_in(each) for each in later), "the later users are dropped")
        assert database.can_log_in(earlier)
        saved = node.request("GET", SNAPSHOT).raw
        assert cluster.leader().request("PUT", f"{SNAPSHOT}-verify", saved).data["result"] == "good"
        cluster.verify_replicas()


def test_vaults_cli_shows_the_hold_of_a_tested_backup_and_ends_it(tmp_path, database):
    def run_vault(*arguments: str) -> str:
        environment = clean_environment(tmp_path, {"VAULT_ADDR": node.address, "VAULT_TOKEN": copy.token})
        command = [find_program("vault", "vault"), *arguments]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=True)
        return result.stdout

    with (
        running_kv_cluster(tmp_path / "production", 1, environment=PATIENT) as production,
        running_kv_cluster(tmp_path / "copy", 1, environment=PATIENT) as copy,
    ):
        connect(production, database, "db", "main", "manager")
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
        assert database.can_log_in(issued.data)
        run_vault("write", "-f", "sys/takeover/activate")
        copy.wait(lambda: not database.can_log_in(issued.data), "the user is dropped")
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
