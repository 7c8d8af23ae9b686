"""The headers that the broker sends, for any that it receives."""

import h11
import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.broker.headers import KeyPlacement, build_caller_response, build_upstream_request, has_body
from strongroom_node.broker.targets import Authority

NAMES = st.sampled_from(
    [
        "Authorization",
        "AUTHORIZATION",
        "X-Api-Key",
        "x_api_key",
        "Accept-Encoding",
        "Proxy-Authorization",
        "Range",
        "Connection",
        "connection",
        "Keep-Alive",
        "TE",
        "Upgrade",
        "Expect",
        "Accept",
        "X-Other",
        "content_length",
    ]
)
VALUES = st.sampled_from(
    ["a", "gzip", "bytes=0-1", "close", "Authorization", "x-api-key, accept-encoding", "Host,Content-Length", "X-Other"]
)
HEADERS = st.lists(st.tuples(NAMES, VALUES), max_size=8)
PLACEMENTS = st.sampled_from([KeyPlacement(), KeyPlacement("X-API-Key", ""), KeyPlacement(username="git")])


def list_normalized(head):
    return [(name.replace(b"_", b"-"), value) for name, value in head.headers]


@given(HEADERS, PLACEMENTS, st.sampled_from([("Content-Length", "3"), ("Transfer-Encoding", "chunked")]))
def test_upstream_gets_one_key_host_encoding_and_framing_whatever_the_caller_sends(headers, placement, framing):
    credential = placement.build_credential("key")
    request = h11.Request(method="POST", target="/a", headers=[("Host", "A.:443"), *headers, framing])
    sent = list_normalized(build_upstream_request(request, Authority("a", 443), credential))
    own = [
        (b"host", b"a"),
        (framing[0].lower().encode(), framing[1].encode()),
        (b"accept-encoding", b"identity"),
        (credential.header[0].lower(), credential.header[1]),
    ]
    assert [header for header in sent if header[0] in {*dict(own), b"content-length"}] == own
    assert not {b"connection", b"keep-alive", b"te", b"upgrade", b"expect", b"proxy-authorization"} & dict(sent).keys()
    assert (b"range", b"bytes=0-1") not in sent
    assert [header for header in sent if header[0] == b"accept"] == [
        header for header in request.headers if header[0] == b"accept"
    ]


@given(st.lists(st.tuples(st.text("ab", min_size=1), st.text("ab"))), st.text("ab"), st.text("ab", min_size=3))
def test_no_part_of_a_response_head_contains_the_key(headers, reason, key):
    response = h11.Response(status_code=200, reason=reason, headers=headers)
    head = build_caller_response(response, [key.encode()], is_last=False)
    assert len(head.headers) == len(headers)
    assert key.encode() not in h11.Connection(h11.SERVER).send(head)


@pytest.mark.parametrize(
    ("placement", "header"),
    [
        (KeyPlacement(), (b"Authorization", b"Bearer key")),
        (KeyPlacement(username="git"), (b"Authorization", b"Basic Z2l0OmtleQ==")),
        (KeyPlacement("X-Key", ""), (b"X-Key", b"key")),
        (KeyPlacement("Authorization", "token "), (b"Authorization", b"token key")),
    ],
)
def test_credential_has_its_header_and_no_key_in_its_repr(placement, header):
    credential = placement.build_credential("key")
    assert credential.header == header
    assert "key" not in repr(credential)


def test_basic_form_is_masked_without_its_padding_too():
    assert b"Z2l0OmtleQ" in KeyPlacement(username="git").build_credential("key").secrets


def test_range_of_items_and_headers_that_only_mention_bytes_are_forwarded():
    headers = [(b"host", b"a"), (b"range", b"0-9"), (b"x-unit", b"bytes")]
    request = h11.Request(method="GET", target="/", headers=headers)
    assert (
        build_upstream_request(request, Authority("a", 443), KeyPlacement().build_credential("k")).headers[1]
        == headers[1]
    )
    assert (
        headers[2] in build_upstream_request(request, Authority("a", 443), KeyPlacement().build_credential("k")).headers
    )


def test_numeric_key_leaves_the_content_length_valid():
    response = h11.Response(status_code=200, headers=[("Content-Length", "12")])
    assert list(build_caller_response(response, [b"12"], is_last=False).headers) == [(b"content-length", b"12")]


def test_length_of_zero_is_no_body():
    assert not has_body(h11.Request(method="GET", target="/", headers=[("Host", "a"), ("Content-Length", "0")]))
