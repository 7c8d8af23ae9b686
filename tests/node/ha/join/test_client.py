"""What a new node says of members that it cannot ask."""

import asyncio
import ssl

import pytest
import trustme
from support.servers.server import free_port

from strongroom_cluster.network.join import JoinCandidate
from strongroom_node.ha.join.client import JoinClient, JoinUnavailable
from strongroom_node.ha.join.targets import JoinTarget


async def refusal(port: int, authority: trustme.CA) -> str:
    target = JoinTarget(f"https://localhost:{port}", ca_certificate=authority.cert_pem.bytes().decode())
    with pytest.raises(JoinUnavailable) as refused:
        await JoinClient(JoinCandidate("two", "127.0.0.1:8201", False, 1), [target]).request_invitation()
    return str(refused.value)


async def test_a_member_that_is_down_is_told_in_the_same_words_each_time() -> None:
    """Else the limit for what repeats does not hold, and the log has a line every two seconds."""
    port, authority = free_port(), trustme.CA()
    told = f"https://localhost:{port}: Connection refused"
    assert [await refusal(port, authority) for _ in range(2)] == [told, told]


async def test_a_certificate_with_another_name_is_told() -> None:
    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("one.example").configure_cert(context)
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    async with server:
        told = await refusal(server.sockets[0].getsockname()[1], authority)
    assert "Hostname mismatch, certificate is not valid for 'localhost'" in told
    assert "object" not in told
