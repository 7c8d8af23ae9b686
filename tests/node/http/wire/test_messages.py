"""Splitting a byte stream into messages, without a connection."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.edge import message

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.wire.messages import MessageReader

CHUNKED = b"POST /v1/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
STREAM = (
    message("LIST", "/v1/a")
    + message("POST", "/v1/b", body=b"GET / HTTP/1.1\r\n\r\n")
    + b"\r\n"
    + CHUNKED
    + b"3\r\nabc\r\n1;x=y\r\nd\r\n0\r\n\r\n"
    + message("GET", "/v1/c")
)


def read_all(messages, head_bytes_max=1000, body_bytes_max=1000):
    """Return the method and body of every complete message."""
    parsed = []
    while (head := messages.read_message(head_bytes_max, body_bytes_max)) is not None:
        parsed.append((head.method, messages.body))
    return parsed


@pytest.mark.integration
@given(st.lists(st.integers(0, len(STREAM)), max_size=8))
def test_parsed_messages_do_not_depend_on_how_the_stream_is_split(cuts):
    messages, parsed, offset = MessageReader(), [], 0
    for cut in [*sorted(cuts), len(STREAM)]:
        messages.add(STREAM[offset:cut])
        parsed += read_all(messages)
        offset = cut
    assert parsed == [("LIST", b""), ("POST", b"GET / HTTP/1.1\r\n\r\n"), ("POST", b"abcd"), ("GET", b"")]
    assert messages.buffered_bytes == messages.body_bytes == 0


def test_reader_exposes_the_state_of_an_incomplete_message():
    messages = MessageReader()
    assert messages.read_message(1000, 1000) is None
    assert not messages.has_partial_head
    messages.add(b"\r\n")
    assert messages.read_message(1000, 1000) is None
    assert messages.has_partial_head
    messages.add(b"POST /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nExpect: 100-continue\r\n\r\n")
    assert messages.read_message(1000, 1000) is None
    assert messages.awaits_continue
    assert (messages.head.method, messages.body_bytes) == ("POST", 0)
    messages.add(b"abc")
    assert messages.read_message(1000, 1000) is None
    assert messages.body_bytes == 3
    messages.add(b"dGET")
    assert read_all(messages) == [("POST", b"abcd")]
    assert (messages.head, messages.body_bytes, messages.clear(), messages.buffered_bytes) == (None, 0, b"GET", 0)


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"x" * 200, 431),
        (b"nonsense\r\n\r\n", 400),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 101\r\n\r\n", 413),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 101\r\n\r\n" + b"x" * 101, 413),
        (CHUNKED + b"65\r\n", 413),
        (CHUNKED + b"x\r\n", 400),
    ],
)
def test_invalid_or_oversized_message_is_rejected_with_its_status(data, status):
    messages = MessageReader()
    messages.add(data)
    with pytest.raises(HTTPLayerError) as raised:
        messages.read_message(150, 100)
    assert raised.value.status == status


def test_body_of_tiny_chunks_is_parsed_incrementally():
    messages = MessageReader()
    messages.add(CHUNKED + b"1\r\nx\r\n" * 10_000 + b"0\r\n\r\n")
    step_count = 1
    while messages.read_message(1000, 20_000) is None:
        assert messages.buffered_bytes
        step_count += 1
    assert messages.body == b"x" * 10_000
    assert step_count > 4


def test_upload_head_is_returned_before_its_body():
    messages = MessageReader()
    messages.add(b"PUT /v1/sys/storage/raft/snapshot HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nab")
    assert messages.read_message(1000, 1).length == 5
    assert messages.body is None
    assert messages.buffered_bytes == 2


def test_request_that_arrives_byte_by_byte_is_not_rejected():
    messages, parsed = MessageReader(), []
    for byte in STREAM:
        messages.add(bytes([byte]))
        parsed += read_all(messages)
    assert [method for method, _ in parsed] == ["LIST", "POST", "POST", "GET"]


@pytest.mark.parametrize(
    ("data", "status", "text"),
    [
        (b"\x16", 400, "http://"),
        (b"\x00\x00\x00\x08\x04\xd2\x16\x2f", 400, "malformed"),  # PostgreSQL
        (b"SSH-2.0-OpenSSH_9", 400, "malformed"),
        (b"*1\r\n$4\r\nPING\r\n", 400, "malformed"),
        (b"PING\r\n", 400, "malformed"),
        (b"A" * 24, 400, "malformed"),
        (b"\r\n\rGET", 400, "malformed"),
        (b"GET key\r\n", 400, "malformed"),
        (b"EHLO example.com\r\n", 405, ""),
        (b"GET /v1/a HTTP/1.1\nHost: a\n\n", 400, "CRLF"),
        (b"GET /v1/a HTTP/1.1\r\nHost: a\r\n\n", 400, "CRLF"),
    ],
)
def test_invalid_start_of_a_request_head_is_rejected_without_waiting_for_more_bytes(data, status, text):
    messages = MessageReader()
    messages.add(data)
    with pytest.raises(HTTPLayerError) as raised:
        read_all(messages)
    assert raised.value.status == status
    assert text in str(raised.value)
