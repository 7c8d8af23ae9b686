"""The preview of a head exists only where every parser agrees on the length."""

import pytest
from support.harness.edge import message

from strongroom_node.http.wire.head_preview import BODY_BYTES_MAX, HEAD_BYTES_MAX, preview_head


def preview(*headers, target="/v1/kv/a", address="app", credential="X-Vault-Token: a"):
    return preview_head(message("PUT", target, credential, *headers), address)


def test_preview_has_the_route_and_the_length():
    head = preview("x-vault-NAMESPACE: team", "content-length:12", "Connection: Keep-Alive", target="/v1/kv/a?b=c")
    assert (head.method, head.path, head.namespace, head.body_bytes) == (b"PUT", "kv/a", "team", 12)
    assert preview().body_bytes == 0


@pytest.mark.parametrize(
    "headers",
    [
        ("Transfer-Encoding: chunked",),
        ("Content-Length: 1", "transfer-encoding:\tchunked"),
        ("Content-Length: 1", "Content-Length: 1"),
        ("Content-Length: +1",),
        ("Content-Length: 1, 1",),
        ("Content-Length: 1_0",),
        ("Content-Length:\t1",),
        ("Content-Length:",),
        ("Content-Length: " + "1" * 5000,),
        (f"Content-Length: {BODY_BYTES_MAX + 1}",),
        ("Expect: 100-continue",),
        ("Upgrade: websocket",),
        ("Connection: close",),
        ("Origin: https://example.com",),
    ],
    ids=lambda headers: headers[-1][:30],
)
def test_request_with_unusual_framing_has_no_preview(headers):
    assert preview(*headers) is None


@pytest.mark.parametrize("credential", ["A: b", "X-Vault-Token:", "X-Vault-Inline-Auth-Path: auth/ldap/login/a"])
def test_request_without_a_token_has_no_preview(credential):
    assert preview(credential=credential) is None


@pytest.mark.parametrize(
    "head",
    [
        message("PUT", "/v1/a", "Content-Length : 5"),
        message("PUT", "/v1/a", "A: b\nContent-Length: 5"),
        message("PUT", "/v1/a", "A: b\rContent-Length: 5"),
        message("PUT", "/v1/a", "A: b", " Content-Length: 5"),
        message("PUT", "/v1/a", "A: é"),
        message("PUT", "/v1/a", "A: " + "b" * HEAD_BYTES_MAX),
        message("HEAD", "/v1/a"),
        message("GET", "/ui/"),
        b"GET /v1/a HTTP/1.0\r\n\r\n",
        b"",
    ],
    ids=lambda head: repr(head[-30:]),
)
def test_other_heads_have_no_preview(head):
    assert preview_head(head.replace(b"\r\n", b"\r\nX-Vault-Token: a\r\n", 1), "app") is None


def test_callers_differ_by_address_token_and_forwarded_address():
    callers = [
        preview(),
        preview(address="other"),
        preview(credential="X-Vault-Token: b"),
        preview(credential="Authorization: Bearer c"),
        preview("X-Forwarded-For: 192.0.2.1"),
    ]
    assert len({caller.caller_hash for caller in callers}) == len(callers)
    assert preview("User-Agent: go", target="/v1/kv/b").caller_hash == callers[0].caller_hash
