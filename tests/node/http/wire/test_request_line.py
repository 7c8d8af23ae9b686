"""Input that cannot become a request gets its error at once."""

import pytest
from support.harness.edge import edge


@pytest.mark.parametrize(
    ("data", "status", "text"),
    [
        (b"\x16", 400, "http://"),
        (b"\x00\x00\x00\x08\x04\xd2\x16\x2f", 400, "malformed"),  # PostgreSQL
        (b"SSH-2.0-OpenSSH_9", 400, "malformed"),
        (b"*1\r\n$4\r\nPING\r\n", 400, "malformed"),
        (b"PING\r\n", 400, "malformed"),
        (b"A" * 24, 400, "malformed"),
        (b"PRI * HTTP/2.0\r\n\r\n", 405, ""),
        (b"GET key\r\n", 400, "malformed"),
        (b"EHLO example.com\r\n", 405, ""),
        (b"GET /v1/a HTTP/1.1\nHost: a\n\n", 400, "CRLF"),
        (b"GET /v1/a HTTP/1.1\r\nHost: a\r\n\n", 400, "CRLF"),
    ],
)
async def test_invalid_start_of_a_request_head_is_rejected_without_waiting_for_more_bytes(data, status, text):
    async with edge() as node:
        response = await (await node.connect()).request(data)
    assert response.status == status
    assert text in "".join(response.errors)
