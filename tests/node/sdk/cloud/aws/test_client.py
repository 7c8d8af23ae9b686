"""Calls of AWS' APIs, and what their answers mean."""

import pytest
from support.fakes.vault import running_fake
from support.servers.moto import ANYBODY
from support.servers.server import free_port

from strongroom_node.sdk.cloud.aws.client import AWS, AWSErrorResponse, AWSUnavailable, parse_temporary_credentials

ERROR = "<ErrorResponse xmlns='x'><Error><Code>{}</Code><Message>for {}</Message></Error></ErrorResponse>"


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def ask(address, **parameters):
    return await AWS(ANYBODY, lambda: 0.0).request("sts", address, "eu-west-1", "AssumeRole", **parameters)


async def test_an_answer(server):
    keys = "<Credentials><AccessKeyId>A</AccessKeyId><SecretAccessKey>S</SecretAccessKey><SessionToken>T</SessionToken>"
    server.answer("POST", "/", f"<R xmlns='x'>{keys}</Credentials></R>".encode(), 200)
    made = parse_temporary_credentials(await ask(server.address, RoleArn="a&b"))
    assert (made.access_key, made.secret_key, made.session_token) == ("A", "S", "T")
    asked = server.asked[-1]
    assert asked.body == b"Action=AssumeRole&Version=2011-06-15&RoleArn=a%26b"
    assert "/19700101/eu-west-1/sts/aws4_request" in asked.headers["Authorization"]


@pytest.mark.parametrize(
    ("code", "reason"),
    [("NoSuchEntity", "for NoSuchEntity"), ("SignatureDoesNotMatch", ""), ("IncompleteSignature", "")],
)
async def test_a_refusal_has_its_reason_but_no_signed_request(server, code, reason):
    server.answer("POST", "/", ERROR.format(code, code).encode(), 400)
    with pytest.raises(AWSErrorResponse, match=f"AWS rejected AssumeRole: {code}") as refused:
        await ask(server.address)
    assert (refused.value.code, refused.value.reason) == (code, reason)


@pytest.mark.parametrize(
    ("status", "body", "is_throttled"),
    [
        (400, ERROR.format("Throttling", ""), True),
        (503, ERROR.format("ServiceUnavailable", ""), False),
        (400, "<html>", False),
        (200, "<!DOCTYPE x><R/>", False),
        (400, ERROR.format("<b/>", ""), False),
    ],
)
async def test_not_now(server, status, body, is_throttled):
    server.answer("POST", "/", body.encode(), status)
    with pytest.raises(AWSUnavailable) as away:
        await ask(server.address)
    assert away.value.is_throttled is is_throttled


async def test_nobody_answers():
    with pytest.raises(AWSUnavailable, match="AWS is unreachable: cannot connect"):
        await ask(f"http://127.0.0.1:{free_port()}")
