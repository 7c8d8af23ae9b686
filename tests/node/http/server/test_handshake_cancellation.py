"""Cancelling a handshake closes its socket at any stage, but never an established connection."""

import asyncio
import socket
import ssl

import pytest
import trustme

from strongroom_node.http.server.tls_transport import TLSTransport


@pytest.mark.parametrize("stage", ["accepted", "attached", "established"])
async def test_cancellation_closes_only_an_unfinished_handshake(stage):
    ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("node.test").configure_cert(context)
    accepted, client = socket.socketpair()
    _, writer = await asyncio.open_connection(sock=client)
    tls = TLSTransport(context, asyncio.Protocol, 0)
    if stage == "accepted":
        tls.cancel_handshake()
    await asyncio.get_running_loop().connect_accepted_socket(lambda: tls, accepted)
    if stage == "established":
        client_context = ssl.create_default_context(cadata=ca.cert_pem.bytes().decode())
        await writer.start_tls(client_context, server_hostname="node.test")
        await tls.handshake
    tls.cancel_handshake()
    is_open, error = not tls.is_closing(), await tls.handshake
    tls.abort()
    writer.transport.abort()
    assert is_open == (error is None) == (stage == "established")
