"""Both clients tell a closed connection from a failure of TLS."""

import socketserver
import threading

import pytest

from strongroom_client.auth.methods import token
from strongroom_client.client import Client
from strongroom_client.errors import ConnectionFailed, RequestRejected
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

CLOSED = "EOF; the server closed the connection, as a load balancer does if it reaches no node$"


class ClosingHandler(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.recv(1 << 16)  # with unread bytes, the close would be a reset


@pytest.fixture
def closing_address():
    """Return the address of a server that closes its first connection during the TLS handshake."""
    with socketserver.TCPServer(("127.0.0.1", 0), ClosingHandler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        yield f"https://127.0.0.1:{server.server_address[1]}"


def test_blocking_client_reports_a_close_in_the_handshake_as_retryable(closing_address):
    with pytest.raises(ConnectionFailed, match=CLOSED) as failure:
        SyncClient(Settings(address=closing_address, skip_verify=True)).call("GET", "kv/a")
    assert failure.value.is_retryable


async def test_async_client_reports_a_close_in_the_handshake(closing_address):
    with pytest.raises(RequestRejected, match=CLOSED):
        async with Client(Settings(address=closing_address, skip_verify=True), login=token("t"), retries=0):
            pass  # the login looks up its token
