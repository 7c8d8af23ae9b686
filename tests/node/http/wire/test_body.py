"""Bodies as they arrive."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.http.errors import WireError
from strongroom_node.http.wire.body import CHUNK_BYTES_MEAN_MIN, SMALL_CHUNKS_MAX, ChunkedBodyParser, SizedBodyParser

pytestmark = pytest.mark.integration


def chunked(*chunks):
    return b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in (*chunks, b""))


def fed(body, wire, cuts=()):
    """What is left behind the body when its bytes come in pieces."""
    at = 0
    for end in (*sorted(cuts), len(wire)):
        piece = wire[at:end]
        if (rest := body.feed(piece, 0)) is not None:
            return piece[rest:] + wire[end:]
        at = end
    return None


@given(chunks=st.lists(st.binary(min_size=1, max_size=40), max_size=8), data=st.data())
def test_chunks_in_pieces(chunks, data):
    wire = chunked(*chunks) + b"GET /"
    cuts = data.draw(st.sets(st.integers(0, len(wire)), max_size=8))
    body = ChunkedBodyParser(1 << 20)
    assert fed(body, wire, cuts) == b"GET /"
    assert body.take_all() == b"".join(chunks)


@given(content=st.binary(min_size=1, max_size=80), data=st.data())
def test_a_known_length_in_pieces(content, data):
    wire = content + b"GET /"
    cuts = data.draw(st.sets(st.integers(0, len(wire)), max_size=8))
    body = SizedBodyParser(len(content))
    assert fed(body, wire, cuts) == b"GET /"
    assert body.take_all() == content


def test_small_chunks_are_bounded():
    most = ChunkedBodyParser(1 << 30)
    assert fed(most, chunked(*[b"x"] * (SMALL_CHUNKS_MAX - 1))) == b""
    with pytest.raises(WireError) as refused:
        fed(ChunkedBodyParser(1 << 30), chunked(*[b"x"] * 2 * SMALL_CHUNKS_MAX))
    assert refused.value.status == 400


def test_chunks_of_a_usual_size_are_not():
    body = ChunkedBodyParser(1 << 30)
    content = [bytes(CHUNK_BYTES_MEAN_MIN)] * (3 * SMALL_CHUNKS_MAX)
    assert fed(body, chunked(*content)) == b""
    assert len(body.take_all()) == 3 * SMALL_CHUNKS_MAX * CHUNK_BYTES_MEAN_MIN


def test_a_large_chunk_pays_for_small_ones():
    chunks = [bytes(SMALL_CHUNKS_MAX * CHUNK_BYTES_MEAN_MIN), *[b"x"] * (2 * SMALL_CHUNKS_MAX - 3)]
    assert fed(ChunkedBodyParser(1 << 30), chunked(*chunks)) == b""
    with pytest.raises(WireError):
        fed(ChunkedBodyParser(1 << 30), chunked(*chunks, *[b"x"] * SMALL_CHUNKS_MAX))


def test_a_size_may_have_as_many_zeros_as_it_likes():
    """RFC 9112, 7.1: the value has a bound, not its digits."""
    body = ChunkedBodyParser(10)
    assert fed(body, b"0000000000000003\r\nabc\r\n" + b"0" * 200 + b"\r\n\r\n") == b""
    assert body.take_all() == b"abc"
    for size, status in ((b"f" * 9, 413), (b"f" * 250, 413), (b"0" * 300, 400), (b"", 400), (b"0x3", 400)):
        with pytest.raises(WireError) as refused:
            fed(ChunkedBodyParser(10), size + b"\r\n")
        assert refused.value.status == status
