"""Decoding of request targets, queries and bodies: valid input, invalid input and time bounds."""

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st
from multidict import CIMultiDict, CIMultiDictProxy
from support.harness.edge import decode_body, edge, message
from support.harness.node import running_node

from strongroom_node.http.decode import build_request, extract_token, parse_query, split_target
from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.fields import FORM_BYTES_MAX
from strongroom_node.http.settings import JSONLimits, ListenerSettings
from strongroom_node.http.wire.head import RequestHead

LIMITS = JSONLimits()
FORM = "application/x-www-form-urlencoded"


def get_error_status(call, *arguments):
    with pytest.raises(HTTPLayerError) as raised:
        call(*arguments)
    return raised.value.status


@pytest.mark.parametrize(
    ("target", "path"),
    [
        ("/v1/a", "/v1/a"),
        ("/v1/a%2Fb", "/v1/a/b"),
        ("/v1/%61", "/v1/a"),
        ("/v1/%C3%BC", "/v1/ü"),
        ("/v1/a%20b+c", "/v1/a b+c"),
        ("/v1/%252e%252e/a", "/v1/%2e%2e/a"),
        ("/v1/...", "/v1/..."),
        ("/v1/.a/b.", "/v1/.a/b."),
        ("/v1//a", "/v1//a"),  # the core rejects it with the API's own message
        ("/v1/%zz", "/v1/%zz"),
    ],
)
def test_target_is_split_and_its_path_is_percent_decoded(target, path):
    assert split_target(target) == (path, "")
    assert split_target(target + "?a=%2F?b") == (path, "a=%2F?b")


@pytest.mark.parametrize(
    "target",
    [
        "",
        "*",
        "v1/a",
        "http://n",
        "http://n/v1/a",  # the head parser has already stripped such a prefix
        "http:///v1/a",
        "ftp://n/v1/a",
        "/v1/..",
        "/v1/./a",
        "/v1/%2e%2e/a",
        "/v1/%2E./a",
        "/v1%2f..%2fa",
        "/v1/%00",
        "/v1/a%0d%0aX: b",
        "/v1/%7f",
        "/v1/%C2%85",
        "/v1/%E2%80%A8",
        "/v1/%ff",
        "/v1/%c0%af",  # an overlong slash
        "/v1/%e0%80%ae%e0%80%ae/a",  # overlong dots
        "/v1/%ed%a0%80",  # half of a surrogate pair
        "/v1/%f4%90%80%80",  # beyond Unicode
        "/v1/\udcff",
        "/v1/" + "a" * 4096,
        "/v1/" + "%61" * 4096,
        "/v1/" + "a/" * 128,
        "/v1" + "%2f" * 129,
        "/v1/" + "%" * 60_000,
    ],
)
def test_invalid_target_is_rejected(target):
    assert get_error_status(split_target, target) == 400


def test_query_is_parsed_and_bounded():
    assert parse_query("a=1&b=&a=2&c&a=3&d=%2F+x") == {"a": ["1", "2", "3"], "b": "", "c": "", "d": "/ x"}
    assert parse_query("") == {}
    for query in ("a=%ff", "&".join(f"a{n}=1" for n in range(300)), "&" * 300):
        assert get_error_status(parse_query, query) == 400


@pytest.mark.parametrize("body", [b"", b"null", b"{}", b" {} ", b"\n"[:0]])
def test_empty_body_decodes_to_no_fields(body):
    assert decode_body(body, "", LIMITS) == {}


@pytest.mark.parametrize(
    "body",
    [
        b" ",
        b"[]",
        b"1",
        b'"text"',
        b"true",
        b"{",
        b'{"a":}',
        b'{"a":1,}',
        b"{'a':1}",
        b'{"a":1} x',
        b'{"a":1}{"b":2}',
        b'{"a":NaN}',
        b'{"a":Infinity}',
        b'{"a":-Infinity}',
        b'{"a":1e999}',
        b'{"a":' + b"9" * 10_000 + b"}",
        b'{"a":"\xff"}',
        b'{"\xff":1}',
        b'{"a":"\\ud800"}',
        b'{"a":"\\x"}',
        b'{"a":"\n"}',
        b'{"a":01}',
        b"\xef\xbb\xbf{}",
        b"\x00",
        b'{"a":' * 200_000,
        b"[" * 10_000_000,
    ],
)
def test_invalid_json_body_is_rejected(body):
    assert get_error_status(decode_body, body, "", LIMITS) == 400


def test_errors_do_not_quote_the_body():
    for body in (b'{"password":"hunter2"', b'{"password":hunter2}', b'["hunter2"]', b'{"a":"hunter2\xff"}'):
        with pytest.raises(HTTPLayerError) as raised:
            decode_body(body, "", LIMITS)
        assert "hunter2" not in str(raised.value)


def test_json_and_form_bodies_are_decoded():
    assert decode_body(b'{"a":1,"a":2}', "", LIMITS) == {"a": 2}
    assert decode_body(b'{"a":123456789012345678901234567890}', "", LIMITS) == {"a": 123456789012345678901234567890}
    assert decode_body(b'{"a":1}', "text/plain", LIMITS) == {"a": 1}
    assert decode_body(b' {"a":1}', FORM, LIMITS) == {"a": 1}
    assert decode_body(b"a=1&b=x%20y&a=2", FORM, LIMITS) == {"a": "1,2", "b": "x y"}


@pytest.mark.parametrize("body", [b"a=%ff", b"\xff=1", b"&".join(b"a=1" for _ in range(300))])
def test_invalid_form_is_rejected(body):
    assert get_error_status(decode_body, body, FORM, LIMITS) == 400


def test_oversized_form_is_rejected_with_413():
    assert get_error_status(decode_body, b"a=" + b"x" * FORM_BYTES_MAX, FORM, LIMITS) == 413


def build_nested_body(depth, mark=b"["):
    closing = {b"[": b"]", b'{"a":': b"}"}[mark]
    return b'{"a":' + mark * (depth - 1) + b"1" + closing * (depth - 1) + b"}"


@pytest.mark.parametrize("mark", [b"[", b'{"a":'])
def test_json_nesting_is_limited_to_300_levels(mark):
    decode_body(build_nested_body(300, mark), "", LIMITS)
    assert get_error_status(decode_body, build_nested_body(301, mark), "", LIMITS) == 400
    text = b'{"a":"' + b"[{" * 5000 + b'\\"[[","b":' + b"[],{}," * 0 + b"1}"
    assert len(decode_body(text, "", LIMITS)["a"]) > 10_000  # brackets in a string do not count


@pytest.mark.guarantee(label="G31")
def test_json_string_and_entry_counts_are_limited():
    limits = JSONLimits(depth=10, strings=5, entries=5)
    decode_body(b'{"a":"1","b":"2"}', "", limits)
    assert get_error_status(decode_body, b'{"a":"1","b":"2","c":"3"}', "", limits) == 400
    assert get_error_status(decode_body, b'{"a":[1,2,3,4,5,6,7]}', "", limits) == 400
    assert get_error_status(decode_body, b'{"a":[[],[],[],[],[],[]]}', "", limits) == 400
    assert decode_body(b'{"a":",,,,,,,,,,,,,,,,,,"}', "", limits)  # commas and quotes in a string do not count
    assert decode_body(b'{"a":"' + b'\\"' * 50 + b'"}', "", limits)
    assert decode_body(b'{"a":[1,2,3,4,5,6,7],"b":["","","","","",""]}', "", JSONLimits(10, 0, 0))


MEGA = 1 << 20
HOSTILE = {
    "an open string of escaped quotes": b'{"a":[' + b"[]," * 400 + b'"' + b'\\"' * (4 * MEGA),
    "one that ends in a backslash": b'{"a":[' + b"[]," * 400 + b'"' + b'\\"' * (2 * MEGA) + b"\\",
    "backslashes": b'{"a":[' + b"[]," * 400 + b'"' + b"\\" * (8 * MEGA + 1),
    "quotes": b'{"a":' + b'"' * (8 * MEGA),
    "brackets that close": b"[]" * (4 * MEGA),
    "braces": b'{"a":{}' + b"{}" * (4 * MEGA),
    "commas": b'{"a":[1' + b",1" * (4 * MEGA) + b"]}",
    "short strings": b'{"a":[""' + b',""' * (3 * MEGA) + b"]}",
    "digits": b'{"a":' + b"9" * (8 * MEGA) + b"}",
    "blanks": b" " * (8 * MEGA),
    "closing": b"]" * (8 * MEGA),
}


@pytest.mark.parametrize("body", HOSTILE.values(), ids=HOSTILE)
@pytest.mark.usefixtures("without_gc")
def test_pathological_bodies_are_rejected_in_linear_time(body):
    """8 MiB in well under a second of CPU; anything quadratic would take hours. The scans are native code."""
    before = time.thread_time()
    assert get_error_status(decode_body, body, "", LIMITS) == 400
    assert time.thread_time() - before < 2


@pytest.mark.parametrize(
    "path", ["/v1/" + "a" * 65_000, "/v1/" + "a/" * 32_000, "/v1/" + "%61" * 21_000, "/v1" + "/" * 65_000]
)
@pytest.mark.usefixtures("without_gc")
async def test_path_of_64_kib_is_rejected_quickly(path):
    """Needs a clock: the HTTP parser and the regular expressions are native code."""
    async with edge() as node:
        client = await node.connect()
        before = time.thread_time()
        response = await client.get(path)
        assert time.thread_time() - before < 0.5
        assert response.status == 400
        assert response.errors[0].startswith("path too long")
        assert await client.is_alive()


def build_head(method, *headers):
    return RequestHead(method, "/", CIMultiDictProxy(CIMultiDict(headers)), 0, keeps_alive=True)


def parse_request(method, path="a/b", query="", body=b"", headers=()):
    return build_request(build_head(method, *headers), body, path, query, ListenerSettings(), ("10.0.0.1", 5))


def test_token_is_taken_from_the_vault_header_before_the_bearer_header():
    def extract(*headers):
        return extract_token(build_head("GET", *headers).headers)

    assert extract() == ""
    assert extract(("x-vault-token", "a"), ("Authorization", "Bearer b")) == "a"
    assert extract(("X-Vault-Token", ""), ("Authorization", "bearer  b ")) == "b"
    assert extract(("Authorization", "Basic b")) == ""
    assert extract(("Authorization", "Bearer")) == ""


@pytest.mark.parametrize(
    ("method", "query", "operation", "path", "data"),
    [
        ("GET", "", "read", "a/b", {}),
        ("GET", "version=2", "read", "a/b", {"version": "2"}),
        ("GET", "list=true&after=x", "list", "a/b/", {"after": "x"}),
        ("GET", "list=1", "list", "a/b/", {}),
        ("GET", "list=false", "read", "a/b", {"list": "false"}),
        ("GET", "list=true&list=false", "list", "a/b/", {}),
        ("GET", "scan=true", "scan", "a/b/", {}),
        ("GET", "help=1", "help", "a/b", {}),
        ("LIST", "", "list", "a/b/", {}),
        ("SCAN", "", "scan", "a/b/", {}),
        ("HELP", "", "help", "a/b", {}),
        ("HEAD", "list=true", "header", "a/b", {"list": "true"}),
        ("DELETE", "versions=1", "delete", "a/b", {"versions": "1"}),
        ("POST", "x=1", "update", "a/b", {}),
        ("PUT", "", "update", "a/b", {}),
    ],
)
def test_method_and_query_select_the_operation(method, query, operation, path, data):
    request = parse_request(method, query=query)
    assert (request.operation, request.path, request.data) == (operation, path, data)
    assert (request.remote_address, request.remote_port) == ("10.0.0.1", 5)


@pytest.mark.parametrize(
    ("method", "path", "query", "headers", "status"),
    [
        ("GET", "a", "list=maybe", (), 400),
        ("POST", "a/", "", (), 400),
        ("PATCH", "a", "", (), 415),
        ("PATCH", "a", "", (("Content-Type", "application/json"),), 415),
        ("OPTIONS", "a", "", (), 405),
        ("GET", "a", "", (("X-Vault-Wrap-TTL", "soon"),), 400),
        ("GET", "a", "", (("X-Vault-Wrap-TTL", "-5"),), 400),
        ("GET", "a", "", (("X-Vault-Wrap-TTL", "9" * 5000),), 400),
    ],
)
def test_invalid_request_is_rejected_with_its_status(method, path, query, headers, status):
    assert get_error_status(parse_request, method, path, query, b"", headers) == status


async def test_content_type_wrapping_and_namespace_headers_are_parsed():
    request = parse_request(
        "PATCH", headers=[("Content-Type", "application/merge-patch+json; charset=utf-8")], body=b'{"a":1}'
    )
    assert (request.operation, request.data, request.body) == ("patch", {}, b'{"a":1}')
    assert await request.unread.decode(is_authenticated=True) == {"a": 1}
    request = parse_request("GET", headers=[("X-Vault-Wrap-TTL", "5m"), ("X-Vault-Wrap-Format", "jwt")])
    assert (request.wrap_ttl, request.wrap_format) == (300, "jwt")
    assert parse_request("GET", headers=[("X-Vault-Namespace", "/root/")]).namespace == ""
    assert parse_request("GET", headers=[("X-Vault-Namespace", "/n/m/")]).namespace == "n/m"
    assert parse_request("GET", headers=[("X-Vault-Namespace", "n//m///o/")]).namespace == "n/m/o"


def expect_400(error):
    assert error.status == 400


@pytest.mark.integration
@given(st.text(max_size=60).map(lambda text: "/" + text) | st.text("/.%2eEfF?a\x00é", max_size=60))
def test_arbitrary_target_decodes_to_a_safe_path_or_is_rejected_with_400(target):
    try:
        path, _ = split_target(target)
    except HTTPLayerError as error:
        expect_400(error)
        return
    assert path.startswith("/")
    assert not {".", ".."} & set(path.split("/"))
    path.encode()


@pytest.mark.guarantee(label="G62")
@given(st.binary(max_size=200) | st.text('{}[]",:\\ue8d0', max_size=200).map(str.encode), st.sampled_from(["", FORM]))
def test_arbitrary_body_decodes_to_a_dict_or_is_rejected_with_400(body, content_type):
    try:
        assert isinstance(decode_body(body, content_type, JSONLimits(3, 5, 5)), dict)
    except HTTPLayerError as error:
        expect_400(error)


async def test_invalid_text_never_causes_a_500():
    """The core must be able to handle any header, path and body that the HTTP layer accepts."""
    async with running_node() as real, edge(real.core) as node:
        for data in (
            message("GET", "/v1/secret/data/a").replace(b"Host: node", b"Host: node\r\nX-Vault-Token: \xff"),
            message("GET", "/v1/secret/data/a", "X-Vault-Token: \u00fc"),
            message("GET", "/v1/secret/data/%ed%a0%80", "X-Vault-Token: root"),
            message("GET", "/v1/secret/data/%ef%bf%bf", "X-Vault-Token: root"),
            message("POST", "/v1/secret/data/a", "X-Vault-Token: root", body=b'{"data":{"a":"\xff"}}'),
            message(
                "POST", "/v1/secret/data/a", "X-Vault-Token: root", body=b'{"data":[' + b"[" * 290 + b"]" * 290 + b"]}"
            ),
            message("POST", "/v1/secret/data/a", "X-Vault-Token: root", body=build_nested_body(300)),
        ):
            client = await node.connect()
            assert (await client.request(data)).status < 500
