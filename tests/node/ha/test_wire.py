"""Forwarded requests and responses round-trip, and malformed ones are rejected."""

import contextlib

import msgpack
import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_node.ha import wire
from strongroom_node.ha.wire import (
    ForwardedMessageInvalid,
    decode_request,
    encode_request,
    pack_response,
    unpack_response,
)
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse

PLAIN = st.text(max_size=12)
LEAVES = st.one_of(st.none(), st.booleans(), st.integers(-(1 << 63), (1 << 64) - 1), st.floats(allow_nan=False), PLAIN)
VALUES = st.recursive(
    LEAVES, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(PLAIN, inner, max_size=4), max_leaves=12
)


def build_request(**fields: object) -> Request:
    """Wrap the constructor, whose type annotations Hypothesis cannot resolve."""
    return Request(**fields)


REQUESTS = st.builds(
    build_request,
    operation=st.sampled_from([operation for operation in Operation if operation is not Operation.CREATE]),
    path=PLAIN,
    data=st.dictionaries(PLAIN, VALUES, max_size=4),
    id=PLAIN,
    token=PLAIN,
    remote_address=PLAIN,
    remote_port=st.integers(0, 65535),
    headers=st.lists(st.tuples(PLAIN, PLAIN), max_size=4).map(lambda pairs: CIMultiDictProxy(CIMultiDict(pairs))),
    query=st.dictionaries(PLAIN, PLAIN | st.lists(PLAIN, max_size=2), max_size=3),
    namespace=PLAIN,
    body=st.binary(max_size=20).filter(lambda body: not body.lstrip().startswith(b"{")),
    wrap_ttl=st.floats(0, 1e9),
    wrap_format=PLAIN,
    client_certificate=st.binary(max_size=20),
    client_chain=st.lists(st.binary(max_size=20), max_size=2).map(tuple),
)


def describe_fields(request: Request) -> dict[str, tuple[type, object]]:
    return {name: (type(getattr(request, name)), getattr(request, name)) for name in Request.__struct_fields__}


@pytest.mark.integration
@given(REQUESTS)
@settings(max_examples=100)
def test_request_round_trips(request_in) -> None:
    decoded = decode_request(encode_request(request_in))
    assert list(decoded.headers.items()) == list(request_in.headers.items())
    decoded.headers = request_in.headers
    assert describe_fields(decoded) == describe_fields(request_in)


def test_non_json_body_is_forwarded_unparsed_with_its_content_type() -> None:
    headers = CIMultiDictProxy(CIMultiDict([("Content-Type", "application/ocsp-request")]))
    request = Request(
        Operation.UPDATE, "pki/ocsp", {}, headers=headers, body=b"0\x03", unread=defer_forwarded_body(b"0\x03")
    )
    assert decode_request(encode_request(request), lambda *arguments: arguments).unread == (
        b"0\x03",
        "application/ocsp-request",
    )


def test_encoding_is_byte_identical_to_the_first_release() -> None:
    sender = {
        "id": "id",
        "token": "t",
        "remote_address": "10.0.0.1",
        "remote_port": 4711,
        "headers": CIMultiDictProxy(CIMultiDict([("X-Vault-Token", "t"), ("x-one", "1"), ("X-One", "2")])),
        "wrap_ttl": 60.0,
        "wrap_format": "jwt",
        "client_certificate": b"\x30\x01",
        "client_chain": (b"\x30\x02",),
    }
    body, query = b'{"data": {"x": 1}}', {"after": "a", "limit": ["1", "2"]}
    write = Request(Operation.UPDATE, "secret/data/a", {"data": {"x": 1}}, body=body, **sender)
    page = Request(Operation.LIST, "secret/", dict(query), query=query, **sender)
    # As commit 3d9ad31 encoded them.
    recorded = {
        "9fa6757064617465ad7365637265742f646174612f61c0a26964a174a831302e302e302e31cd12679392ad582d5661756c742d546f6b"
        "656ea17492a5782d6f6e65a13192a5582d4f6e65a13280a0c4127b2264617461223a207b2278223a20317d7dcb404e000000000000a3"
        "6a7774c402300191c4023002": write,
        "9fa46c697374a77365637265742f82a56166746572a161a56c696d697492a131a132a26964a174a831302e302e302e31cd12679392ad"
        "582d5661756c742d546f6b656ea17492a5782d6f6e65a13192a5582d4f6e65a13282a56166746572a161a56c696d697492a131a132a0"
        "c400cb404e000000000000a36a7774c402300191c4023002": page,
    }
    for text, request in recorded.items():
        assert encode_request(request).hex() == text
        assert describe_fields(decode_request(bytes.fromhex(text))) == describe_fields(request)


def test_decoded_header_names_are_case_insensitive() -> None:
    headers = CIMultiDictProxy(CIMultiDict([("X-One", "1"), ("x-one", "2")]))
    decoded = decode_request(encode_request(Request(Operation.READ, "a", headers=headers)))
    assert decoded.headers["x-ONE"] == "1"
    assert len(decoded.headers) == 2


def test_json_body_is_not_encoded_twice() -> None:
    body = b' {"a": 1, "b": [2.50, 12345678901234567890123]}'
    data = msgspec.json.decode(body)
    for operation in (Operation.UPDATE, Operation.CREATE, Operation.PATCH):
        packed = encode_request(Request(operation, "p", data, body=body))
        assert packed.count(b'"a"') == 1
        assert len(packed) < len(body) + 60
        decoded = decode_request(packed)
        assert (decoded.data, decoded.body) == (data, body)
    # The fields of a read come from the query, not the body.
    decoded = decode_request(encode_request(Request(Operation.READ, "p", {"q": "1"}, body=body)))
    assert decoded.data == {"q": "1"}


def test_create_is_forwarded_as_update_without_pipeline_state() -> None:
    request = Request(Operation.CREATE, "p", {"a": 1})
    request.relative, request.fields, request.index = "x", {"a": 1}, 7
    decoded = decode_request(encode_request(request))
    assert decoded.operation is Operation.UPDATE
    assert (decoded.relative, decoded.fields, decoded.auth, decoded.index) == ("", {}, None, 0)


def test_extra_fields_of_a_newer_node_are_ignored() -> None:
    sent = msgpack.unpackb(encode_request(Request(Operation.READ, "p", id="i")))
    for extra_count in (1, 300):
        assert decode_request(msgpack.packb([*sent, *["new"] * extra_count])) == Request(Operation.READ, "p", id="i")


def test_repr_hides_secrets() -> None:
    request = Request(Operation.UPDATE, "p", {"a": "secret"}, token="secret", body=b"secret", headers={"a": "secret"})
    request.fields = request.secret_data = request.data
    assert "secret" not in f"{request} {request!r} {[request]}"


@pytest.mark.integration
@given(st.binary(max_size=80))
@settings(max_examples=200)
def test_arbitrary_bytes_decode_or_raise_forwarded_message_invalid(data: bytes) -> None:
    with contextlib.suppress(ForwardedMessageInvalid):
        decode_request(data)


def test_request_with_wrong_field_types_is_rejected() -> None:
    fields = msgpack.unpackb(encode_request(Request(Operation.READ, "p")))
    for position in range(len(fields)):
        with pytest.raises(ForwardedMessageInvalid):
            decode_request(msgpack.packb([*fields[:position], [[[1]], {"a": 1}], *fields[position + 1 :]]))
    with pytest.raises(ForwardedMessageInvalid):
        decode_request(msgpack.packb(fields[:-1]))
    bad_body = [*fields]
    bad_body[2], bad_body[10] = None, b"[1]"
    with pytest.raises(ForwardedMessageInvalid):
        decode_request(msgpack.packb(bad_body))


def test_unencodable_or_oversized_request_is_rejected(monkeypatch) -> None:
    deep: list = []
    for _ in range(500_000):  # since Python 3.14, only the size of the stack limits the depth
        deep = [deep]
    for value in ("\ud800", 1 << 70, deep):
        with pytest.raises(ForwardedMessageInvalid):
            encode_request(Request(Operation.READ, "p", {"a": value}))
    monkeypatch.setattr(wire, "PAYLOAD_BYTES_MAX", 200)
    with pytest.raises(ForwardedMessageInvalid):
        encode_request(Request(Operation.UPDATE, "p", {"a": "x" * 200}))
    with pytest.raises(ForwardedMessageInvalid):
        decode_request(bytes(201))


@pytest.mark.integration
@given(
    st.integers(100, 999),
    st.binary(max_size=9),
    PLAIN,
    st.dictionaries(PLAIN.filter(lambda name: name not in {"status", "type", "index"}), PLAIN, max_size=3),
    st.integers(0, 1 << 64),
)
@settings(max_examples=50)
def test_response_round_trips(status, body, content_type, headers, index) -> None:
    response = EncodedResponse(status, body, content_type, headers or None)
    assert unpack_response(pack_response(response, index)) == (response, index)


BAD_HEADERS = (
    {},
    *({"status": status} for status in ("2", "200x", "²00", "-12")),
    *({"status": "200", "index": index} for index in ("", "-1", "x")),
)


@pytest.mark.parametrize("header", BAD_HEADERS)
def test_response_with_an_invalid_status_or_index_is_rejected(header) -> None:
    with pytest.raises(ForwardedMessageInvalid):
        unpack_response(ForwardedResponse(header, b""))
