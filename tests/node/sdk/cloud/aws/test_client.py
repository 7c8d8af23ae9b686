"""Calls to AWS APIs, and the classification of their responses."""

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


async def call_assume_role(address, **parameters):
    return await AWS(ANYBODY, lambda: 0.0).call("sts", address, "eu-west-1", "AssumeRole", **parameters)


async def test_request_is_signed_and_its_response_is_parsed(server):
    keys = "<Credentials><AccessKeyId>A</AccessKeyId><SecretAccessKey>S</SecretAccessKey><SessionToken>T</SessionToken>"
    server.add_response("POST", "/", f"<R xmlns='x'>{keys}</Credentials></R>".encode(), 200)
    credentials = parse_temporary_credentials(await call_assume_role(server.address, RoleArn="a&b"))
    assert (credentials.access_key, credentials.secret_key, credentials.session_token) == ("A", "S", "T")
    request = server.requests[-1]
    assert request.body == b"Action=AssumeRole&Version=2011-06-15&RoleArn=a%26b"
    assert "/19700101/eu-west-1/sts/aws4_request" in request.headers["Authorization"]


@pytest.mark.parametrize(
    ("code", "reason"),
    [("NoSuchEntity", "for NoSuchEntity"), ("SignatureDoesNotMatch", ""), ("IncompleteSignature", "")],
)
async def test_error_response_has_its_reason_but_omits_the_signed_request(server, code, reason):
    server.add_response("POST", "/", ERROR.format(code, code).encode(), 400)
    with pytest.raises(AWSErrorResponse, match=f"AWS rejected AssumeRole: {code}") as raised:
        await call_assume_role(server.address)
    assert (raised.value.code, raised.value.reason) == (code, reason)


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
async def test_throttling_and_server_errors_and_malformed_responses_raise_aws_unavailable(
    server, status, body, is_throttled
):
    server.add_response("POST", "/", body.encode(), status)
    with pytest.raises(AWSUnavailable) as raised:
        await call_assume_role(server.address)
    assert raised.value.is_throttled is is_throttled


async def test_unreachable_endpoint_raises_aws_unavailable():
    with pytest.raises(AWSUnavailable, match="AWS is unreachable: cannot connect"):
        await call_assume_role(f"http://127.0.0.1:{free_port()}")
