"""Requests that a caller would like us to send in their place."""

import json

import pytest
from support.servers.moto import ANYBODY, encoded, proof

from strongroom_node.auth.aws.caller import STS, parse_signed_request
from strongroom_node.auth.aws.engine import ClientConfig
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import decode_base64

ID = "X-Vault-AWS-IAM-Server-ID"


def headers_of(given):
    return json.loads(decode_base64(given["iam_request_headers"]))


def test_what_is_sent_is_what_was_signed():
    given = proof(ANYBODY, **{ID: "vault.test"})
    sent = parse_signed_request(given, ClientConfig(iam_server_id_header_value="vault.test"))
    assert (sent.url, sent.body) == (STS, b"Action=GetCallerIdentity&Version=2011-06-15")
    assert sent.headers == {name.lower(): value for name, value in headers_of(given).items()}


def test_headers_come_in_three_forms():
    given = proof(ANYBODY)
    plain = headers_of(given)
    first = parse_signed_request(given, ClientConfig())
    for form in (plain, {name: [value] for name, value in plain.items()}, json.dumps(plain)):
        assert parse_signed_request({**given, "iam_request_headers": form}, ClientConfig()) == first


def test_what_was_not_signed_is_not_sent():
    given = proof(ANYBODY)
    more = {
        "Accept": "application/json",
        "X-Forwarded-For": "127.0.0.1",
        "Cookie": "a=b",
        "Transfer-Encoding": "chunked",
    }
    sent = parse_signed_request({**given, "iam_request_headers": {**headers_of(given), **more}}, ClientConfig())
    assert sent == parse_signed_request(given, ClientConfig())


def refused(given, client=None, **changes):
    with pytest.raises(BadRequest) as caught:
        parse_signed_request({**given, **changes}, client or ClientConfig())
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
def test_only_one_question_is_asked(body):
    assert "only the GetCallerIdentity" in refused(proof(ANYBODY, body=body))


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
def test_urls_that_lead_elsewhere(url):
    changed = {"iam_request_url": encoded(url.encode())}
    assert "iam_request_url" in refused(proof(ANYBODY), **changed)


def test_a_host_header_that_leads_elsewhere():
    given = proof(ANYBODY)
    headers = {**headers_of(given), "Host": "attacker.test"}
    assert "iam_request_url" in refused(given, iam_request_headers=headers)
    assert "iam_request_url" in refused(proof(ANYBODY, url="https://attacker.test/"))


def test_where_it_goes_is_the_operators_choice():
    given = proof(ANYBODY, url="https://sts.eu-west-1.amazonaws.com/", region="eu-west-1")
    assert parse_signed_request(given, ClientConfig()).url == STS
    assert parse_signed_request(given, ClientConfig(sts_endpoint="https://proxy.test")).url == "https://proxy.test"
    assert parse_signed_request(
        proof(ANYBODY, url="https://proxy.test/"), ClientConfig(sts_endpoint="https://proxy.test")
    )
    follows = ClientConfig(use_sts_region_from_client=True)
    assert parse_signed_request(given, follows).url == "https://sts.eu-west-1.amazonaws.com"
    china = proof(ANYBODY, url="https://sts.cn-north-1.amazonaws.com.cn/", region="cn-north-1")
    assert parse_signed_request(china, follows).url == "https://sts.cn-north-1.amazonaws.com.cn"
    sovereign = proof(ANYBODY, url="https://sts.eusc-de-east-1.amazonaws.eu/", region="eusc-de-east-1")
    assert parse_signed_request(sovereign, follows).url == "https://sts.eusc-de-east-1.amazonaws.eu"
    assert parse_signed_request(sovereign, ClientConfig(sts_endpoint="https://proxy.test")).url == "https://proxy.test"
    for region in ("s3", "x/../y", "eu-west-1.attacker.test#", "us-east"):
        assert "Authorization" in refused(proof(ANYBODY, region=region), follows)


def test_a_request_for_another_server_is_no_proof():
    client = ClientConfig(iam_server_id_header_value="prod.test")
    assert "missing header" in refused(proof(ANYBODY), client)
    assert "another server" in refused(proof(ANYBODY, **{ID: "dev.test"}), client)
    given = proof(ANYBODY)
    assert "wasn't signed" in refused(given, client, iam_request_headers={**headers_of(given), ID: "prod.test"})
    headers = headers_of(proof(ANYBODY, **{ID: "dev.test"}))
    for smuggled in (
        {**headers, ID.lower(): "prod.test"},
        {**headers, ID: ["dev.test", "prod.test"]},
        {**headers, ID: "prod.test\r\nX: y"},
    ):
        assert "one plain value" in refused(given, client, iam_request_headers=smuggled)


def test_headers_that_may_not_be_signed():
    given = proof(ANYBODY, Accept="application/json")
    assert "invalid request header: accept" in refused(given)
    assert (
        parse_signed_request(given, ClientConfig(allowed_sts_header_values=("Accept",))).headers["accept"]
        == "application/json"
    )
    given = proof(ANYBODY, **{"Content-Type": "application/x-amz-json-1.1"})
    assert "Content-Type" in refused(given)


@pytest.mark.parametrize("headers", ["", "{", "[]", "e30", {}, [], 5, {"a": 5}, "[" * 5000, "{" * 5000, "ä"])
def test_headers_that_are_none(headers):
    refused(proof(ANYBODY), iam_request_headers=headers)


def test_other_methods_and_signatures():
    given = proof(ANYBODY)
    assert "POST" in refused(given, iam_http_request_method="GET")
    assert "base64" in refused(given, iam_request_body="%%%")
    right = headers_of(given)["Authorization"]
    for wrong in (
        right.replace("/sts/", "/iam/"),
        right.replace("AWS4-HMAC-SHA256", "AWS4-HMAC-SHA256 "),
        right.replace("SignedHeaders=", "SignedHeaders=a, SignedHeaders="),
        right + ", Signature=0",
        "Bearer x",
    ):
        assert "Authorization" in refused(given, iam_request_headers={**headers_of(given), "Authorization": wrong})


def test_headers_are_few_and_short():
    """Anybody may send them, and no other limit holds for what stands in base64."""
    given = proof(ANYBODY)
    lists = encoded(b'{"a":[' + b"[]," * 200_000 + b"[]]}")
    assert "characters" in refused(given, iam_request_headers=lists)
    assert "more than 100 headers" in refused(given, iam_request_headers=dict.fromkeys(map(str, range(101)), ""))
