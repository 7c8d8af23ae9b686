"""Root and lease configuration of the aws engine: keys, endpoints, regions and outages."""

import pytest
from botocore.exceptions import CredentialRetrievalError
from support.servers.server import free_port

from strongroom_node.engines.aws.engine import RootConfig
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable

pytestmark = pytest.mark.integration

KEYS = {"access_key": "AKIA", "secret_key": "s3cret"}


async def test_config_read_omits_the_secret_key(node):
    await node.request("update", "aws/config/root", region="eu-west-1", **KEYS)
    data = (await node.request("read", "aws/config/root")).data
    assert (data["access_key"], data["region"], data["max_retries"]) == ("AKIA", "eu-west-1", -1)
    assert "secret_key" not in data
    assert "unix_time" in data["username_template"]


async def test_secret_key_is_required_only_when_the_access_key_changes(node):
    await node.request("update", "aws/config/root", region="eu-west-1", **KEYS)
    await node.request("update", "aws/config/root", region="eu-west-2", access_key="AKIA")
    assert (await node.request("read", "aws/config/root")).data["region"] == "eu-west-2"
    assert "provided together" in str(await node.expect_error("update", "aws/config/root", access_key="AKIB"))


async def test_omitted_fields_keep_their_values(node):
    settings = {"region": "eu-west-1", "iam_endpoint": "127.0.0.1:1", "username_template": "{{ random 40 }}"}
    await node.request("update", "aws/config/root", **settings, **KEYS)
    await node.request("update", "aws/config/root", max_retries=2)
    root = node.core.components.router.find("aws/").engine.get_root_config()
    assert root == RootConfig(max_retries=2, **settings, **KEYS)


async def test_an_endpoint_without_a_scheme_means_https(node, aws):
    await node.request("update", "aws/config/root", sts_endpoint=aws.address.removeprefix("http://"))
    await node.request("update", "aws/roles/session", credential_type="session_token")
    assert "TLS handshake" in (await node.expect_error("read", "aws/creds/session")).messages[0]


async def test_invalid_root_config_is_rejected(node):
    for fields, reason in (
        ({"access_key": "AKIA"}, "provided together"),
        ({"iam_endpoint": "ftp://x"}, "iam_endpoint is not a valid HTTP"),
        ({"username_template": "{{ .Nobody }}"}, r"no field \.Nobody"),
        ({"sts_fallback_endpoints": "ftp://x"}, "sts_fallback_endpoints is not a valid HTTP"),
        ({"identity_token_audience": "sts"}, "identity_token_audience.*not supported"),
    ):
        with pytest.raises(BadRequest, match=reason):
            raise await node.expect_error("update", "aws/config/root", **fields)


async def test_lease_config_requires_both_durations_and_reads_them_back(node):
    for fields, missing in (({}, "lease"), ({"lease": "1h"}, "lease_max")):
        error = await node.expect_error("update", "aws/config/lease", **fields)
        assert error.messages == (f"'{missing}' is a required parameter",)
    await node.request("update", "aws/config/lease", lease="30m", lease_max="12h")
    assert (await node.request("read", "aws/config/lease")).data == {"lease": "30m0s", "lease_max": "12h0m0s"}
    await node.request("update", "aws/config/lease", lease="0s", lease_max="0s")
    assert (await node.request("read", "aws/config/lease")).data == {"lease": "0s", "lease_max": "0s"}


async def test_default_endpoints_follow_the_region_and_are_blocked_in_tests(node, aws, blocked_urls, monkeypatch):
    """The `blocked_urls` fixture must stop every request to an external host."""
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    await node.request("update", "aws/config/root", region="cn-north-1", **KEYS)
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    await node.request("update", "aws/roles/session", credential_type="session_token")
    for role in ("user", "session"):
        assert isinstance(await node.expect_error("read", f"aws/creds/{role}"), SystemUnreachable)
        node.time += 2
    assert blocked_urls == ["https://iam.cn-north-1.amazonaws.com.cn/", "https://sts.cn-north-1.amazonaws.com.cn/"]
    assert not aws.calls


async def test_iam_and_sts_use_their_own_endpoint_and_region(node, aws, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", aws.address)
    monkeypatch.setenv("AWS_REGION", "eu-west-3")
    await node.request("update", "aws/roles/session", credential_type="session_token")
    await node.request("read", "aws/creds/session")
    assert "/eu-west-3/sts/" in aws.requests[-1].headers["Authorization"]
    await node.request("update", "aws/config/root", iam_endpoint=aws.address, region="eu-west-1", **KEYS)
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    response = await node.request("read", "aws/creds/user")
    assert "/us-east-1/iam/" in aws.requests[-1].headers["Authorization"]
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_revocation_is_retryable_while_the_node_has_no_aws_credentials(node, aws, monkeypatch):
    class Session:
        async def get_credentials(self):
            raise CredentialRetrievalError(provider="container-role", error_msg="secret")

    await node.request("update", "aws/roles/user", credential_type="iam_user")
    response = await node.request("read", "aws/creds/user")
    await node.request("update", "aws/config/root", access_key="")
    monkeypatch.setattr("strongroom_node.sdk.cloud.aws.client._get_sdk_session", Session)
    error = await node.expect_error("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert isinstance(error, SystemUnreachable)
    reason = "the AWS SDK cannot load this node's credentials: CredentialRetrievalError"
    assert error.messages == (f'aws "aws/" is unreachable ({reason})',)
    await node.request("update", "aws/config/root", **KEYS)
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_requests_fail_fast_during_an_outage_until_the_config_is_rewritten(node, aws, monkeypatch):
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    error = await node.expect_error("read", "aws/creds/user")
    assert error.messages == ('aws "aws/" is unreachable (AWS is unreachable: cannot connect: connection refused)',)
    assert "next retry in" in (await node.expect_error("read", "aws/creds/user")).messages[0]
    monkeypatch.setenv("AWS_ENDPOINT_URL", aws.address)
    await node.request("update", "aws/config/root", **KEYS)  # a config write resets the backoff
    response = await node.request("read", "aws/creds/user")
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
