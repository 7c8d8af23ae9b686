"""Heads and bodies as bytes: what two readers could read in two ways is refused."""

import asyncio
import re

import pytest
from aiohttp.http import HttpProcessingError, HttpRequestParser
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.edge import FakeCore, edge, message

from strongroom_node.http.errors import WireError
from strongroom_node.http.wire.head import HeadParser
from strongroom_node.sdk.errors import RedirectToActive

SMALL = {"request_bytes_max": 1000}


@pytest.mark.parametrize("verb", ["TRACE", "CONNECT", "BREW", "PROPFIND", "M-SEARCH", "get", "Get", "GETT", "X" * 30])
async def test_unknown_verbs(verb):
    async with edge() as node:
        client = await node.connect()
        answer = await client.request(message(verb, "/v1/a"))
        assert answer.status in {400, 405}
        assert answer["Connection"] == "close"
        assert await client.is_closed()
        assert not node.core.requests


def test_a_header_that_cannot_be_read_is_named():
    with pytest.raises(WireError) as refused:
        HeadParser(10).parse(b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-Vault-Token: \xff\r\n\r\n")
    assert refused.value.messages == ("the header x-vault-token is not UTF-8",)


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
async def test_smuggling(data):
    """Whatever two readers could read in two ways ends the connection, and nothing behind it is a request."""
    async with edge() as node:
        client = await node.connect()
        client.send(data + message("GET", "/v1/smuggled"))
        answer = await client.reply()
        assert answer.status in {400, 405, 413, 501, 505}
        assert answer["Connection"] == "close"
        assert await client.is_closed()
        assert not node.core.requests


async def test_http_2_is_not_spoken():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/2.0\r\nHost: a\r\n\r\n")).status == 505


async def test_later_versions_are_answered_as_the_latest_that_is_known():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/1.2\r\nHost: a\r\n\r\n")).status == 200
        assert await client.is_alive()


async def test_headers_of_others_may_be_in_any_encoding():
    """A proxy that adds a name with an umlaut breaks no request (RFC 9110, section 5.5)."""
    async with edge() as node:
        client = await node.connect()
        answer = await client.request(
            b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-User: J\xfcrgen\r\nX-Other: J\xc3\xbcrgen\r\n\r\n"
        )
        assert answer.status == 200
        assert "X-User" not in node.core.requests[0].headers
        assert node.core.requests[0].headers["X-Other"] == "Jürgen"
        assert await client.is_alive()


async def test_unknown_transfer_codings_are_named():
    async with edge() as node:
        client = await node.connect()
        answer = await client.request(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked\r\n\r\n")
        assert answer.status == 501
        assert b"chunked" in answer.body


async def test_an_upgrade_is_not_taken_up():
    async with edge() as node:
        client = await node.connect()
        answer = await client.get("/v1/a", "Connection: upgrade", "Upgrade: websocket")
        assert answer.status == 200
        assert await client.is_alive()


@pytest.mark.parametrize("target", ["http://node:8200/v1/a?x=1", "HTTPS://node/v1/a?x=1"])
async def test_absolute_form(target):
    async with edge() as node:
        client = await node.connect()
        assert (await client.get(target)).data["path"] == "a"
        assert (await client.get("ftp://node/v1/a")).status == 400
        assert (await client.get("http://node")).status == 400
        assert await client.is_alive()


@pytest.mark.parametrize("path", ["/v1/sys/storage/raft/snapshot", "/v1/a?x=http://b/c", "//v1/a", "/"])
async def test_an_absolute_target_is_its_path_for_everybody(path):
    """For those who look for uploads, and for the address of another node that a client is sent to."""
    for authority in (b"", b"http://node:8200", b"HTTPS://node"):
        data = b"POST " + authority + path.encode() + b" HTTP/1.1\r\nHost: a\r\n\r\n"
        assert HeadParser(10).parse(data).target == path


async def test_a_client_is_sent_to_another_node_by_an_address():
    async def answer(_request):
        raise RedirectToActive("https://other:8200")

    async with edge(FakeCore(answer)) as node:
        client = await node.connect()
        for target in ("/v1/a?x=1", "http://node:8200/v1/a?x=1"):
            assert (await client.get(target))["Location"] == "https://other:8200/v1/a?x=1"


async def test_expect_continue():
    async with edge() as node:
        client = await node.connect()
        head = _POST + b"Content-Length: 2\r\nExpect: 100-continue\r\n\r\n"
        assert (await client.request(head)).status == 100
        assert (await client.request(b"{}")).status == 200
        assert (await client.request(head + b"{}")).status == 200  # nobody waits: no 100
        assert (
            await client.request(_POST + b"Content-Length: 9999999999\r\nExpect: 100-continue\r\n\r\n")
        ).status == 413
        other = await node.connect()
        assert (await other.request(_POST + b"Content-Length: 2\r\nExpect: tea\r\n\r\n")).status == 417


async def test_oversized_heads():
    async with edge(head_bytes_max=2000) as node:
        for data in (b"GET /v1/" + b"a" * 3000, message("GET", "/v1/a", "X: " + "b" * 3000)):
            client = await node.connect()
            assert (await client.request(data)).status == 431
            assert await client.is_closed()


async def test_many_headers():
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
async def test_oversized_bodies(data):
    async with edge(**SMALL) as node:
        client = await node.connect()
        answer = await client.request(data)
        assert (answer.status, answer.errors) == (413, ["http: request body too large"])
        client.send(b" " * 100_000)  # what is still on its way does not reset the answer away
        assert await client.is_closed()


async def test_bodies_at_the_limit():
    async with edge(**SMALL) as node:
        client = await node.connect()
        assert (await client.request(message("POST", "/v1/a", body=b"{}" + b" " * 998))).data["size"] == 1000
        assert (await client.request(_CHUNKED + b"3e8\r\n{}" + b" " * 998 + b"\r\n0\r\n\r\n")).data["size"] == 1000


async def test_no_limit_for_bodies():
    async with edge(request_bytes_max=0) as node:
        client = await node.connect()
        assert (await client.request(_CHUNKED + b"2\r\n{}\r\n0\r\n\r\n")).status == 200


# --- a second reader ------------------------------------------------------------------------------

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


def as_read_by_another(data):
    """Target, headers and whether the connection goes on; None for what is refused."""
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
def test_another_reader_understands_every_head_that_is_taken_alike(heads):
    """Who stands in front of the node may have such a reader. One connection's parser sees head after head."""
    parser = HeadParser(headers_max=128)
    for text in heads:
        data = text[: text.index(b"\r\n\r\n") + 4]
        try:
            head = parser.parse(data)
        except WireError:
            continue
        target, headers, keeps_alive = as_read_by_another(data.replace(b"HTTP/1.2", b"HTTP/1.1"))
        path = re.sub(r"\Ahttps?://[^/?#]+(?=/)", "", target)
        assert (head.target, head.keeps_alive) == (path, keeps_alive)
        assert [(name.lower(), value) for name, value in head.headers.items()] == [
            (name.lower(), value) for name, value in headers
        ]
