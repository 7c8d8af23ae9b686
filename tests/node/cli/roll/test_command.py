"""`operator roll` on real nodes with TLS. Its program only requests a restart, which the test then carries out."""

import re
import signal
import subprocess
from contextlib import closing, contextmanager

import pytest
from support.harness.clusters.balanced_clients import Clients
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import SHAMIR, STATIC_SEAL
from support.harness.clusters.database_cluster import format_stanza, running_storage
from support.harness.clusters.kv_cluster import KVCluster, running_kv_cluster
from support.harness.polling import wait_for
from support.servers.databases.administration import create_account
from support.servers.databases.postgres import running_postgres
from support.servers.released import PREVIOUS, ReleaseMissing, unpack
from support.servers.server import BINARY, clean_environment, exits_within, stop

from strongroom_node.cli.roll.cluster import POLICY

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

REQUEST_RESTART = ("touch", "{node}.restart")
REBOOT = ("sh", "-c", "touch {node}.restart; exit 255")


class Operator:
    """Runs the command with the policy that it prints."""

    def __init__(self, cluster, address, policy=POLICY):
        self.cluster = cluster
        leader = cluster.leader()
        cluster.root(leader, "PUT", "sys/policies/acl/roll", {"policy": policy})
        token = cluster.root(leader, "POST", "auth/token/create", {"policies": ["roll"]}).body["auth"]["client_token"]
        self.variables = {"VAULT_ADDR": address, "VAULT_TOKEN": token, "VAULT_CACERT": str(cluster.ca_file)}
        self.log = cluster.folder / "roll.log"

    @contextmanager
    def running(self, *words):
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                ["env", "--default-signal=INT", BINARY, "operator", "roll", *words],
                cwd=self.cluster.folder,
                env=clean_environment(self.cluster.folder, self.variables),
                stdout=log,
                stderr=log,
            )
        try:
            yield
        finally:
            stop(self.process)
            print(self.log.read_text())

    def list_requests(self):
        return list(self.cluster.folder.glob("*.restart"))

    def take_request(self):
        self.cluster.wait(lambda: self.list_requests() or self.process.poll() is not None, "a restart is requested")
        (request,) = self.list_requests()
        request.unlink()
        (node,) = (node for node in self.cluster if read_node_id(node) == request.stem)
        assert node is not self.cluster.leader()
        return node

    def restart(self, node):
        self.cluster.stop(node)
        self.cluster.start(node)
        assert not self.list_requests()

    def wait_for_output(self, text):
        wait_for(lambda: text in self.log.read_text(), self.log.read_text)

    def assert_exit(self, code, text):
        assert self.process.wait(120) == code
        assert text in self.log.read_text()
        assert not self.list_requests()

    def roll(self, binary):
        restarted = set()
        with self.running("-yes", *REQUEST_RESTART):
            for _ in self.cluster:
                node = self.take_request()
                if not restarted:
                    self.wait_for_output(" to restart (")
                node.binary = binary
                self.restart(node)
                restarted.add(node.name)
            self.assert_exit(0, "Success!")
        assert restarted == self.cluster.nodes.keys()


def read_node_id(node):
    return next((file.read_text() for file in node.data.rglob("node-id")), node.name)


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    try:
        return unpack(tmp_path_factory.mktemp("previous"), PREVIOUS)
    except ReleaseMissing as error:
        pytest.skip(f"NOT TESTED: {error}")


@pytest.mark.parametrize(("storage_name", "tls"), [("raft", "optional"), ("postgresql", "required")])
def test_restart_upgrade_and_rollback_through_haproxy_fail_no_request(tmp_path, previous, storage_name, tls):
    """With optional TLS, each `api_addr` is plain HTTP, so the command may use only the load balancer."""
    with (
        running_storage(storage_name) as storage,
        running_kv_cluster(tmp_path, seal=STATIC_SEAL, storage=storage, tls=tls, binary=previous) as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as balancer,
        Clients(balancer.port, cluster, count=1) as clients,
    ):
        operator = Operator(cluster, balancer.address)
        for binary in (previous, BINARY, previous):
            operator.roll(binary)
    assert clients.failures == []
    assert clients.count > 100


def test_roll_stops_at_a_restarted_node_that_haproxy_cannot_use(tmp_path, monkeypatch):
    with (
        running_kv_cluster(tmp_path, seal=STATIC_SEAL, tls="optional") as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as balancer,
    ):
        operator = Operator(cluster, balancer.address)
        with operator.running("-yes", "-timeout=60s", *REQUEST_RESTART):
            node = operator.take_request()
            text = re.sub(r".*proxy_protocol.*\n", "", cluster.configuration(node, joins=True))
            monkeypatch.setattr(cluster, "configuration", lambda *_, **__: text)
            operator.restart(node)
            operator.assert_exit(1, f"Timed out waiting for {node.name} to respond at {balancer.address}")


def test_reboots_with_shamir_continue_after_an_interruption_and_a_change_of_leader(tmp_path):
    with running_kv_cluster(tmp_path, seal=SHAMIR, tls="required") as cluster:
        operator = Operator(cluster, cluster.standbys()[0].address)  # the first node to restart
        with operator.running("-yes", *REBOOT):
            first = operator.take_request()
            operator.restart(first)
            operator.wait_for_output(f"operator unseal -address={first.address}")
            cluster.activate(next(node for node in cluster.standbys() if node is not first))
            cluster.unseal(first)
            second = operator.take_request()
            cluster.stop(second)
            operator.process.send_signal(signal.SIGINT)
            operator.assert_exit(130, f"again for {second.name}")
        (skip,) = re.findall(r"-skip=\S+", operator.log.read_text())
        with operator.running("-yes", skip, *REQUEST_RESTART):
            assert operator.take_request() is second
            cluster.start(second)
            cluster.unseal(second)
            third = operator.take_request()
            operator.restart(third)
            cluster.unseal(third)
            operator.assert_exit(0, f"Restarted {second.name}, {third.name}.")
        assert third is not first


def test_wait_for_key_holders_outlasts_the_timeout_with_only_a_load_balancer(tmp_path):
    with (
        running_kv_cluster(tmp_path, seal=SHAMIR, tls="optional") as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as balancer,
    ):
        operator = Operator(cluster, balancer.address)
        with operator.running("-yes", "-timeout=40s", "-skip=n0, n1", *REQUEST_RESTART):
            operator.restart(operator.take_request())
            operator.wait_for_output("n2 is sealed")
            assert not exits_within(operator.process, 42)
            cluster.unseal(cluster["n2"])
            operator.assert_exit(0, "Restarted n2.")


def test_database_nodes_may_lose_their_directories_and_ids(tmp_path):
    with (
        running_storage("postgresql") as storage,
        running_kv_cluster(tmp_path, 2, STATIC_SEAL, storage=storage, tls="required") as cluster,
    ):
        operator = Operator(cluster, cluster.leader().address)
        with operator.running("-yes", *REQUEST_RESTART):
            for _ in cluster:
                node = operator.take_request()
                cluster.stop(node)
                cluster.wipe(node)
                cluster.start(node)
            operator.assert_exit(0, "Success!")


@pytest.mark.parametrize("count", [2, 3])
def test_new_database_password_is_applied_only_if_its_blocker_is_ignored(tmp_path, count):
    flag = "-ignore-blocker=database_login_rejected"
    with running_postgres() as server:
        account = create_account(server)
        storage = format_stanza(account.url)
        with running_kv_cluster(tmp_path, count, STATIC_SEAL, storage=storage, tls="required") as cluster:

            def list_blockers():
                entries = cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]
                return [code for entry in entries for code in entry["restart_blockers"]]

            operator = Operator(cluster, cluster.leader().address)
            account.set_password("second-password")
            cluster.activate(cluster.standbys()[0])  # a new leader opens another session
            cluster.eventually(list_blockers, "a login is rejected")
            with operator.running(*REQUEST_RESTART):
                operator.assert_exit(2, f"add {flag}.")
            with operator.running("-yes", "-timeout=15s", *REQUEST_RESTART):
                operator.assert_exit(1, f"add {flag}.")
            cluster.storage = format_stanza(account.url)
            with operator.running("-yes", flag, *REQUEST_RESTART):
                for number in range(count):
                    node = operator.take_request()
                    cluster.stop(node)
                    cluster.leader().put("roll", number=number)
                    cluster.start(node)
                operator.assert_exit(0, "Success!")
            assert list_blockers() == []
            account.cut_sessions()
            for node in cluster:
                cluster.eventually(
                    lambda node=node: node.get("roll") == {"number": count - 1}, "a node has reconnected"
                )


def test_plan_and_failures_restart_no_further_node(tmp_path):
    with closing(KVCluster(tmp_path, seal=STATIC_SEAL, tls="required")) as cluster:
        cluster.bootstrap()
        operator = Operator(cluster, cluster.leader().address)
        for words, code, text in (
            (["-output-policy"], 0, POLICY),
            (REQUEST_RESTART, 2, "touch n2.restart"),
            (["-yes", "no-such-program", "{node}"], 1, "command not found"),
            (["-yes", "false", "{node}"], 1, "exit code 1.\nRemaining: n0, n1, n2."),
            (["-yes", "-timeout=15s", "true", "{node}"], 1, "(its old process still runs).\n"),
            (["-yes", "-timeout=15s", "sh", "-c", "exec sleep 600", "{node}"], 1, "sh did not exit within 15s"),
        ):
            with operator.running(*words):
                operator.assert_exit(code, text)
        with operator.running("-yes", *REQUEST_RESTART):
            operator.take_request()
            cluster.root(cluster.leader(), "POST", "auth/token/revoke", {"token": operator.variables["VAULT_TOKEN"]})
            operator.assert_exit(1, "The token has expired")
        operator = Operator(cluster, cluster.leader().address, POLICY.replace(', "sudo"', ""))
        with operator.running("-yes", *REQUEST_RESTART):
            operator.assert_exit(1, "cannot use sys/step-down")


@pytest.mark.parametrize("storage_name", ["raft", "postgresql"])
def test_roll_excludes_another_operator_also_after_its_step_down(tmp_path, storage_name):
    with (
        running_storage(storage_name) as storage,
        running_kv_cluster(tmp_path, seal=STATIC_SEAL, storage=storage, tls="required") as cluster,
        running_haproxy(tmp_path, cluster.tls_endpoints) as balancer,
    ):
        operator = Operator(cluster, balancer.address)
        (tmp_path / "other").mkdir()
        environment = clean_environment(tmp_path / "other", operator.variables)

        def run_other_roll():
            command = [BINARY, "operator", "roll", "-yes", "false", "{node}"]
            return subprocess.run(command, env=environment, capture_output=True, text=True, check=False).stderr

        with operator.running("-yes", *REQUEST_RESTART):
            for _ in cluster:
                node = operator.take_request()
                assert "Cannot lock the cluster: another" in run_other_roll()
                assert cluster.root(node, "GET", "sys/roll-lock").status == 200  # the other roll did not release it
                operator.restart(node)
            operator.assert_exit(0, "Success!")
        assert "The program failed" in run_other_roll()
