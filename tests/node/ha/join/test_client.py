"""The errors of a joining node that cannot reach a member."""

import asyncio
import ssl

import pytest
import trustme
from support.servers.server import free_port

from strongroom_cluster.network.join import JoinCandidate
from strongroom_node.ha.join.client import JoinClient, JoinUnavailable
from strongroom_node.ha.join.targets import JoinTarget


async def expect_join_error(port: int, ca: trustme.CA) -> str:
    target = JoinTarget(f"https://localhost:{port}", ca_certificate=ca.cert_pem.bytes().decode())
    with pytest.raises(JoinUnavailable) as raised:
        await JoinClient(JoinCandidate("two", "127.0.0.1:8201", False, 1), [target]).request_invitation()
    return str(raised.value)


async def test_join_error_for_an_unreachable_member_has_the_same_message_on_each_attempt() -> None:
    """Otherwise the log limiter would not recognize the repetition, and would log a line every two seconds."""
    port, ca = free_port(), trustme.CA()
    message = f"https://localhost:{port}: Connection refused"
    assert [await expect_join_error(port, ca) for _ in range(2)] == [message, message]


async def test_certificate_host_name_mismatch_is_reported() -> None:
    ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("one.example").configure_cert(context)
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    async with server:
        message = await expect_join_error(server.sockets[0].getsockname()[1], ca)
    assert "Hostname mismatch, certificate is not valid for 'localhost'" in message
    assert "object" not in message
