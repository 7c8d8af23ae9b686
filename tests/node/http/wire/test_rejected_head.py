"""Heads that aiohttp's parser rejects are served if Go accepts them and their framing is unambiguous."""

import pytest
from support.harness.edge import edge, message

SINGLETONS = ["Content-Type", "User-Agent", "Content-Location", "Content-Range", "ETag", "Max-Forwards", "Server"]
POST = b"POST /v1/a HTTP/1.1\r\nHost: a\r\n"


@pytest.mark.parametrize("name", SINGLETONS)
async def test_first_value_of_a_repeated_header_is_used(name):
    headers = (f"{name}: application/json", "X-Vault-MFA: a", f"{name.lower()}: other", "X-Vault-MFA: b")
    async with edge() as node:
        response = await (await node.connect()).request(message("POST", "/v1/a", *headers, body=b'{"a": 1}'))
    assert response.data["size"] == 8
    assert node.core.requests[0].headers.getall(name) == ["application/json"]
    assert node.core.requests[0].headers.getall("X-Vault-MFA") == ["a", "b"]


async def test_unescaped_targets_are_served_in_order_among_pipelined_requests():
    body = message("GET", "/v1/é")
    requests = (
        message("GET", "/v1/café%20é?q=日本"),
        message("GET", "/v1/plain"),
        message("LIST", "/v1/é"),
        message("PUT", "/v1/ü", "Content-Type: a/b", body=body),
        message("PUT", "/v1/ö", "Transfer-Encoding: chunked") + b"2\r\n{}\r\n0\r\n\r\n",
        message("GET", "http://node/v1/ä"),
    )
    async with edge() as node:
        client = await node.connect()
        client.send(b"".join(requests))
        assert [(await client.reply()).data["path"] for _ in requests] == ["café é", "plain", "é/", "ü", "ö", "ä"]
        assert node.core.requests[0].query == {"q": "日本"}
        assert node.core.requests[3].body == body
        assert (await client.get("/v1/é/../a")).status == 400
        assert (await client.get("/v1/\u2028")).status == 400


INVALID_HEADS = {
    "content-length is repeated": POST + b"Content-Length: 0\r\ncontent-length: 0",
    "transfer-encoding is repeated": POST + b"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
    "host is repeated": POST + b"Host: a",
    "host is missing": b"GET /v1/a HTTP/1.1",
    "mutually exclusive": POST + b"Content-Length: 1\r\nTransfer-Encoding: chunked",
    "decimal number": POST + b"Content-Length: +1",
    "only the chunked": POST + b"Transfer-Encoding: identity",
    "must end in CRLF": POST + b"ETag: a\r\nETag: b\nContent-Length: 5",
    "line 3 has an invalid name or a control character": POST + b"ETag: a\r\nETag: b\rContent-Length: 5",
    "line 2 has an invalid name": POST + b"Content-Length : 5",
    "folded headers": POST + b"ETag: a\r\nETag: b\r\n Content-Length: 5",
    "more than 128 headers": POST + b"ETag: a\r\n" * 127 + b"ETag: a",
    "percent-encode spaces": b"GET /v1/a b HTTP/1.1\r\nHost: a",
    "not UTF-8": b"GET /v1/\xe9 HTTP/1.1\r\nHost: a",
    "use HTTP/1.1": b"GET /v1/a HTTP/1.2\r\nHost: a",
    "too large": f"GET /v1/a?{'é' * 14_000} HTTP/1.1\r\nHost: a".encode(),
}


@pytest.mark.parametrize("cause", INVALID_HEADS)
async def test_malformed_head_is_rejected_with_its_cause(cause):
    async with edge() as node:
        client = await node.connect()
        response = await client.request(INVALID_HEADS[cause] + b"\r\n\r\n" + message("GET", "/v1/smuggled"))
        assert cause in response.errors[0]
        assert await client.is_closed()
        assert not node.core.requests
