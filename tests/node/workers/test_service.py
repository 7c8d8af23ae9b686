"""Workers serve every kind of listener, and follow the node's role and settings."""

import http.client
import itertools
import signal
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import hvac
import pytest
import trustme
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.workers import workers, write_patched_command, write_workers_only_command
from support.harness.polling import wait_for
from support.servers.server import free_port, running_production

from strongroom_node.server.development import generate_certificates

pytestmark = pytest.mark.integration

LISTENERS = """
listener "tcp" {{
  address       = "127.0.0.1:{tls}"
  tls_cert_file = "{folder}/tls/vault-cert.pem"
  tls_key_file  = "{folder}/tls/vault-key.pem"
  custom_response_headers {{ default = {{ "X-Own" = ["yes"] }} }}
}}
listener "unix" {{ address = "{folder}/socket" }}
listener "tcp" {{
  address                 = "127.0.0.1:{proxied}"
  tls_disable             = true
  proxy_protocol_behavior = "use_always"
}}
"""


@pytest.fixture(scope="module")
def ports() -> dict[str, int]:
    return {"tls": free_port(), "proxied": free_port()}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory, ports: dict[str, int]) -> Iterator[KVCluster]:
    """Yield two nodes, of which the first has every kind of listener."""
    directory = tmp_path_factory.mktemp("s")
    generate_certificates(str(directory / "tls"), ())
    cluster = KVCluster(directory, 2, binary=write_workers_only_command(directory))
    cluster["n0"].extra = LISTENERS.format(folder=directory, **ports)
    try:
        cluster.bootstrap()
        cluster.eventually(lambda: all(len(workers(node)) == 2 for node in cluster), "all workers serve")
        yield cluster
    finally:
        cluster.close()


class TLSConnection(http.client.HTTPSConnection):
    """A connection that trusts the CA that is currently in the directory."""

    def __init__(self, directory: Path, port: int) -> None:
        super().__init__("localhost", port, context=ssl.create_default_context(cafile=directory / "tls/vault-ca.pem"))


def send_request(
    connection: http.client.HTTPConnection, method: str, path: str, token: str
) -> http.client.HTTPResponse:
    connection.request(method, f"/v1/{path}", headers={"X-Vault-Token": token})
    return connection.getresponse()


def test_workers_serve_tls_and_reload_certificates(nodes: KVCluster, ports: dict[str, int]) -> None:
    nodes["n0"].put("a", x="1")

    def is_served() -> bool:
        for _ in range(4):  # reach both workers
            connection = TLSConnection(nodes.folder, ports["tls"])
            with send_request(connection, "GET", "kv/data/a", nodes.token) as response:
                assert (response.status, response.headers["X-Own"]) == (200, "yes")
            connection.close()
        return True

    assert is_served()
    connection = TLSConnection(nodes.folder, ports["tls"])
    with send_request(connection, "GET", "sys/storage/raft/snapshot", nodes.token) as response:
        assert response.read(2) == b"\x1f\x8b"
        assert len(response.read()) > 1000
    assert send_request(connection, "GET", "sys/seal-status", "").status == 200
    connection.close()
    generate_certificates(str(nodes.folder / "tls"), ())
    with pytest.raises(ssl.SSLError):
        is_served()
    assert nodes["n0"].process is not None
    nodes["n0"].process.send_signal(signal.SIGHUP)
    nodes.eventually(is_served, "both workers show the new certificate")


@pytest.mark.parametrize("has_certificate", [True, False])
def test_relayed_connection_keeps_its_client_certificates(
    nodes: KVCluster, ports: dict[str, int], has_certificate: bool
) -> None:
    ca = trustme.CA()
    mount = f"auth/cert{has_certificate:d}"
    nodes.root(nodes["n0"], "POST", f"sys/{mount}", {"type": "cert"})
    nodes.root(nodes["n0"], "POST", f"{mount}/certs/app", {"certificate": ca.cert_pem.bytes().decode()})
    context = ssl.create_default_context(cafile=nodes.folder / "tls/vault-ca.pem")
    if has_certificate:  # with an intermediate CA, and larger than a message of the workers' channel
        names = (f"app{number}.example.com" for number in range(300))
        ca.create_child_ca().issue_cert(*names, common_name="app").configure_cert(context)
    statuses = []
    with closing(http.client.HTTPSConnection("localhost", ports["tls"], context=context)) as connection:
        for method, path in (("POST", f"{mount}/login"), ("GET", "sys/monitor"), ("POST", f"{mount}/login")):
            with send_request(connection, method, path, "") as response:
                response.read()
                statuses.append((response.status, response.will_close))
    login_status = 200 if has_certificate else 400
    assert statuses == [(login_status, False), (403, False), (login_status, False)]


def test_workers_serve_a_unix_socket(nodes: KVCluster) -> None:
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(nodes.folder / "socket"))
    assert send_request(connection, "GET", "auth/token/lookup-self", nodes.token).status == 200
    connection.close()


def test_workers_use_the_client_address_of_the_proxy_protocol(nodes: KVCluster, ports: dict[str, int]) -> None:
    leader = nodes.leader()
    assert leader.request("POST", "auth/token/roles/bound", {"token_bound_cidrs": ["9.8.7.6/32"]}).status == 204
    response = leader.request("POST", "auth/token/create/bound", {"policies": ["default"]})
    for source, status in (("9.8.7.6", 200), ("9.8.7.7", 403)):
        connection = http.client.HTTPConnection("127.0.0.1", ports["proxied"])
        connection.connect()
        connection.sock.sendall(f"PROXY TCP4 {source} 127.0.0.1 1234 80\r\n".encode())
        assert (
            send_request(connection, "GET", "auth/token/lookup-self", response.body["auth"]["client_token"]).status
            == status
        )
        connection.close()


def test_workers_of_all_nodes_read_the_latest_write_across_step_downs(nodes: KVCluster) -> None:
    for turn in range(3):
        for number in range(10):
            for writer, reader in itertools.permutations(nodes):
                writer.put("shared", turn=turn, number=number, writer=writer.name)
                assert reader.get("shared") == {"turn": turn, "number": number, "writer": writer.name}
        before = nodes.leader()
        assert before.request("PUT", "sys/step-down").status == 204
        nodes.eventually(lambda old=before: nodes.leader() is not old, "the other node leads")


RELOAD_AT_WORKER_START = """
from strongroom_node.workers.process import WorkerProcess
run = WorkerProcess.run
WorkerProcess.run = lambda self: self.reload_settings() or run(self)
os.environ["VAULT_WORKERS"] = "1"
"""


def test_reload_while_a_worker_starts_causes_no_error(tmp_path):
    with running_production(tmp_path, binary=write_patched_command(tmp_path, RELOAD_AT_WORKER_START)) as server:
        client = hvac.Client(server.address)
        client.sys.submit_unseal_key(client.sys.initialize(1, 1)["keys"][0])
        client.adapter.close()
        wait_for(lambda: "worker started" in server.log, lambda: server.log)
    assert "background task failed" not in server.log
