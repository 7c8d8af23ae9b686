"""Verification of a MySQL server's certificate, against a fake server that completes TLS and denies every login."""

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
ACCESS_DENIED = b"\xff" + struct.pack("<H", 1045) + b"#28000Access denied"


def encode_packet(number: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([number]) + payload


@pytest.fixture
def server():
    """Run the fake server with a certificate for `db.test`, and yield its port and CA certificate."""
    ca = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("db.test").configure_cert(context)

    listener = socket.create_server(("127.0.0.1", 0))

    def serve() -> None:
        client, _ = listener.accept()
        with client:
            client.sendall(encode_packet(0, GREETING))
            client.recv(36)  # the SSLRequest packet
            with (
                suppress(OSError),
                context.wrap_socket(client, server_side=True) as tls_socket,
            ):  # the handshake fails if the client rejects the certificate
                tls_socket.recv(4096)
                tls_socket.sendall(encode_packet(3, ACCESS_DENIED))

    thread = threading.Thread(target=serve)
    thread.start()
    yield listener.getsockname()[1], ca.cert_pem.bytes().decode()
    thread.join()
    listener.close()


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "certificate"),
        ({"tls_server_name": "db.test"}, "Access denied"),
        ({"tls_server_name": "other.test"}, "certificate"),
        ({"tls_skip_verify": True}, "Access denied"),
    ],
)
async def test_server_certificate_is_verified_against_tls_server_name_unless_skipped(server, fields, message):
    port, ca_pem = server
    config = {"plugin_name": "mysql-database-plugin", "connection_url": f"ann:{{{{password}}}}@tcp(127.0.0.1:{port})/"}
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")
        error = await node.expect_error("update", "database/config/my", **config, password="b", tls_ca=ca_pem, **fields)
    assert message in str(error)
