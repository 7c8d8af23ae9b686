"""Connection reuse: directly, with TLS, through a proxy and after a redirect. No write is ever repeated."""

import select
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace

import pytest
import trustme
from support.fakes.vault import FakeVault, TLSServer, running_fake

from strongroom_client.errors import APIError, ConnectionFailed
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_client.transports import sync_transport
from strongroom_client.transports.sync_transport import REUSE_SECONDS, ConnectionPool

WRITES = ("PUT", "POST", "PATCH", "DELETE")
CA = trustme.CA()

directly = pytest.mark.parametrize("route", ["plain"])


class Tunnel(socketserver.StreamRequestHandler):
    """Serves CONNECT for loopback ports."""

    def handle(self):
        port = int(self.rfile.readline().split()[1].rpartition(b":")[2])
        while self.rfile.readline().strip():
            pass
        with socket.create_connection(("127.0.0.1", port)) as upstream, suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {upstream: self.connection, self.connection: upstream}
            while data := (source := select.select(peers, [], [])[0][0]).recv(65536):
                peers[source].sendall(data)


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(sync_transport, "time", clock)
    return clock


@pytest.fixture(params=["plain", "tls", "proxy", "tunnel", "redirect"])
def route(request):
    return request.param


@pytest.fixture
def vault(route):
    options = {"server_class": TLSServer, "ca": CA} if route in {"tls", "tunnel"} else {}
    with running_fake(vault=FakeVault(keeps_alive=True), **options) as fake:
        for method in ("GET", *WRITES):
            fake.add_response(method, "a", {})
        yield fake


@pytest.fixture
def client(vault, route):
    settings = Settings(vault.address, ca_cert_pem=CA.cert_pem.bytes().decode())
    with ExitStack() as stack:
        if route == "proxy":
            settings = settings._replace(address="http://vault.invalid", proxy=vault.address)
        elif route == "tunnel":
            proxy = stack.enter_context(
                running_fake(lambda address, _: socketserver.ThreadingTCPServer(address, Tunnel))
            )
            settings = settings._replace(proxy=proxy.address)
        elif route == "redirect":
            standby = stack.enter_context(running_fake(vault=FakeVault(keeps_alive=True)))
            for method in ("GET", *WRITES):
                standby.add_response(method, "a", status=307, Location=f"{vault.address}/v1/a")
            settings = settings._replace(address=standby.address)
        yield SyncClient(settings, pool=stack.enter_context(closing(ConnectionPool(REUSE_SECONDS))))


def test_reads_of_all_copies_share_a_connection_until_it_expires(vault, client, clock):
    for copy in (client, client.with_token("other"), client.with_settings(namespace="team")):
        copy.call("GET", "a")
        clock.now += 0.4 * REUSE_SECONDS
    assert vault.connection_count == 1
    client.call("GET", "a")
    assert vault.connection_count == 2


def test_write_gets_a_new_connection_and_is_not_repeated_if_its_response_is_lost(vault, client):
    reads_with_effects = [client.with_settings(wrap_ttl="1m"), client.with_settings(headers=(("X-Vault-MFA", "1"),))]
    for writer, method in [(client, method) for method in WRITES] + [(each, "GET") for each in reads_with_effects]:
        client.call("GET", "a")
        vault.requests.clear()
        vault.connection_count = 0
        vault.disconnects = 1
        with pytest.raises(ConnectionFailed):
            writer.call(method, "a")
        assert (vault.paths(), vault.connection_count) == ([f"{method} a"], 1)


def test_write_in_keep_alive_stays_on_the_connection_and_is_not_repeated(vault, client, clock):
    with client.keep_alive():
        client.call("GET", "a")
        clock.now += 60
        vault.disconnects = 1
        with pytest.raises(ConnectionFailed):
            client.call("PUT", "a")
    assert (vault.paths(), vault.connection_count) == (["GET a", "PUT a"], 1)


def test_read_is_repeated_once_and_only_if_a_reused_connection_closes(vault, client):
    client.call("GET", "a")
    vault.disconnects = 1
    assert client.call("GET", "a").status == 200
    vault.disconnects = 10
    for attempts in (2, 1):
        vault.requests.clear()
        with pytest.raises(ConnectionFailed):
            client.call("GET", "a")
        assert len(vault.requests) == attempts


@pytest.mark.parametrize("farewell", [b"", b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n"])
def test_connection_that_the_server_closed_between_two_writes_is_replaced(farewell):
    barrier = threading.Barrier(2, timeout=30)

    def serve():
        for _ in range(2):
            with listener.accept()[0] as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.recv(65536)
                connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
                barrier.wait()
                connection.sendall(farewell)
            barrier.wait()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        client = SyncClient(Settings(f"http://127.0.0.1:{listener.getsockname()[1]}"))
        with client.keep_alive():
            for _ in range(2):
                assert client.call("DELETE", "a").status == 204
                barrier.wait()
                barrier.wait()


@directly
@pytest.mark.parametrize(("status", "connections"), [(404, 1), (307, 2), (412, 2), (429, 2), (500, 2), (503, 2)])
def test_balancer_can_choose_another_node_after_a_node_could_not_serve(vault, client, status, connections):
    vault.add_response("GET", "b", {}, status)
    with pytest.raises(APIError):
        client.call("GET", "b")
    client.call("GET", "a")
    assert vault.connection_count == connections


@directly
def test_each_keep_alive_block_has_its_own_connection(vault, client):
    client.call("GET", "a")
    for _ in range(2):
        with client.keep_alive():
            client.call("GET", "a")
            client.call("GET", "a")
    assert vault.connection_count == 3


@pytest.mark.parametrize("route", ["tls"])
@pytest.mark.parametrize(
    "changes", [{"ca_cert_pem": trustme.CA().cert_pem.bytes().decode()}, {"tls_server_name": "b"}], ids=["ca", "name"]
)
def test_connection_is_not_shared_with_a_client_that_would_reject_it(client, changes):
    client.call("GET", "a")
    with pytest.raises(ConnectionFailed, match="failed to verify certificate"):
        client.with_settings(**changes).call("GET", "a")


@directly
def test_threads_that_share_a_pool_get_their_own_responses(vault, client):
    for number in range(40):
        vault.add_response("GET", str(number), {"data": {"number": number}})
    with ThreadPoolExecutor(4) as threads:
        responses = threads.map(lambda number: client.call("GET", str(number)), range(40))
    assert [response.data()["number"] for response in responses] == list(range(40))
