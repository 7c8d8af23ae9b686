"""Parsing of request heads and framing: anything that two parsers could interpret differently is rejected."""

import asyncio
import re

import pytest
from aiohttp.http import HttpProcessingError, HttpRequestParser
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.wire.head import HeadParser
from strongroom_node.sdk.errors import RedirectToActive

SMALL = {"request_bytes_max": 1000}


@pytest.mark.parametrize("verb", ["TRACE", "CONNECT", "BREW", "PROPFIND", "M-SEARCH", "get", "Get", "GETT", "X" * 30])
async def test_unknown_method_is_rejected(verb):
    async with edge() as node:
        client = await node.connect()
        response = await client.request(message(verb, "/v1/a"))
        assert response.status in {400, 405}
        assert response["Connection"] == "close"
        assert await client.is_closed()
        assert not node.core.requests


def test_non_utf8_vault_header_is_reported_by_name():
    with pytest.raises(HTTPLayerError) as raised:
        HeadParser(10).parse(b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-Vault-Token: \xff\r\n\r\n")
    assert raised.value.messages == ("the header x-vault-token is not UTF-8",)


_POST = b"POST /v1/a HTTP/1.1\r\nHost: a\r\n"
_CHUNKED = _POST + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    "data",
    [
        _POST + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        _POST + b"Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n",
        _POST + b"Content-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
        _POST + b"Content-Length: 5\r\nContent-Length: 5\r\n\r\nhello",
        _POST + b"Content-Length: 5, 5\r\n\r\nhello",
        _POST + b"Content-Length: +5\r\n\r\nhello",
        _POST + b"Content-Length: -5\r\n\r\nhello",
        _POST + b"Content-Length: 0x5\r\n\r\nhello",
        _POST + b"Content-Length: 5_0\r\n\r\nhello",
        _POST + b"Content-Length: \xd9\xa5\r\n\r\nhello",
        _POST + b"Content-Length: \r\n\r\nhello",
        _POST + b"Content-Length : 5\r\n\r\nhello",
        _POST + b"Content-Length\t: 5\r\n\r\nhello",
        _POST + b"X: a\r\n Content-Length: 5\r\n\r\nhello",
        _POST + b" X: a\r\n\r\n",
        _POST + b"Content-Length: 5\n\r\nhello",
        _POST + b"Content-Length: 5\r\n\nhello\r\n\r\n",
        _POST + b"X: a\rContent-Length: 5\r\n\r\nhello",
        _POST + b"X: a\x00b\r\n\r\n",
        _POST + b"X-Vault-Token: \xff\xfe\r\n\r\n",
        _POST + b"Transfer-Encoding: \xffchunked\r\n\r\n",
        _POST + b"X\xff: a\r\n\r\n",
        _POST + b"\x00: b\r\n\r\n",
        _POST + b": b\r\n\r\n",
        _POST + b"nothing\r\n\r\n",
        _POST + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
        _POST + b"Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n",
        _POST + b"Transfer-Encoding: identity\r\n\r\nhello",
        _POST + b"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
        _POST + b"Transfer-Encoding: \x0bchunked\r\n\r\n0\r\n\r\n",
        _POST + b"Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"POST /v1/a HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        _CHUNKED + b"-1\r\n",
        _CHUNKED + b"0x1\r\na\r\n0\r\n\r\n",
        _CHUNKED + b"\r\n",
        _CHUNKED + b"1\r\nab\r\n0\r\n\r\n",
        _CHUNKED + b"1\na\n0\n\n",
        _CHUNKED + b"1\r\na\n0\r\n\r\n",
        _CHUNKED + b"1;\x00\r\na\r\n0\r\n\r\n",
        _CHUNKED + b"1;a\nb\r\na\r\n0\r\n\r\n",
        _CHUNKED + b"1 \r\na\r\n0\r\n\r\n",
        _CHUNKED + b" 1\r\na\r\n0\r\n\r\n",
        _CHUNKED + b"0\r\nGET / HTTP/1.1\r\n\r\n",
        _CHUNKED + b"0\r\n folded: a\r\n\r\n",
        _CHUNKED + b"0\r\nA: b\rc\r\n\r\n",
        _CHUNKED + b"0\r\n" + b"A: b\r\n" * 3000,
        _CHUNKED + b"1;" + b"x" * 300,
        _CHUNKED + b"123456789\r\n",
        b"GET /v1/a HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        b"GET /v1/a HTTP/1.1\r\n\r\n",
        b"GET /v1/a b HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET\t/v1/a HTTP/1.1\r\nHost: a\r\n\r\n",
        b" GET /v1/a HTTP/1.1\r\nHost: a\r\n\r\n",
        b"\nGET /v1/a HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET http://[/x HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /v1/\xff HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /v1/a HTTP/1.10\r\nHost: a\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + b"a" * 100 + b"\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ],
)
async def test_request_smuggling_attempt_is_rejected(data):
    """Ambiguous framing closes the connection, and nothing after it is parsed as a request."""
    async with edge() as node:
        client = await node.connect()
        client.send(data + message("GET", "/v1/smuggled"))
        response = await client.reply()
        assert response.status in {400, 405, 413, 501, 505}
        assert response["Connection"] == "close"
        assert await client.is_closed()
        assert not node.core.requests


async def test_http_2_is_rejected_with_505():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/2.0\r\nHost: a\r\n\r\n")).status == 505


async def test_later_http_1_minor_version_is_treated_as_1_1():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/1.2\r\nHost: a\r\n\r\n")).status == 200
        assert await client.is_alive()


async def test_non_utf8_header_is_dropped_if_it_is_not_a_vault_header():
    """A proxy that adds a name with an umlaut breaks no request (RFC 9110, section 5.5)."""
    async with edge() as node:
        client = await node.connect()
        response = await client.request(
            b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-User: J\xfcrgen\r\nX-Other: J\xc3\xbcrgen\r\n\r\n"
        )
        assert response.status == 200
        assert "X-User" not in node.core.requests[0].headers
        assert node.core.requests[0].headers["X-Other"] == "Jürgen"
        assert await client.is_alive()


async def test_unknown_transfer_coding_is_rejected_with_501():
    async with edge() as node:
        client = await node.connect()
        response = await client.request(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked\r\n\r\n")
        assert response.status == 501
        assert b"chunked" in response.body


async def test_upgrade_header_is_ignored():
    async with edge() as node:
        client = await node.connect()
        response = await client.get("/v1/a", "Connection: upgrade", "Upgrade: websocket")
        assert response.status == 200
        assert await client.is_alive()


@pytest.mark.parametrize("target", ["http://node:8200/v1/a?x=1", "HTTPS://node/v1/a?x=1"])
async def test_absolute_form_target_is_accepted_for_http_and_https(target):
    async with edge() as node:
        client = await node.connect()
        assert (await client.get(target)).data["path"] == "a"
        assert (await client.get("ftp://node/v1/a")).status == 400
        assert (await client.get("http://node")).status == 400
        assert await client.is_alive()


@pytest.mark.parametrize("path", ["/v1/sys/storage/raft/snapshot", "/v1/a?x=http://b/c", "//v1/a", "/"])
async def test_absolute_form_target_is_reduced_to_its_path(path):
    """Upload detection and redirects to other nodes both rely on the reduced target."""
    for authority in (b"", b"http://node:8200", b"HTTPS://node"):
        data = b"POST " + authority + path.encode() + b" HTTP/1.1\r\nHost: a\r\n\r\n"
        assert HeadParser(10).parse(data).target == path


async def test_redirect_location_combines_the_active_address_and_the_path():
    async def handle(_request):
        raise RedirectToActive("https://other:8200")

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        for target in ("/v1/a?x=1", "http://node:8200/v1/a?x=1"):
            assert (await client.get(target))["Location"] == "https://other:8200/v1/a?x=1"


async def test_expect_100_continue_is_honored_and_other_expectations_are_rejected():
    async with edge() as node:
        client = await node.connect()
        head = _POST + b"Content-Length: 2\r\nExpect: 100-continue\r\n\r\n"
        assert (await client.request(head)).status == 100
        assert (await client.request(b"{}")).status == 200
        assert (await client.request(head + b"{}")).status == 200  # the body has already arrived, so no 100 is sent
        assert (
            await client.request(_POST + b"Content-Length: 9999999999\r\nExpect: 100-continue\r\n\r\n")
        ).status == 413
        other = await node.connect()
        assert (await other.request(_POST + b"Content-Length: 2\r\nExpect: tea\r\n\r\n")).status == 417


async def test_oversized_head_is_rejected_with_431():
    async with edge(head_bytes_max=2000) as node:
        for data in (b"GET /v1/" + b"a" * 3000, message("GET", "/v1/a", "X: " + "b" * 3000)):
            client = await node.connect()
            assert (await client.request(data)).status == 431
            assert await client.is_closed()


async def test_too_many_headers_are_rejected():
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/a", *(f"X-{n}: a" for n in range(120)))).status == 200
        assert (await client.get("/v1/a", *(f"X-{n}: a" for n in range(200)))).status == 400
        assert await client.is_closed()


@pytest.mark.parametrize(
    "data",
    [
        _POST + b"Content-Length: 1001\r\n\r\n",
        _POST + b"Content-Length: 99999999999999999\r\n\r\n",
        _CHUNKED + b"3e9\r\n",
        _CHUNKED + b"3e8\r\n" + b" " * 1000 + b"\r\n1\r\n",
    ],
)
async def test_oversized_body_is_rejected_with_413(data):
    async with edge(**SMALL) as node:
        client = await node.connect()
        response = await client.request(data)
        assert (response.status, response.errors) == (413, ["http: request body too large"])
        client.send(b" " * 100_000)  # the remaining body must not cause a reset that loses the response
        assert await client.is_closed()


async def test_body_at_the_size_limit_is_accepted():
    async with edge(**SMALL) as node:
        client = await node.connect()
        assert (await client.request(message("POST", "/v1/a", body=b"{}" + b" " * 998))).data["size"] == 1000
        assert (await client.request(_CHUNKED + b"3e8\r\n{}" + b" " * 998 + b"\r\n0\r\n\r\n")).data["size"] == 1000


async def test_zero_size_limit_disables_the_body_limit():
    async with edge(request_bytes_max=0) as node:
        client = await node.connect()
        assert (await client.request(_CHUNKED + b"2\r\n{}\r\n0\r\n\r\n")).status == 200


# --- comparison with aiohttp's parser

TARGETS = [
    b"/v1/a",
    b"/",
    b"//",
    b"?a=%ff",
    b"#x",
    b"%2e%2e/",
    b"*",
    b"[",
    b"http://n/v1/a",
    b"https://n:82",
    b"http://",
]
LINES = [
    b"Host: n\r\n", b"host:\r\n", b"X-Empty: \t\r\n", b"X-Token: t  \r\n", b"a:b:c\r\n", b"Cookie: a\r\n", b"User-Agent: u\r\n",
    b"Content-Length: 0\r\n", b"Content-Length: 17\r\n", b"Transfer-Encoding: chunked\r\n", b"Connection: close\r\n",
    b"Connection: x,close ,y\r\n", b"Connection: upgrade\r\nUpgrade: websocket\r\n", b"Sec-WebSocket-Key1: x\r\n", b" ", b"\t", b": ",
    b"\xc3\xa9", b"\x7f", b"\x01", b"(", b'"',
]  # fmt: skip
HEADS = st.tuples(
    st.sampled_from([b"GET ", b"POST ", b"OPTIONS ", b"HEAD "]),
    st.lists(st.sampled_from(TARGETS), min_size=1, max_size=2).map(b"".join),
    st.sampled_from([b" HTTP/1.1\r\nHost: n\r\n", b" HTTP/1.1\r\n", b" HTTP/1.0\r\n", b" HTTP/1.2\r\n", b"\r\n"]),
    st.lists(st.sampled_from(LINES), max_size=5).map(b"".join),
).map(lambda parts: b"".join(parts) + b"\r\n\r\n")


def parse_with_aiohttp(data):
    """Return the target, the headers and the keep-alive flag, or None if aiohttp rejects the head."""
    with asyncio.Runner() as runner:
        parser = HttpRequestParser(asyncio.Protocol(), runner.get_loop(), 1 << 16, auto_decompress=False)
        try:
            ((message, _),), *_ = parser.feed_data(data)
        except (HttpProcessingError, ValueError):
            return None
    return message.path, list(message.headers.items()), message.version == (1, 1) and not message.should_close


@pytest.mark.integration
@settings(max_examples=300, deadline=None)
@given(st.lists(HEADS, min_size=1, max_size=4))
def test_every_accepted_head_is_parsed_identically_by_aiohttp(heads):
    """A proxy in front of the node may use such a parser. One parser instance handles all heads of a connection."""
    parser = HeadParser(headers_max=128)
    for text in heads:
        data = text[: text.index(b"\r\n\r\n") + 4]
        try:
            head = parser.parse(data)
        except HTTPLayerError:
            continue
        target, headers, keeps_alive = parse_with_aiohttp(data.replace(b"HTTP/1.2", b"HTTP/1.1"))
        path = re.sub(r"\Ahttps?://[^/?#]+(?=/)", "", target)
        assert (head.target, head.keeps_alive) == (path, keeps_alive)
        assert [(name.lower(), value) for name, value in head.headers.items()] == [
            (name.lower(), value) for name, value in headers
        ]
