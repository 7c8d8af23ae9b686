"""Incremental parsing of request bodies."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.wire.body import CHUNK_BYTES_MEAN_MIN, SMALL_CHUNKS_MAX, ChunkedBodyParser, SizedBodyParser

pytestmark = pytest.mark.integration


def encode_chunked(*chunks):
    return b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in (*chunks, b""))


def feed_in_segments(body, wire, cuts=()):
    """Feed `wire` split at `cuts`, and return the bytes after the body, or None if the body is incomplete."""
    offset = 0
    for end in (*sorted(cuts), len(wire)):
        segment = wire[offset:end]
        if (rest := body.feed(segment, 0)) is not None:
            return segment[rest:] + wire[end:]
        offset = end
    return None


@given(chunks=st.lists(st.binary(min_size=1, max_size=40), max_size=8), data=st.data())
def test_chunked_body_split_anywhere_is_parsed(chunks, data):
    wire = encode_chunked(*chunks) + b"GET /"
    cuts = data.draw(st.sets(st.integers(0, len(wire)), max_size=8))
    body = ChunkedBodyParser(1 << 20)
    assert feed_in_segments(body, wire, cuts) == b"GET /"
    assert body.take_all() == b"".join(chunks)


@given(content=st.binary(min_size=1, max_size=80), data=st.data())
def test_content_length_body_split_anywhere_is_parsed(content, data):
    wire = content + b"GET /"
    cuts = data.draw(st.sets(st.integers(0, len(wire)), max_size=8))
    body = SizedBodyParser(len(content))
    assert feed_in_segments(body, wire, cuts) == b"GET /"
    assert body.take_all() == content


def test_number_of_small_chunks_is_bounded():
    parser = ChunkedBodyParser(1 << 30)
    assert feed_in_segments(parser, encode_chunked(*[b"x"] * (SMALL_CHUNKS_MAX - 1))) == b""
    with pytest.raises(HTTPLayerError) as raised:
        feed_in_segments(ChunkedBodyParser(1 << 30), encode_chunked(*[b"x"] * 2 * SMALL_CHUNKS_MAX))
    assert raised.value.status == 400


def test_number_of_normal_sized_chunks_is_unbounded():
    body = ChunkedBodyParser(1 << 30)
    content = [bytes(CHUNK_BYTES_MEAN_MIN)] * (3 * SMALL_CHUNKS_MAX)
    assert feed_in_segments(body, encode_chunked(*content)) == b""
    assert len(body.take_all()) == 3 * SMALL_CHUNKS_MAX * CHUNK_BYTES_MEAN_MIN


def test_large_chunk_increases_the_number_of_small_chunks_allowed():
    chunks = [bytes(SMALL_CHUNKS_MAX * CHUNK_BYTES_MEAN_MIN), *[b"x"] * (2 * SMALL_CHUNKS_MAX - 3)]
    assert feed_in_segments(ChunkedBodyParser(1 << 30), encode_chunked(*chunks)) == b""
    with pytest.raises(HTTPLayerError):
        feed_in_segments(ChunkedBodyParser(1 << 30), encode_chunked(*chunks, *[b"x"] * SMALL_CHUNKS_MAX))


def test_chunk_size_may_have_leading_zeros():
    """RFC 9112, 7.1: the value is bounded, not its number of digits."""
    body = ChunkedBodyParser(10)
    assert feed_in_segments(body, b"0000000000000003\r\nabc\r\n" + b"0" * 200 + b"\r\n\r\n") == b""
    assert body.take_all() == b"abc"
    for size, status in ((b"f" * 9, 413), (b"f" * 250, 413), (b"0" * 300, 400), (b"", 400), (b"0x3", 400)):
        with pytest.raises(HTTPLayerError) as raised:
            feed_in_segments(ChunkedBodyParser(10), size + b"\r\n")
        assert raised.value.status == status
