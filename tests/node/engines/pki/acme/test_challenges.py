"""How http-01 validation reads a web server's response."""

import asyncio
from contextlib import asynccontextmanager
from io import BytesIO

import pytest

from strongroom_node.engines.pki.acme import challenges
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.records import Config

OK = b"HTTP/1.1 200 OK\r\n"


@pytest.fixture
def fetch(monkeypatch):
    async def fetch_from_memory(response, url="http://a.test/"):
        @asynccontextmanager
        async def connect(*_arguments):
            reader = asyncio.StreamReader()
            reader.feed_data(response)
            reader.feed_eof()
            yield reader, BytesIO()

        monkeypatch.setattr(challenges, "_connect_to_host", connect)
        return await challenges._fetch_url(url, Config())

    return fetch_from_memory


@pytest.mark.parametrize(
    "response",
    [
        OK + b"Content-Length: 5\r\n\r\nproof",
        OK + b"Content-Length: 6\r\n\r\nproof",
        OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\npr\r\n3\r\noof\r\n0\r\n\r\n",
        b"HTTP/1.0 200\r\n\r\nproof",
        b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK + b"\r\nproof",
    ],
)
async def test_body_is_read_with_any_framing(fetch, response):
    result = await fetch(response)
    assert (result.status, result.body) == (200, b"proof")


async def test_body_and_head_are_limited(fetch):
    assert len((await fetch(OK + b"\r\n" + bytes(100_000))).body) == challenges.BODY_BYTES_MAX
    assert not (await fetch(b"HTTP/1.1 103 Early Hints\r\n\r\n" * 1000 + OK + b"\r\nproof")).body


@pytest.mark.parametrize(
    ("response", "url"),
    [
        (b"SSH-2.0-private\r\n\r\n", "http://a.test/"),
        (OK + b"Content-Length: private\r\n\r\n", "http://a.test/"),
        (b"HTTP/1.1 101 private\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", "http://a.test/"),
        (OK + b"\r\n", "http://a.test/private\x7f"),
    ],
)
async def test_invalid_exchange_is_reported_without_its_content(fetch, response, url):
    with pytest.raises(ACMEProblem, match="valid HTTP response") as raised:
        await fetch(response, url)
    assert "private" not in str(raised.value)


@pytest.mark.parametrize(
    ("count", "size", "body"), [(1, 100_000, b"proof"), (200, 100, b"proof"), (1, 140_000, b""), (5000, 1, b"")]
)
async def test_headers_are_limited_in_total_size_and_number(fetch, count, size, body):
    assert (await fetch(OK + b"A: %s\r\n" % (b"x" * size) * count + b"\r\nproof")).body == body


@pytest.mark.parametrize("host", ["a" * 100_000, "a." * 126 + "aa", "é." * 200, "a" * 64, "a..test"], ids=len)
async def test_invalid_redirect_host_is_rejected_without_being_quoted(fetch, host):
    assert (await fetch(OK + b"\r\n", f"http://{'a.' * 127}/")).status == 200
    with pytest.raises(ACMEProblem, match=r"^the redirect target has an invalid host name$"):
        await fetch(OK + b"\r\n", f"http://{host}/")
