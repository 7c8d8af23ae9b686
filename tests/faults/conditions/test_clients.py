"""With real faults and the supplied HAProxy file, clients are served again within 15 seconds of the detection."""

import http.client
import resource
import signal
import ssl
import struct
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from drills.clocks import CLOCK_FILE, HOUR
from drills.preload import compile_library
from drills.slow_disks import AUDIT_FILE_FULL, DELAY_FILE, HUNG_SECONDS, SPOOL_FULL, delay_syncs
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import PATIENT, Cluster, NoResponse
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.workers import write_patched_command
from support.harness.faults.corruption import overwrite

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.health import fetch_problems

pytestmark = pytest.mark.slow

SERVED_SECONDS_MAX = 15.0
SMALL_SPOOL = """
from strongroom_node.audit.spool import Spool
Spool.__init__.__kwdefaults__.update(segment_bytes=32 << 10, bytes_max=256 << 10)
"""


@pytest.fixture(scope="module", params=["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def site(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp(request.param)
    libraries = " ".join(str(compile_library(name, directory)) for name in ("clock", "disk"))
    options = {
        "binary": write_patched_command(directory, SMALL_SPOOL),
        "environment": PATIENT | {"VAULT_WORKERS": "0", "LD_PRELOAD": libraries},
        "extra": f'audit_file_dirs = ["{directory}"]\n',
    }
    with (
        running_storage(request.param) as storage,
        closing(Cluster(directory, storage=storage, tls="required", **options)) as cluster,
    ):
        for node in cluster:
            node.context.check_hostname = False
            node.context.verify_mode = ssl.CERT_NONE  # to observe a node whose certificate has expired
            for variable, name in (("DRILL_CLOCK", CLOCK_FILE), ("DRILL_DISK", DELAY_FILE)):
                (node.folder / name).write_bytes(bytes(8))
                node.environment[variable] = str(node.folder / name)
        cluster.bootstrap()
        enable_audit_file(cluster)
        with running_haproxy(directory, cluster.tls_endpoints) as cluster.balancer:
            yield cluster


@pytest.fixture
def cluster(site):
    site.wait(lambda: {site.health(node) for node in site} == {200, 429}, "all nodes are healthy")
    return site


def enable_audit_file(cluster):
    options = {"file_path": str(cluster.folder / "audit.log")}
    cluster.root(cluster.leader(), "PUT", "sys/audit/file", {"type": "file", "options": options})


def has_condition(node, condition):
    with suppress(NoResponse):
        return condition in node.request("GET", "sys/health", seconds=2).body
    return False


@contextmanager
def affect_disk(node, delay):
    delay_syncs(delay, node)
    try:
        yield
    finally:
        delay_syncs(0, node)


def fail_spool(_cluster, node):
    return affect_disk(node, SPOOL_FULL)


def hang_disk(_cluster, node):
    return affect_disk(node, HUNG_SECONDS)


@contextmanager
def fill_audit_volume(cluster, node):
    with affect_disk(node, AUDIT_FILE_FULL):
        cluster.wait(lambda: node.request("GET", "sys/mounts", token=cluster.token).status == 500, "the spool is full")
        yield


@contextmanager
def shift_clock(_cluster, node):
    overwrite(node.folder / CLOCK_FILE, 0, struct.pack("=q", HOUR))
    try:
        yield
    finally:
        overwrite(node.folder / CLOCK_FILE, 0, bytes(8))


@contextmanager
def expire_certificate(cluster, node):
    cluster.issue_certificate(days=-1)
    node.process.send_signal(signal.SIGHUP)
    try:
        yield
    finally:
        cluster.issue_certificate()
        node.process.send_signal(signal.SIGHUP)


@contextmanager
def exhaust_descriptors(_cluster, node):
    limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    open_count = len(list(Path(f"/proc/{node.pid}/fd").iterdir()))
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (open_count + 4, limits[1]))
    try:
        yield
    finally:
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)


FAULTS = {
    fill_audit_volume: "audit_failing",
    fail_spool: "audit_failing",
    hang_disk: "disk_hung",
    shift_clock: "clock_wrong",
    expire_certificate: "certificate_invalid",
    exhaust_descriptors: "descriptors_exhausted",
}


class Client:
    """Writes through the balancer, verifies certificates, and keeps its connection open as long as it can."""

    def __init__(self, cluster):
        context = cluster.create_tls_context()
        self._token = cluster.token
        self.connection = http.client.HTTPSConnection("127.0.0.1", cluster.balancer.port, timeout=3, context=context)

    def write(self):
        try:
            self.connection.request("PUT", "/v1/cubbyhole/a", b'{"a": 1}', {"X-Vault-Token": self._token})
            with self.connection.getresponse() as response:
                response.read()
                return response.status == 204
        except OSError, http.client.HTTPException:
            self.connection.close()
            return False


@pytest.mark.parametrize("role", ["active", "standby"])
@pytest.mark.parametrize("fault", FAULTS)
def test_clients_are_served_again_soon_after_a_node_detects_its_condition(cluster, fault, role):
    sick = cluster.leader() if role == "active" else cluster.standbys()[0]
    clients = [Client(cluster) for _ in range(3)]
    try:
        cluster.wait(lambda: all([client.write() for client in clients]), "all clients have a connection")  # noqa: C419
        with fault(cluster, sick):

            def is_detected():
                sick.request("GET", "sys/mounts", token=cluster.token) if fault is fail_spool else time.sleep(0.1)
                return has_condition(sick, FAULTS[fault])

            cluster.wait(is_detected, "the node detects its condition")
            detected_at = failed_at = time.monotonic()
            while time.monotonic() < failed_at + 5:  # longer than a spool seems to work after its last failure
                time.sleep(0.2)
                if not all([client.write() for client in clients]) or 200 not in map(cluster.health, cluster):  # noqa: C419
                    failed_at = time.monotonic()
                    assert failed_at - detected_at < SERVED_SECONDS_MAX
            print(f"{fault.__name__}, {role}: {failed_at - detected_at:.1f} s")
            assert cluster.leader() is not sick
            assert sick.is_running
            assert cluster.health(sick) in {503, None}
    finally:
        for client in clients:
            client.connection.close()


def test_operator_can_disable_an_audit_device_that_fails_on_all_nodes(cluster):
    first, second = cluster.standbys()
    leader = cluster.leader()
    with fill_audit_volume(cluster, first), fill_audit_volume(cluster, second), fill_audit_volume(cluster, leader):
        time.sleep(5)  # longer than a handover takes
        assert not leader.request("GET", "sys/health").body["standby"]
        cluster.root(first, "DELETE", "sys/audit/file")
        cluster.wait(lambda: {cluster.health(node) for node in cluster} == {200, 429}, "all nodes recover")
    enable_audit_file(cluster)


@pytest.mark.parametrize("site", ["raft"], indirect=True)
def test_operator_learns_through_the_balancer_why_a_leader_without_a_successor_fails(cluster):
    leader, stopped = cluster.leader(), cluster.standbys()[0]
    ca_pem = "".join(map(ssl.DER_cert_to_PEM_cert, cluster.create_tls_context().get_ca_certs(binary_form=True)))
    client = SyncClient(Settings(f"https://127.0.0.1:{cluster.balancer.port}", ca_cert_pem=ca_pem), cluster.token)

    def list_problems():
        with client.keep_alive():
            return [(entry["code"], entry["node"]) for entry in fetch_problems(client)]

    cluster.kill(stopped)
    try:
        cluster.wait(lambda: ("node_unreachable", stopped.name) in list_problems(), "the leader has no successor")
        with hang_disk(cluster, leader):
            expected = [("disk_hung", "(active)"), ("not_checked", "")]
            cluster.wait(lambda: list_problems() == expected, "the standby names the cause")
        cluster.wait(lambda: not client.call("GET", "sys/problems/public").data()["problems"], "the entry has ended")
    finally:
        cluster.start(stopped)
