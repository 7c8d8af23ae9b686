"""What a worker takes over from the listeners of its node, and how it follows the node's role and settings."""

import http.client
import itertools
import signal
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.workers import only_workers, workers
from support.servers.server import free_port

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
    """Two nodes; the first has all kinds of listeners."""
    folder = tmp_path_factory.mktemp("s")
    generate_certificates(str(folder / "tls"), ())
    made = KVCluster(folder, 2, binary=only_workers(folder))
    made["n0"].extra = LISTENERS.format(folder=folder, **ports)
    try:
        made.found()
        made.eventually(lambda: all(len(workers(node)) == 2 for node in made), "all workers serve")
        yield made
    finally:
        made.close()


class Secure(http.client.HTTPSConnection):
    """A connection that trusts what the folder holds now."""

    def __init__(self, folder: Path, port: int) -> None:
        super().__init__("localhost", port, context=ssl.create_default_context(cafile=folder / "tls/vault-ca.pem"))


def ask(connection: http.client.HTTPConnection, method: str, path: str, token: str) -> http.client.HTTPResponse:
    connection.request(method, f"/v1/{path}", headers={"X-Vault-Token": token})
    return connection.getresponse()


def test_tls_and_its_renewal(nodes: KVCluster, ports: dict[str, int]) -> None:
    nodes["n0"].put("a", x="1")

    def is_served() -> bool:
        for _ in range(4):  # by both workers
            connection = Secure(nodes.folder, ports["tls"])
            with ask(connection, "GET", "kv/data/a", nodes.token) as answer:
                assert (answer.status, answer.headers["X-Own"]) == (200, "yes")
            connection.close()
        return True

    assert is_served()
    connection = Secure(nodes.folder, ports["tls"])
    with ask(connection, "GET", "sys/storage/raft/snapshot", nodes.token) as answer:
        assert answer.read(2) == b"\x1f\x8b"
        assert len(answer.read()) > 1000
    assert ask(connection, "GET", "sys/seal-status", "").status == 200
    connection.close()
    generate_certificates(str(nodes.folder / "tls"), ())
    with pytest.raises(ssl.SSLError):
        is_served()
    assert nodes["n0"].process is not None
    nodes["n0"].process.send_signal(signal.SIGHUP)
    nodes.eventually(is_served, "both workers show the new certificate")


def test_a_unix_socket(nodes: KVCluster) -> None:
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(nodes.folder / "socket"))
    assert ask(connection, "GET", "auth/token/lookup-self", nodes.token).status == 200
    connection.close()


def test_who_is_behind_a_proxy(nodes: KVCluster, ports: dict[str, int]) -> None:
    leader = nodes.leader()
    assert leader.request("POST", "auth/token/roles/bound", {"token_bound_cidrs": ["9.8.7.6/32"]}).status == 204
    made = leader.request("POST", "auth/token/create/bound", {"policies": ["default"]})
    for source, status in (("9.8.7.6", 200), ("9.8.7.7", 403)):
        connection = http.client.HTTPConnection("127.0.0.1", ports["proxied"])
        connection.connect()
        connection.sock.sendall(f"PROXY TCP4 {source} 127.0.0.1 1234 80\r\n".encode())
        assert ask(connection, "GET", "auth/token/lookup-self", made.body["auth"]["client_token"]).status == status
        connection.close()


def test_nodes_whose_workers_answer_agree(nodes: KVCluster) -> None:
    for turn in range(3):
        for number in range(10):
            for writer, reader in itertools.permutations(nodes):
                writer.put("shared", turn=turn, number=number, writer=writer.name)
                assert reader.get("shared") == {"turn": turn, "number": number, "writer": writer.name}
        before = nodes.leader()
        assert before.request("PUT", "sys/step-down").status == 204
        nodes.eventually(lambda old=before: nodes.leader() is not old, "the other node leads")
