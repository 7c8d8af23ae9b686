"""Whose certificate a MySQL server may show. A stand-in for one says hello, speaks TLS and lets nobody in."""

import socket
import ssl
import struct
import threading
from contextlib import suppress

import pytest
import trustme
from support.harness.node import running_node

GREETING = (
    b"\x0a8.0.0\0"
    + struct.pack("<I8sxHBHHB10x12sx", 1, b"s" * 8, 0x8A00, 45, 2, 8, 21, b"s" * 12)
    + b"mysql_native_password\0"
)
REFUSAL = b"\xff" + struct.pack("<H", 1045) + b"#28000Access denied"


def packet(number: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([number]) + payload


@pytest.fixture
def server():
    """Its port and its authority; the certificate is for `db.test`."""
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("db.test").configure_cert(context)

    listening = socket.create_server(("127.0.0.1", 0))

    def serve() -> None:
        client, _ = listening.accept()
        with client:
            client.sendall(packet(0, GREETING))
            client.recv(36)  # asks for TLS
            with (
                suppress(OSError),
                context.wrap_socket(client, server_side=True) as secured,
            ):  # unless it is not trusted
                secured.recv(4096)
                secured.sendall(packet(3, REFUSAL))

    serving = threading.Thread(target=serve)
    serving.start()
    yield listening.getsockname()[1], authority.cert_pem.bytes().decode()
    serving.join()
    listening.close()


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({}, "certificate"),
        ({"tls_server_name": "db.test"}, "Access denied"),
        ({"tls_server_name": "other.test"}, "certificate"),
        ({"tls_skip_verify": True}, "Access denied"),
    ],
)
async def test_whom_a_connection_trusts(server, given, told):
    port, authority = server
    named = {"plugin_name": "mysql-database-plugin", "connection_url": f"ann:{{{{password}}}}@tcp(127.0.0.1:{port})/"}
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")
        refusal = await node.expect_error(
            "update", "database/config/my", **named, password="b", tls_ca=authority, **given
        )
    assert told in str(refusal)
