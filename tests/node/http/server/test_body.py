"""The limits of chunked bodies, and what aiohttp must not do with a body."""

import gzip

import pytest
from support.harness.edge import message
from support.suites.pipelining import encode_chunked, recording_edge

CHUNKED = message("POST", "/v1/a", "Transfer-Encoding: chunked")
SMALL_CHUNKS_MAX = 16_384


@pytest.mark.parametrize(
    ("chunks", "status"),
    [
        pytest.param([b"x"] * SMALL_CHUNKS_MAX, 200, id="few tiny chunks"),
        pytest.param([b"x"] * 2 * SMALL_CHUNKS_MAX, 400, id="many tiny chunks"),
        pytest.param([bytes(64)] * 3 * SMALL_CHUNKS_MAX, 200, id="many small chunks"),
        pytest.param([bytes(1 << 20), *[b"x"] * 2 * SMALL_CHUNKS_MAX], 200, id="tiny chunks after a large one"),
        pytest.param([bytes(1 << 20), *[b"x"] * 3 * SMALL_CHUNKS_MAX], 400, id="too many after a large one"),
        pytest.param([b"\r\n" * 30_000], 400, id="only empty lines", marks=pytest.mark.integration),
    ],
)
async def test_framing_of_a_chunked_body_is_bounded_by_its_data(chunks, status):
    async with recording_edge() as (node, received):
        assert (await (await node.connect()).request(CHUNKED + encode_chunked(chunks))).status == status
    assert [body for _, body in received] == ([b"".join(chunks)] if status == 200 else [])


@pytest.mark.parametrize("start", [b"", b"1;", b"0\r\nTrailer: "], ids=["size", "extension", "trailer"])
async def test_endless_line_in_a_chunked_body_is_rejected(start):
    async with recording_edge() as (node, _):
        assert (await (await node.connect()).request(CHUNKED + start + b"0" * 100_000)).status == 400


async def test_chunk_size_may_have_leading_zeros():
    """RFC 9112, 7.1: the value is bounded, not its number of digits."""
    async with recording_edge() as (node, received):
        await (await node.connect()).request(CHUNKED + b"0000000000000003\r\nabc\r\n" + b"0" * 200 + b"\r\n\r\n")
    assert [body for _, body in received] == [b"abc"]


async def test_trailer_does_not_become_a_header_of_the_next_request():
    """Behind a load balancer, the next request on a connection is another client's."""
    async with recording_edge() as (node, received):
        client = await node.connect()
        await client.request(CHUNKED + encode_chunked([b"{}"], b"X-Vault-Token: planted\r\n"))
        await client.get("/v1/b")
    assert ["X-Vault-Token" in head.headers for head, _ in received] == [False, False]


async def test_compressed_body_is_not_decompressed():
    compressed = gzip.compress(bytes(10_000))
    async with recording_edge() as (node, received):
        await (await node.connect()).request(message("POST", "/v1/a", "Content-Encoding: gzip", body=compressed))
    assert [body for _, body in received] == [compressed]
