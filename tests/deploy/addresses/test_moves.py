"""Three nodes get new IP addresses in turn, under load, behind the HAProxy file of `operator new-cluster`."""

import itertools
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from support.harness.clusters.balancers import SERVER_NAMES, running_haproxy
from support.harness.clusters.cluster import PATIENT, Cluster, Node, NoResponse
from support.harness.clusters.database_cluster import running_storage
from support.servers.hosts.name_server import allocate_loopback_address, running_name_server
from support.servers.server import BINARY, clean_environment

NAMES = [f"{name}.example.com" for name in SERVER_NAMES]
WRITES_PER_SECOND = 10  # each costs a TLS handshake, and the nodes must keep up on a busy machine
TIMEOUT_SECONDS = 10
OUTAGE_SECONDS_MAX = 25  # as in the robustness test


class NamedCluster(Cluster):
    """Generated nodes, which know each other only by name. Each listens on `node.host`, the address of its name."""

    def __init__(self, folder, storage, name_server):
        super().__init__(folder, 0, storage=storage)
        self.output = folder / "cluster"
        self.ca_file = self.output / "ca.pem"
        self._name_server = name_server
        (folder / "seal.hcl").write_text(self.seal)
        flags = ["-out=cluster", "-seal-config=seal.hcl", "-balancer=127.0.0.1", "-balancer-source=127.0.0.1"]
        command = [BINARY, "operator", "new-cluster", *flags, *NAMES]
        subprocess.run(command, cwd=folder, env=clean_environment(folder), check=True, capture_output=True)
        context = self.create_tls_context()
        context.check_hostname = False  # this process cannot resolve the names in the certificates
        for name in NAMES:
            node = Node(name, folder / name, 8200, 8201, prefix=name_server.prefix, context=context)
            node.environment = {**PATIENT, "STATE_DIRECTORY": str(node.data)}
            node.data.mkdir(mode=0o700, parents=True)
            self.nodes[name] = node
            self.assign_address(node)

    def assign_address(self, node):
        node.host = allocate_loopback_address()
        self._name_server.records[node.name] = [node.host]

    def configuration(self, node, *, joins=True):
        text = (self.output / node.name / "server.hcl").read_text()
        if self.storage != "raft":
            text, count = re.subn(r'(?ms)^storage "raft" \{.*?^\}', lambda _: f"storage {self.storage}", text)
            assert count == 1
        replacements = {
            "/etc/strongroom/ca.pem": str(self.ca_file),
            "/etc/strongroom": str(self.output / node.name),
            "/var/lib/strongroom": str(node.data),
            "/var/log/strongroom": str(node.folder),
            '":820': f'"{node.host}:820',
        }
        for old, new in replacements.items():
            text = text.replace(old, new)
        return text + "disable_mlock = true\n"

    def is_each_node_safe_to_stop(self):
        response = self.leader().request("GET", "sys/ha-status", token=self.token)
        return response.status == 200 and [each["safe_to_stop"] for each in response.data["nodes"]] == [True] * 3


class FixedRateWriter:
    """A context manager that writes new secrets at a fixed rate, however slow the responses are. It does not retry."""

    def __init__(self, balancer, token):
        self.sent_count = 0
        self.acknowledged_at = {}
        self._balancer = balancer
        self._token = token
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(WRITES_PER_SECOND * TIMEOUT_SECONDS + 1)

    def __enter__(self):
        self._schedule = self._threads.submit(self._schedule_writes)
        return self

    def __exit__(self, *_):
        self._stopping.set()
        writes = self._schedule.result()
        self._threads.shutdown()
        for write in writes:
            write.result()

    def _schedule_writes(self):
        started_at = time.monotonic()
        writes = []
        while not self._stopping.wait(started_at + self.sent_count / WRITES_PER_SECOND - time.monotonic()):
            writes.append(self._threads.submit(self._write, self.sent_count))
            self.sent_count += 1
        return writes

    def _write(self, number):
        with suppress(NoResponse):
            response = self._balancer.request(
                "POST", f"kv/{number}", {"number": number}, self._token, seconds=TIMEOUT_SECONDS
            )
            if response.status == 204:
                self.acknowledged_at[number] = time.monotonic()


def wait_for_writes(cluster, writer):
    count = len(writer.acknowledged_at) + 2 * WRITES_PER_SECOND
    cluster.wait(lambda: len(writer.acknowledged_at) >= count, "further writes succeed through HAProxy")


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("storage_name", ["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def test_no_write_is_lost_and_all_nodes_serve_after_each_got_a_new_address(tmp_path, storage_name):
    with (
        running_name_server(tmp_path) as name_server,
        running_storage(storage_name) as storage,
        closing(NamedCluster(tmp_path, storage, name_server)) as cluster,
        running_haproxy(tmp_path, configuration=cluster.output / "haproxy.cfg", prefix=name_server.prefix) as haproxy,
    ):
        cluster.bootstrap()
        cluster.root(cluster.leader(), "POST", "sys/mounts/kv", {"type": "kv"})
        haproxy.wait_for_addresses([node.host for node in cluster])
        balancer = Node("haproxy", tmp_path, haproxy.port, 0, context=cluster.create_tls_context())

        with FixedRateWriter(balancer, cluster.token) as writer:
            wait_for_writes(cluster, writer)
            for node in [cluster.leader(), *cluster.standbys()]:
                cluster.wait(cluster.is_each_node_safe_to_stop, "the cluster is complete")
                cluster.stop(node)
                cluster.assign_address(node)
                cluster.start(node)
                cluster.unseal(node)
                wait_for_writes(cluster, writer)
            cluster.wait(cluster.is_each_node_safe_to_stop, "the cluster is complete")
            haproxy.wait_for_addresses([node.host for node in cluster])

        times = sorted(writer.acknowledged_at.values())
        outage_seconds = max(later - earlier for earlier, later in itertools.pairwise(times))
        print(f"{storage_name}: {len(times)} of {writer.sent_count} writes succeeded, gap {outage_seconds:.1f} s")
        assert outage_seconds < OUTAGE_SECONDS_MAX
        for number in writer.acknowledged_at:
            assert cluster.root(balancer, "GET", f"kv/{number}").data == {"number": number}
        audit_files = [node.folder / "audit.log" for node in cluster]
        read_record = re.compile(r'(?m)^(?=.*"operation": ?"read").*"path": ?"kv/')
        cluster.wait(lambda: all(read_record.search(file.read_text()) for file in audit_files), "each served a read")
