"""Validation of the signed STS request that a caller sends for the node to forward."""

import json

import pytest
from support.servers.moto import ANYBODY, encoded, sign_login_request

from strongroom_node.auth.aws.caller import DEFAULT_STS_URL, parse_signed_request
from strongroom_node.auth.aws.engine import ClientConfig
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64

ID = "X-Vault-AWS-IAM-Server-ID"


def decode_headers(signed):
    return json.loads(decode_base64(signed["iam_request_headers"]))


def test_forwarded_request_equals_the_signed_request():
    signed = sign_login_request(ANYBODY, **{ID: "vault.test"})
    sent = parse_signed_request(signed, ClientConfig(iam_server_id_header_value="vault.test"))
    assert (sent.url, sent.body) == (DEFAULT_STS_URL, b"Action=GetCallerIdentity&Version=2011-06-15")
    assert sent.headers == {name.lower(): value for name, value in decode_headers(signed).items()}


def test_headers_are_accepted_as_map_lists_or_json():
    signed = sign_login_request(ANYBODY)
    plain = decode_headers(signed)
    first = parse_signed_request(signed, ClientConfig())
    for form in (plain, {name: [value] for name, value in plain.items()}, json.dumps(plain)):
        assert parse_signed_request({**signed, "iam_request_headers": form}, ClientConfig()) == first


def test_unsigned_headers_are_not_forwarded():
    signed = sign_login_request(ANYBODY)
    unsigned = {
        "Accept": "application/json",
        "X-Forwarded-For": "127.0.0.1",
        "Cookie": "a=b",
        "Transfer-Encoding": "chunked",
    }
    sent = parse_signed_request(
        {**signed, "iam_request_headers": {**decode_headers(signed), **unsigned}}, ClientConfig()
    )
    assert sent == parse_signed_request(signed, ClientConfig())


def expect_rejection(signed, client=None, **changes):
    with pytest.raises(BadRequest) as caught:
        parse_signed_request({**signed, **changes}, client or ClientConfig())
    return caught.value.messages[0]


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"Action=GetCallerIdentity",
        b"Action=GetCallerIdentity&Version=2011-06-15&Action=AssumeRole",
        b"Action=AssumeRole&Action=GetCallerIdentity&Version=2011-06-15",
        b"Action=GetCallerIdentity&Version=2011-06-15&X=1",
        b"Action=GetCallerIdentity&Version=2011-06-15\n",
        b"Action=GetSessionToken&Version=2011-06-15",
        b"action=GetCallerIdentity&Version=2011-06-15",
    ],
)
def test_only_get_caller_identity_is_forwarded(body):
    assert "only the GetCallerIdentity" in expect_rejection(sign_login_request(ANYBODY, body=body))


@pytest.mark.parametrize(
    "url",
    [
        "https://attacker.test/",
        "https://sts.amazonaws.com.attacker.test/",
        "https://sts.amazonaws.com@attacker.test/",
        "https://attacker.test/?sts.amazonaws.com",
        "https://sts.amazonaws.com/?Action=AssumeRole",
        "https://sts.amazonaws.com/other",
        "https://sts.amazonaws.com/#a",
        "https://sts.s3.amazonaws.com/",
        "https://ec2.eu-west-1.amazonaws.com/",
        "http://169.254.169.254/latest/",
        "https://[",
        "",
    ],
)
def test_url_other_than_sts_is_rejected(url):
    changed = {"iam_request_url": encoded(url.encode())}
    assert "iam_request_url" in expect_rejection(sign_login_request(ANYBODY), **changed)


def test_host_header_other_than_sts_is_rejected():
    signed = sign_login_request(ANYBODY)
    headers = {**decode_headers(signed), "Host": "attacker.test"}
    assert "iam_request_url" in expect_rejection(signed, iam_request_headers=headers)
    assert "iam_request_url" in expect_rejection(sign_login_request(ANYBODY, url="https://attacker.test/"))


def test_sts_endpoint_is_chosen_by_the_mount_config():
    signed = sign_login_request(ANYBODY, url="https://sts.eu-west-1.amazonaws.com/", region="eu-west-1")
    assert parse_signed_request(signed, ClientConfig()).url == DEFAULT_STS_URL
    assert parse_signed_request(signed, ClientConfig(sts_endpoint="https://proxy.test")).url == "https://proxy.test"
    assert parse_signed_request(
        sign_login_request(ANYBODY, url="https://proxy.test/"), ClientConfig(sts_endpoint="https://proxy.test")
    )
    follows = ClientConfig(use_sts_region_from_client=True)
    assert parse_signed_request(signed, follows).url == "https://sts.eu-west-1.amazonaws.com"
    china = sign_login_request(ANYBODY, url="https://sts.cn-north-1.amazonaws.com.cn/", region="cn-north-1")
    assert parse_signed_request(china, follows).url == "https://sts.cn-north-1.amazonaws.com.cn"
    sovereign = sign_login_request(ANYBODY, url="https://sts.eusc-de-east-1.amazonaws.eu/", region="eusc-de-east-1")
    assert parse_signed_request(sovereign, follows).url == "https://sts.eusc-de-east-1.amazonaws.eu"
    assert parse_signed_request(sovereign, ClientConfig(sts_endpoint="https://proxy.test")).url == "https://proxy.test"
    for region in ("s3", "x/../y", "eu-west-1.attacker.test#", "us-east"):
        assert "Authorization" in expect_rejection(sign_login_request(ANYBODY, region=region), follows)


def test_server_id_header_must_be_signed_and_match():
    client = ClientConfig(iam_server_id_header_value="prod.test")
    assert "missing header" in expect_rejection(sign_login_request(ANYBODY), client)
    assert "the value does not match" in expect_rejection(sign_login_request(ANYBODY, **{ID: "dev.test"}), client)
    signed = sign_login_request(ANYBODY)
    assert "wasn't signed" in expect_rejection(
        signed, client, iam_request_headers={**decode_headers(signed), ID: "prod.test"}
    )
    headers = decode_headers(sign_login_request(ANYBODY, **{ID: "dev.test"}))
    for smuggled in (
        {**headers, ID.lower(): "prod.test"},
        {**headers, ID: ["dev.test", "prod.test"]},
        {**headers, ID: "prod.test\r\nX: y"},
    ):
        assert "single printable ASCII value" in expect_rejection(signed, client, iam_request_headers=smuggled)


def test_unlisted_signed_header_is_rejected():
    signed = sign_login_request(ANYBODY, Accept="application/json")
    assert "invalid request header: accept" in expect_rejection(signed)
    assert (
        parse_signed_request(signed, ClientConfig(allowed_sts_header_values=("Accept",))).headers["accept"]
        == "application/json"
    )
    signed = sign_login_request(ANYBODY, **{"Content-Type": "application/x-amz-json-1.1"})
    assert "Content-Type" in expect_rejection(signed)


@pytest.mark.parametrize("headers", ["", "{", "[]", "e30", {}, [], 5, {"a": 5}, "[" * 5000, "{" * 5000, "ä"])
def test_malformed_headers_are_rejected(headers):
    expect_rejection(sign_login_request(ANYBODY), iam_request_headers=headers)


def test_wrong_method_body_encoding_or_authorization_is_rejected():
    signed = sign_login_request(ANYBODY)
    assert "POST" in expect_rejection(signed, iam_http_request_method="GET")
    assert "base64" in expect_rejection(signed, iam_request_body="%%%")
    valid = decode_headers(signed)["Authorization"]
    for wrong in (
        valid.replace("/sts/", "/iam/"),
        valid.replace("AWS4-HMAC-SHA256", "AWS4-HMAC-SHA256 "),
        valid.replace("SignedHeaders=", "SignedHeaders=a, SignedHeaders="),
        valid + ", Signature=0",
        "Bearer x",
    ):
        assert "Authorization" in expect_rejection(
            signed, iam_request_headers={**decode_headers(signed), "Authorization": wrong}
        )


def test_header_count_and_size_are_limited():
    """The caller is unauthenticated, and no other limit applies to base64 content."""
    signed = sign_login_request(ANYBODY)
    lists = encoded(b'{"a":[' + b"[]," * 200_000 + b"[]]}")
    assert "characters" in expect_rejection(signed, iam_request_headers=lists)
    assert "more than 100 headers" in expect_rejection(
        signed, iam_request_headers=dict.fromkeys(map(str, range(101)), "")
    )
