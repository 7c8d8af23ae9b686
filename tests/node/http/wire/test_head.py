"""Parsing of request heads and framing: anything that two parsers could interpret differently is rejected."""

import pytest
from structlog.testing import capture_logs
from support.harness.edge import FakeCore, edge, message

from strongroom_node.sdk.errors import RedirectToActive
from strongroom_node.sdk.response import EncodedResponse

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


async def test_non_utf8_vault_header_is_reported_by_name():
    async with edge() as node:
        client = await node.connect()
        response = await client.request(b"GET /v1/a HTTP/1.1\r\nHost: a\r\nX-Vault-Token: \xff\r\n\r\n")
    assert response.errors == ['the header "x-vault-token" is not UTF-8']


_POST = b"POST /v1/a HTTP/1.1\r\nHost: a\r\n"
_CHUNKED = _POST + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.mark.guarantee(label="G29")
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
        _CHUNKED + b"f" * 17 + b"\r\n",
        _POST + b"Content-Length: 18446744073709551615\r\n\r\n",
        _POST + b"Transfer-Encoding:\r\n\r\n",
        b"GET /v1/a HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        b"GET /v1/a HTTP/1.1\r\n\r\n",
        b"GET /v1/a b HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET\t/v1/a HTTP/1.1\r\nHost: a\r\n\r\n",
        b" GET /v1/a HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /v1/a\r\n\r\n",
        b"GET http://[/x HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /v1/\xff HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET /v1/a HTTP/1.10\r\nHost: a\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + b"a" * 100 + b"\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ],
)
@pytest.mark.parametrize("path", ["/v1/a", "/v1/é"], ids=["plain", "normalized"])
async def test_request_smuggling_attempt_is_rejected(data, path):
    """Ambiguous framing closes the connection, and nothing after it is parsed as a request."""
    async with edge() as node:
        client = await node.connect()
        client.send(data.replace(b"/v1/a", path.encode()) + message("GET", "/v1/smuggled"))
        response = await client.reply()
        assert response.status in {400, 405, 413, 501, 505}
        assert response["Connection"] == "close"
        assert await client.is_closed()
        assert not node.core.requests


async def test_http_2_is_rejected_with_505():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/2.0\r\nHost: a\r\n\r\n")).status == 505


async def test_later_http_1_minor_version_is_rejected():
    async with edge() as node:
        client = await node.connect()
        assert (await client.request(b"GET /v1/a HTTP/1.2\r\nHost: a\r\n\r\n")).status == 400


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
    async with edge() as node:
        node.listener.responder.start_response = lambda head, *_: EncodedResponse(200, head.target.encode())
        client = await node.connect()
        for authority in ("", "http://node:8200", "HTTPS://node"):
            assert (await client.request(message("POST", authority + path))).body == path.encode()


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
        _CHUNKED + b"3e9\r\n" + b" " * 1001,
        _CHUNKED + b"123456789\r\n" + b" " * 1001,
        _CHUNKED + b"3e8\r\n" + b" " * 1000 + b"\r\n1\r\n ",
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


@pytest.mark.parametrize(
    "data",
    [
        _POST + b"X-Vault-Token: hvs.secret\x01\r\n\r\n",
        _POST + b"X-Vault-Token hvs.secret\r\n\r\n",
        _POST + b"X-Vault-Token: hvs.secret\x00\r\n\r\n",
        b"GET /v1/a?token=hvs.secret HTTP/9\r\n\r\n",
        b"GET hvs.secret HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET http://a:hvs.secret/ HTTP/1.1\r\nHost: a\r\n\r\n",
        b"GET http://xn--hvs.secret.xn--a/ HTTP/1.1\r\nHost: a\r\n\r\n",
        _CHUNKED + b"hvs.secret\r\n",
    ],
)
async def test_malformed_request_is_not_quoted_in_the_response_or_the_log(data, caplog):
    caplog.set_level("DEBUG")
    with capture_logs() as logs:
        async with edge() as node:
            response = await (await node.connect()).request(data)
    assert (response.status, response.errors[0].split()[0]) == (400, "malformed")
    assert "secret" not in f"{response} {caplog.text} {logs}"


async def test_response_to_http_1_0_has_the_servers_version_and_no_server_header():
    async with edge() as node:
        client = await node.connect()
        client.send(b"GET /v1/sys/health HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        response = await client.rest()
    assert response.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"Server:" not in response
