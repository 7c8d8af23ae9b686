"""Behind the supplied load balancers, real clients with open connections leave a failed node within ten seconds."""

import asyncio
import subprocess
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from types import SimpleNamespace

import hvac
import pytest
import requests
from drills.network import Network
from support.harness.clusters.balancers import render_nginx_listener, running_haproxy, running_nginx
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.servers.go_plugins import build_openbao_client
from support.servers.server import BINARY, clean_environment

from strongroom_client.auth.methods import token
from strongroom_client.client import Client
from strongroom_client.errors import ClientError

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]  # the first build of the Go client takes minutes

LEAVE_SECONDS_MAX = 10.0
IDLE_SECONDS = 6.0
"""A client that has been idle since before the failure sends its next request after this time."""
PAUSE_SECONDS = 0.25
NODE_HEADER = "X-Vault-Raft-Node-ID"
SECRET = "kv/data/app"

# --- clients. Each yields a function that sends a GET or a PUT, and returns the ID of the node or "error ...".


@contextmanager
def open_hvac(site, address):
    client = hvac.Client(address, token=site.cluster.token, verify=site.ca_file, adapter=hvac.adapters.RawAdapter)

    def send(method):
        body = {"data": {"from": "hvac"}} if method == "PUT" else None
        try:
            return client.adapter.request(method, f"v1/{SECRET}", json=body).headers[NODE_HEADER]
        except (hvac.exceptions.VaultError, requests.RequestException) as error:
            return f"error {error!r}"

    with closing(client.adapter):
        yield send


@contextmanager
def open_go(site, address):
    variables = {"BAO_ADDR": address, "BAO_CACERT": site.ca_file, "BAO_TOKEN": site.cluster.token}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([site.go_client], env=clean_environment(site.directory, variables), **pipes) as process:

        def send(method):
            print(method, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        yield send


@contextmanager
def open_own_client(site, address):
    """Open the client whose connection pool the agent and the proxy use too."""
    client = Client(address, login=token(site.cluster.token), ca_cert=site.ca_file)

    def send(method):
        try:
            response = loop.run_until_complete(
                client.request(method, SECRET, body={"data": {}} if method == "PUT" else None)
            )
        except ClientError as error:
            return f"error {error!r}"
        return response.get_header(NODE_HEADER)

    with closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(client.__aenter__())
        yield send
        loop.run_until_complete(client.close())
        loop.run_until_complete(asyncio.sleep(0.1))  # for the TLS shutdown


class Poller(threading.Thread):
    """Repeats one request, and records when each finished."""

    def __init__(self, name, send, method, resume_at):
        super().__init__(name=name)
        self._send, self._method, self._resume_at = send, method, resume_at
        self.results = []
        self.should_stop = threading.Event()

    def run(self):
        while not self.should_stop.wait(PAUSE_SECONDS):
            if time.monotonic() >= self._resume_at():
                result = self._send(self._method)
                self.results.append((time.monotonic(), result))


# --- the cluster and its balancers


@contextmanager
def running_balancers(directory, cluster):
    hosts = [node.host for node in cluster]
    command = [BINARY, "operator", "new-cluster", "-out=generated", f"-balancer={cluster.balancer_host}", *hosts]
    subprocess.run(command, cwd=directory, env=clean_environment(directory, {}), check=True, capture_output=True)
    (directory / "second").mkdir()
    with (
        running_haproxy(directory, cluster.tls_endpoints) as haproxy,
        running_haproxy(directory / "second", configuration=directory / "generated/haproxy.cfg") as generated,
        running_nginx(directory, cluster.tls_endpoints, [f"{host}:8202" for host in hosts]) as nginx,
    ):
        yield {"haproxy": haproxy, "generated haproxy": generated, "nginx": nginx}


@pytest.fixture(scope="module", params=["no workers", "workers"])
def site(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    has_workers = request.param == "workers"
    go_client = build_openbao_client("poller")
    binary = write_workers_only_command(directory) if has_workers else BINARY
    options = {"extra": "enable_response_header_raft_node_id = true\n", "environment": {"VAULT_WORKERS": "0"}}
    cluster = Cluster(directory / "nodes", seal=SHAMIR, binary=binary, tls="required", **options)
    if (network := Network.create(cluster)) is None:
        pytest.skip("needs root and the program ip: every node gets a network namespace of its own")
    with closing(network), closing(cluster):
        cluster.balancer_host = network.client_host
        cluster.issue_certificate()  # for the hosts in the network namespaces
        for node in cluster:
            node.extra = render_nginx_listener(f"{node.host}:8202", cluster.folder, cluster.balancer_host)
        cluster.bootstrap()
        cluster.root(cluster.leader(), "POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        cluster.root(cluster.leader(), "POST", SECRET, {"data": {"from": "test"}})
        with running_balancers(directory, cluster) as balancers:
            yield SimpleNamespace(
                directory=directory, cluster=cluster, network=network, balancers=balancers, go_client=go_client,
                ca_file=str(cluster.ca_file), has_workers=has_workers,
            )  # fmt: skip


@contextmanager
def seal(site, node):
    site.cluster.root(node, "PUT", "sys/seal")
    yield
    site.cluster.unseal(node)


@contextmanager
def cut_off(site, node):
    """Drop all packets between a node and the other nodes. The balancers still reach it."""
    for other in site.cluster:
        if other is not node:
            site.network.cut(other, node)
            site.network.cut(node, other)
    yield
    site.network.heal()


@contextmanager
def unplug(site, node):
    """Drop all packets to and from a node, as after a power failure."""
    site.network.set_plugged_in(node, is_plugged_in=False)
    yield
    site.network.set_plugged_in(node, is_plugged_in=True)


def connect_to_node(site, stack, open_client, address, node):
    """Return a client with an open connection to a node."""
    deadline = time.monotonic() + site.cluster.patience
    while (send := stack.enter_context(open_client(site, address)))("GET") != node.name:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return send


def check_clients_leave(site, fault, role, balancer_names):
    cluster = site.cluster
    cluster.wait(lambda: all(cluster.health(node) in {200, 429} for node in cluster), "all nodes are healthy")
    cluster.wait(lambda: not site.has_workers or all(len(workers(node)) == 2 for node in cluster), "workers run")
    victim = cluster.leader() if role == "active" else cluster.standbys()[0]
    failed_at = float("inf")
    kinds = {
        "reader": ("GET", lambda: 0),
        "writer": ("PUT", lambda: 0),
        "idle": ("GET", lambda: failed_at + IDLE_SECONDS),
    }
    if fault is unplug:
        del kinds["idle"]
    with ExitStack() as stack:
        pollers = [
            Poller(
                f"{name}, {open_client.__name__}, {kind}",
                connect_to_node(site, stack, open_client, site.balancers[name].address, victim),
                *kinds[kind],
            )
            for name in balancer_names
            for open_client in (open_hvac, open_go, open_own_client)
            for kind in kinds
        ]
        for poller in pollers:
            poller.start()
            stack.callback(poller.join)
        stack.callback(lambda: [poller.should_stop.set() for poller in pollers])
        time.sleep(2 * PAUSE_SECONDS)
        failed_at = time.monotonic()
        with fault(site, victim):
            cluster.wait(
                lambda: all(
                    poller.results and poller.results[-1][0] > failed_at + LEAVE_SECONDS_MAX + 1 for poller in pollers
                ),
                "each client has a result after the time limit",
            )
            new_clients = [
                stack.enter_context(open_hvac(site, site.balancers[name].address)) for name in balancer_names * 4
            ]
            new_results = {send("GET") for send in new_clients}
            results = {poller.name: list(poller.results) for poller in pollers}

    others = {node.name for node in cluster if node is not victim}
    assert new_results <= others
    seconds_by_client = {}
    for name, history in results.items():
        last_failure_at = max((at for at, result in history if result not in others), default=0)
        left_at = min((at for at, _ in history if at > last_failure_at), default=float("inf"))
        seconds_by_client[name] = round(left_at - failed_at, 1)
        if name.endswith("idle"):
            assert not last_failure_at, (name, history)
    print(f"\n{fault.__name__}, {role}: {seconds_by_client}")
    for name, seconds in seconds_by_client.items():
        if seconds > LEAVE_SECONDS_MAX:
            print(
                name, [(round(at - failed_at, 1), result[:90]) for at, result in results[name] if result not in others]
            )
    assert max(seconds_by_client.values()) <= LEAVE_SECONDS_MAX


@pytest.mark.parametrize("role", ["standby", "active"])
@pytest.mark.parametrize("fault", [seal, cut_off])
def test_clients_leave_a_failed_node_within_ten_seconds(site, fault, role):
    check_clients_leave(site, fault, role, list(site.balancers))


@pytest.mark.parametrize("site", ["no workers"], indirect=True)
def test_haproxy_closes_the_connections_to_an_unreachable_host(site):
    check_clients_leave(site, unplug, "standby", ["haproxy", "generated haproxy"])
