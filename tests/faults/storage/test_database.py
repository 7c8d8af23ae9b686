"""What an operator sees and does when a database is restored, copied, full, or has a changed password."""

import json
import re
import subprocess
import time
from contextlib import closing

import pytest
from support.harness.clusters.cluster import SHAMIR
from support.harness.clusters.database_cluster import TABLE, DatabaseCluster, format_stanza, running_database_cluster
from support.harness.polling import wait_for
from support.servers import released
from support.servers.databases.administration import create_account
from support.servers.databases.postgres import running_postgres
from support.servers.server import BINARY, ServerDidNotStart, clean_environment

pytestmark = pytest.mark.slow

RUNBOOK = released.PROJECT / "deploy/runbooks/StrongroomDatabaseDiverged.md"
SECRET = "cubbyhole/secret"


@pytest.fixture
def account(database_server):
    return create_account(database_server)


def run_cli(cluster, node, *words):
    environment = clean_environment(cluster.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
    return subprocess.run([BINARY, *words], env=environment, capture_output=True, text=True, check=False)


def wait_for_problem(cluster, node, code, text=""):
    """Wait until `operator health` lists a problem, and return all codes."""
    problems = []

    def is_listed():
        time.sleep(0.3)
        problems[:] = json.loads(run_cli(cluster, node, "operator", "health", "-format=json").stdout)["problems"]
        return any(each["code"] == code and text in each["summary"] for each in problems)

    wait_for(is_listed, lambda: problems, 60)
    return [each["code"] for each in problems]


def list_members(cluster):
    nodes = cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]
    return {node["node_id"]: node["api_address"] for node in nodes}


def start_and_unseal(cluster, node):
    cluster.start(node)
    cluster.unseal(node)


def restore_after_a_write(cluster, account):
    leader = cluster.leader()
    cluster.root(leader, "PUT", SECRET, {"state": "database"})
    dump = account.dump()
    cluster.root(leader, "PUT", SECRET, {"state": "copy"})
    for node in cluster:
        cluster.pause(node)  # 0.7.0 exits if it polls in the middle of the restore
    account.run_script(dump)
    for node in cluster:
        cluster.resume(node)
    return leader


def create_copy(cluster, database_server, dump):
    """Return a stopped node with the cluster's keys on another database, and that database's account."""
    account = create_account(database_server)
    account.run_script(dump)
    folder = cluster.folder / account.name
    folder.mkdir()
    copy = DatabaseCluster(folder, account.url, 1)
    copy.seal, copy.token, copy.shares = cluster.seal, cluster.token, cluster.shares
    return copy, account


@pytest.mark.parametrize("is_clone", [False, True], ids=["under running nodes", "clone"])
def test_snapshot_that_is_newer_than_a_dump_needs_exact(tmp_path, account, database_server, is_clone):
    path = "sys/storage/raft/snapshot"
    with running_database_cluster(tmp_path, account.url, 1) as source:
        cluster, node = source, source.leader()
        older = cluster.root(node, "GET", path).raw
        dump = account.dump()
        cluster.root(node, "PUT", SECRET, {"state": "lost"})
        newer = cluster.root(node, "GET", path).raw
        copy, _ = create_copy(cluster, database_server, dump)
        with closing(copy):
            if is_clone:
                cluster, node = copy, copy["n0"]
            else:
                account.run_script(dump)
                wait_for_problem(cluster, node, "database_diverged")
                cluster.stop(node)
                (node.data / re.search(r"move (/\S+) aside", node.log)[1]).rename(node.data / "kept")
            start_and_unseal(cluster, node)
            for number in range(30):
                cluster.root(cluster.leader(), "PUT", SECRET, {"state": number})
            assert "does not descend" in node.request("PUT", path, newer, cluster.token).errors
            assert "on hold" not in cluster.root(node, "PUT", path, older).headers["X-Strongroom-Warning"]
            assert "on hold" in cluster.root(node, "PUT", f"{path}?exact=true", newer).headers["X-Strongroom-Warning"]
            assert cluster.root(node, "GET", SECRET).data == {"state": "lost"}


@pytest.mark.parametrize("kept", ["database", "copy"])
def test_runbook_keeps_either_state_after_a_restore_under_running_nodes(tmp_path, account, kept):
    with running_database_cluster(tmp_path, account.url) as cluster:
        wait_for(lambda: len(list_members(cluster)) == 3)
        leader = restore_after_a_write(cluster, account)
        assert leader.request("PUT", SECRET, {"state": "later"}, cluster.token).status >= 500
        for node in cluster:
            assert wait_for_problem(cluster, node, "database_diverged") == ["database_diverged", "not_checked"]
            assert cluster.health(node) == 503
        for node in cluster:
            assert cluster.stop(node) == 0
        directory = re.search(r"move (/\S+) aside", leader.log)[1]
        if kept == "copy":
            cluster.storage = format_stanza(account.url, "recovered")
            source = re.search(r"storage_source .*?}", RUNBOOK.read_text(), re.DOTALL)[0]
            source = source.replace("/var/lib/strongroom/postgresql", directory)
            (tmp_path / "migrate.hcl").write_text(f"{source}\nstorage_destination {cluster.storage}")
            files = sorted(leader.data.rglob("*"))
            result = run_cli(cluster, leader, "operator", "migrate", f"-config={tmp_path}/migrate.hcl")
            assert result.returncode == 0, result.stderr
            assert sorted(leader.data.rglob("*")) == files
        for node in cluster:
            (node.data / directory.rpartition("/")[2]).rename(node.data / "kept")
            start_and_unseal(cluster, node)
            assert cluster.root(node, "GET", SECRET).data == {"state": kept}
        cluster.root(leader, "PUT", SECRET, {"state": "later"})


def test_cluster_that_has_continued_without_a_node_names_it(tmp_path, account):
    with running_database_cluster(tmp_path, account.url, 2) as cluster:
        wait_for(lambda: len(list_members(cluster)) == 2)
        forked = cluster.leader()
        (other,) = cluster.standbys()
        cluster.stop(other)
        dump = account.dump()
        cluster.root(forked, "PUT", SECRET, {"k": "v"})
        cluster.pause(forked)
        account.run_script(dump)
        start_and_unseal(cluster, other)
        wait_for(lambda: cluster.health(other) == 200)
        cluster.resume(forked)
        assert wait_for_problem(cluster, other, "database_diverged")[0] == "database_diverged"
        cluster.root(other, "PUT", SECRET, {"k": "w"})
        assert forked.request("GET", SECRET, token=cluster.token).status == 503


def test_database_that_the_previous_release_has_ruined_is_reported_and_repaired(tmp_path, account, database_server):
    (tmp_path / "release").mkdir()
    binary = released.unpack(tmp_path / "release", released.RELEASE_COMMITS["0.7.0"])
    with running_database_cluster(tmp_path, account.url, 1, binary=binary) as cluster:
        node = restore_after_a_write(cluster, account)
        cluster.root(node, "PUT", "cubbyhole/later", {"state": "later"})
        copy, _ = create_copy(cluster, database_server, account.dump())
        with closing(copy), pytest.raises(ServerDidNotStart, match="the database lacks entry"):
            copy.start(copy["n0"])
        cluster.stop(node)
        cluster.binary = BINARY
        start_and_unseal(cluster, node)
        wait_for_problem(cluster, node, "database_log_repaired")
        copy, _ = create_copy(cluster, database_server, account.dump())
        with closing(copy):
            start_and_unseal(copy, copy["n0"])
            assert copy.root(copy["n0"], "GET", SECRET).data == {"state": "copy"}
            assert copy.root(copy["n0"], "GET", "cubbyhole/later").data == {"state": "later"}


def test_health_names_a_full_database_and_a_rejected_login(tmp_path, account):
    with running_database_cluster(tmp_path, account.url, 2) as cluster:
        leader = cluster.leader()
        (standby,) = cluster.standbys()
        with account.full_disk(f"{TABLE}_log"):
            assert leader.request("PUT", SECRET, {"k": "v"}, cluster.token).status >= 500
            assert wait_for_problem(cluster, standby, "database_full")[0] == "database_full"
            cluster.stop(leader)
            assert wait_for_problem(cluster, standby, "no_active_node", "no space") == ["no_active_node", "not_checked"]
            account.set_password("another-password")
        cluster.root(cluster.leader(), "PUT", SECRET, {"k": "v"})
        wait_for_problem(cluster, standby, "database_login_rejected")
        account.cut_sessions()
        wait_for_problem(cluster, standby, "no_active_node", "rejects the login")
        assert account.name.encode() not in standby.request("GET", "sys/problems/public").raw


def test_health_names_a_missing_privilege_and_blames_no_standby(tmp_path):
    with running_postgres() as server:
        account = create_account(server)
        with running_database_cluster(tmp_path, account.url) as cluster:
            leader = cluster.leader()
            account.run_script(b"REVOKE INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public FROM CURRENT_USER")
            assert "the storage rejects writes" in leader.request("PUT", SECRET, {"k": "v"}, cluster.token).errors
            for standby in cluster:
                if standby is not leader:
                    wait_for_problem(cluster, standby, "no_active_node", "rejects a statement")
            codes = wait_for_problem(cluster, leader, "storage_unwritable", "permission denied for table")
            assert (codes[0], "node_unreachable" in codes) == ("storage_unwritable", False)


def test_replaced_and_removed_nodes_leave_the_members_but_a_stopped_one_stays(tmp_path, account):
    with running_database_cluster(tmp_path, account.url, 2) as cluster:
        wait_for(lambda: len(list_members(cluster)) == 2)
        leader = cluster.leader()
        cluster.kill(cluster.standbys()[0])
        wait_for_problem(cluster, leader, "node_unreachable")
        node = cluster.add()
        start_and_unseal(cluster, node)
        wait_for(lambda: sorted(list_members(cluster).values()) == sorted([leader.address, node.address]))
        (node_id,) = (name for name, address in list_members(cluster).items() if address == node.address)
        assert "stop it first" in run_cli(cluster, leader, "operator", "raft", "remove-peer", node_id).stderr
        cluster.stop(node)
        assert run_cli(cluster, leader, "operator", "raft", "remove-peer", node_id).returncode == 0
        (former_id,) = list_members(cluster)
        cluster.kill(leader)
        cluster.wipe(leader)
        start_and_unseal(cluster, leader)
        wait_for(lambda: former_id not in list_members(cluster))


@pytest.mark.parametrize("reuses_id", [False, True])
def test_staging_copy_finds_no_audit_record_of_production(tmp_path, account, database_server, reuses_id):
    def find_secret(cluster):
        result = run_cli(cluster, cluster.leader(), "audit", "find", "-format=json", "cubbyhole/*")
        assert result.stdout, result.stderr
        return SECRET in result.stdout

    def declare_device(node):
        node.extra = f'audit "file" "file" {{\n  options {{ file_path = "{node.folder}/audit.log" }}\n}}\n'

    with closing(DatabaseCluster(tmp_path, account.url, 2)) as cluster:
        for node in cluster:
            declare_device(node)
        cluster.bootstrap()
        leader = cluster.leader()
        wait_for(lambda: len(list_members(cluster)) == 2)
        copy, copy_account = create_copy(cluster, database_server, account.dump())
        if reuses_id:
            (node_id,) = (name for name, address in list_members(cluster).items() if address != leader.address)
            copy.storage = format_stanza(copy_account.url, node_id=node_id)
        cluster.root(leader, "PUT", SECRET, {"k": "v"})
        wait_for(lambda: find_secret(cluster))
        with closing(copy):
            declare_device(copy["n0"])
            start_and_unseal(copy, copy["n0"])
            wait_for(lambda: list(list_members(copy).values()) == [copy["n0"].address])
            cluster.root(cluster.standbys()[0], "PUT", "sys/seal")  # it holds its lock, but can contest no copy
            assert not find_secret(copy)
            assert len(list_members(cluster)) == 2


def test_dump_from_after_a_rekey_cannot_be_cut_back_to_the_retired_keys(tmp_path, account, database_server):
    column = "log_index" if account.url.startswith("mysql") else "index"

    def read_index(function):
        return int(account.run_script(f"SELECT {function}({column}) FROM {TABLE}_log".encode()))

    with running_database_cluster(tmp_path, account.url, 2, seal=SHAMIR) as cluster:
        leader = cluster.leader()
        cluster.root(leader, "PUT", SECRET, {"k": "v"})
        index = read_index("max")
        cluster.root(leader, "DELETE", SECRET)
        nonce = cluster.root(leader, "PUT", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1}).body["nonce"]
        for share in cluster.shares[:2]:
            cluster.root(leader, "PUT", "sys/rekey/update", {"key": share, "nonce": nonce})
        wait_for(lambda: time.sleep(0.5) or read_index("min") > index, seconds=60)
        assert sorted(map(cluster.health, cluster)) == [200, 429]
        copy, copy_account = create_copy(cluster, database_server, account.dump())
        for table in ("log", "states"):
            copy_account.run_script(f"DELETE FROM {TABLE}_{table} WHERE {column} > {index}".encode())
        with closing(copy):
            copy.start(copy["n0"])
            assert not copy["n0"].request("GET", "sys/init").body["initialized"]


def test_rekey_during_an_outage_of_the_log_archive_leaves_no_gap(tmp_path, postgres):
    def query(sql):
        time.sleep(0.2)
        return int(account.run_script(sql.format(TABLE).encode()))

    account = create_account(postgres)
    bucket = tmp_path / "bucket"
    bucket.mkdir()
    extra = f'snapshot_dirs = ["{bucket}"]\n'
    with running_database_cluster(tmp_path, account.url, 1, extra=extra) as cluster:
        node = cluster.leader()
        schedule = {"interval": "24h", "path_prefix": str(bucket), "storage_type": "local", "local_max_space": 1 << 30}
        cluster.root(node, "PUT", "sys/storage/raft/snapshot-auto/config/daily", schedule | {"archive_log": True})
        wait_for(lambda: "log archive timeline started" in node.log)
        bucket.rename(tmp_path / "unreachable")
        bucket.touch()
        cluster.root(node, "PUT", SECRET, {"k": "v"})
        index = query("SELECT max(index) FROM {}_log")
        rekey = cluster.root(node, "PUT", "sys/rekey-recovery-key/init", {"secret_shares": 1, "secret_threshold": 1})
        share = {"key": cluster.recovery_shares[0], "nonce": rekey.body["nonce"]}
        cluster.root(node, "PUT", "sys/rekey-recovery-key/update", share)
        wait_for(lambda: query("SELECT coalesce(max(index), 0) FROM {}_states") > index)
        for _ in range(2):  # a new leader would delete the history at once
            cluster.stop(node)
            start_and_unseal(cluster, node)
        assert query("SELECT min(index) FROM {}_log") <= index
        bucket.unlink()
        (tmp_path / "unreachable").rename(bucket)
        wait_for(lambda: query("SELECT min(index) FROM {}_log") > index, seconds=90)
        assert "has a gap" not in node.log
