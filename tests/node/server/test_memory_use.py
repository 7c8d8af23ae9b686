"""The memory of real nodes with TLS, locked memory and an audit device, after large requests."""

import base64
import json
import os
import resource
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from support.harness.clusters import cluster as cluster_harness
from support.harness.clusters.cluster import PATIENT, running_cluster

from benchmarks.processes import anonymous_bytes, resident_bytes

pytestmark = [pytest.mark.slow, pytest.mark.integration, pytest.mark.timeout(1800)]

KIB = 1 << 10
MIB = 1 << 20
AUDIT_DEVICE = 'audit "file" "main" {\n  options { file_path = "discard" }\n}\n'


@contextmanager
def running_nodes(directory, count, *, workers, settings=""):
    # A variable of the allocator also makes each node a new interpreter, instead of a fork that shares memory.
    environment = {**PATIENT, "VAULT_WORKERS": str(workers), "VAULT_DISABLE_MLOCK": "false", "MALLOC_PERTURB_": "0"}
    options = {"extra": AUDIT_DEVICE + settings, "environment": environment, "autopilot": "2s", "tls": "required"}
    with running_cluster(directory, count, **options) as cluster:
        leader = cluster.leader()
        assert "supported: true, enabled: true" in leader.log or os.geteuid() != 0
        cluster.root(leader, "POST", "sys/mounts/kv", {"type": "kv-v2"})
        cluster.root(leader, "POST", "sys/mounts/transit", {"type": "transit"})
        cluster.root(leader, "POST", "transit/keys/key", {})
        yield cluster


def build_plaintext(size_bytes):
    return {"plaintext": base64.b64encode(os.urandom(size_bytes)).decode()}


@pytest.fixture
def _many_descriptors():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.usefixtures("_many_descriptors")
def test_5000_pooled_connections_that_each_sent_a_large_request_fit_into_512_mib(tmp_path, monkeypatch):
    """Two workers are the most that a node plans for this limit."""
    settings = cluster_harness.TLS_SETTINGS + '  http_idle_timeout = "1h"\n'
    monkeypatch.setattr(cluster_harness, "TLS_SETTINGS", settings)
    body = json.dumps(build_plaintext(128 * KIB)).encode()
    with (
        running_nodes(tmp_path, 1, workers=2, settings='memory_limit = "512MiB"') as cluster,
        ExitStack() as stack,
    ):
        node = cluster.leader()
        connections = [stack.enter_context(closing(node.create_connection(120))) for _ in range(5000)]

        def encrypt(connection, body=body):
            connection.request("POST", "/v1/transit/encrypt/key", body, {"X-Vault-Token": cluster.token})
            assert b"vault:v1:" in connection.getresponse().read()
            connection.auto_open = False

        with ThreadPoolExecutor(4) as threads:
            list(threads.map(encrypt, connections))
        used_bytes = anonymous_bytes(node.pid)
        print(f"private: {used_bytes // MIB} MiB, resident: {resident_bytes(node.pid) // MIB} MiB")
        assert used_bytes < 512 * MIB
        for connection in connections:  # none was closed to save memory
            encrypt(connection, b'{"plaintext": ""}')


def test_leader_and_standbys_return_to_their_idle_size_under_light_traffic(tmp_path):
    def send_requests(node, name, size_bytes):
        cluster.root(node, "POST", f"kv/data/{name}", {"data": {"value": "a" * size_bytes}})
        cluster.root(node, "GET", f"kv/data/{name}")
        cluster.root(node, "POST", "transit/encrypt/key", build_plaintext(size_bytes))
        cluster.root(node, "POST", "transit/encrypt/key", {"batch_input": [build_plaintext(100)] * (size_bytes // KIB)})

    def measure_growth():
        return [(anonymous_bytes(node.pid) - idle_bytes[node.name]) // MIB for node in cluster]

    with running_nodes(tmp_path, 3, workers=0) as cluster:
        for node in cluster:
            send_requests(node, "small", KIB)
        idle_bytes = {node.name: anonymous_bytes(node.pid) for node in cluster}
        for number, node in enumerate([*cluster] * 50):
            send_requests(node, number, 512 * KIB)
        print(f"growth in MiB after the requests: {measure_growth()}")
        assert min(measure_growth()) > 40
        for _ in range(65):  # a little over two minutes, and longer on a busy machine
            for node in cluster:
                send_requests(node, "small", KIB)
            if max(measure_growth()) < 20:
                break
            time.sleep(2)
        print(f"growth in MiB at the end: {measure_growth()}")
        assert max(measure_growth()) < 20
