"""How AWS is asked, and that it is not asked by a test."""

import pytest
from botocore.exceptions import CredentialRetrievalError
from support.servers.server import free_port

from strongroom_node.engines.aws.engine import RootConfig
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable

pytestmark = pytest.mark.integration

KEYS = {"access_key": "AKIA", "secret_key": "s3cret"}


async def test_the_secret_key_is_not_shown(node):
    await node.request("update", "aws/config/root", region="eu-west-1", **KEYS)
    shown = (await node.request("read", "aws/config/root")).data
    assert (shown["access_key"], shown["region"], shown["max_retries"]) == ("AKIA", "eu-west-1", -1)
    assert "secret_key" not in shown
    assert "unix_time" in shown["username_template"]


async def test_a_secret_key_is_given_once(node):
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
    assert "does not speak TLS" in (await node.expect_error("read", "aws/creds/session")).messages[0]


async def test_refused(node):
    for fields, reason in (
        ({"access_key": "AKIA"}, "provided together"),
        ({"iam_endpoint": "ftp://x"}, "iam_endpoint is not a URL"),
        ({"username_template": "{{ .Nobody }}"}, r"no field \.Nobody"),
        ({"sts_fallback_endpoints": "ftp://x"}, "sts_fallback_endpoints is not a URL"),
        ({"identity_token_audience": "sts"}, "identity_token_audience.*not supported"),
    ):
        with pytest.raises(BadRequest, match=reason):
            raise await node.expect_error("update", "aws/config/root", **fields)


async def test_times_of_leases(node):
    for given, missing in (({}, "lease"), ({"lease": "1h"}, "lease_max")):
        refusal = await node.expect_error("update", "aws/config/lease", **given)
        assert refusal.messages == (f"'{missing}' is a required parameter",)
    await node.request("update", "aws/config/lease", lease="30m", lease_max="12h")
    assert (await node.request("read", "aws/config/lease")).data == {"lease": "30m0s", "lease_max": "12h0m0s"}
    await node.request("update", "aws/config/lease", lease="0s", lease_max="0s")
    assert (await node.request("read", "aws/config/lease")).data == {"lease": "0s", "lease_max": "0s"}


async def test_without_an_address_of_ours_nothing_leaves_this_machine(node, aws, elsewhere, monkeypatch):
    """The guard of these tests: it ends each question that would be asked elsewhere."""
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    await node.request("update", "aws/config/root", region="cn-north-1", **KEYS)
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    await node.request("update", "aws/roles/session", credential_type="session_token")
    for role in ("user", "session"):
        assert isinstance(await node.expect_error("read", f"aws/creds/{role}"), SystemUnreachable)
        node.time += 2
    assert elsewhere == ["https://iam.cn-north-1.amazonaws.com.cn/", "https://sts.cn-north-1.amazonaws.com.cn/"]
    assert not aws.calls


async def test_each_service_has_its_own_address_and_region(node, aws, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", aws.address)
    monkeypatch.setenv("AWS_REGION", "eu-west-3")
    await node.request("update", "aws/roles/session", credential_type="session_token")
    await node.request("read", "aws/creds/session")
    assert "/eu-west-3/sts/" in aws.asked[-1].headers["Authorization"]
    await node.request("update", "aws/config/root", iam_endpoint=aws.address, region="eu-west-1", **KEYS)
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    made = await node.request("read", "aws/creds/user")
    assert "/us-east-1/iam/" in aws.asked[-1].headers["Authorization"]
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)


async def test_a_node_that_gets_no_keys_for_a_while_gives_no_lease_up(node, aws, monkeypatch):
    class Session:
        async def get_credentials(self):
            raise CredentialRetrievalError(provider="container-role", error_msg="secret")

    await node.request("update", "aws/roles/user", credential_type="iam_user")
    made = await node.request("read", "aws/creds/user")
    await node.request("update", "aws/config/root", access_key="")
    monkeypatch.setattr("strongroom_node.sdk.cloud.aws.client._session", Session)
    refusal = await node.expect_error("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert isinstance(refusal, SystemUnreachable)
    reason = "AWS' SDK gets no keys for this node: CredentialRetrievalError"
    assert refusal.messages == (f'aws "aws/" is unreachable ({reason})',)
    await node.request("update", "aws/config/root", **KEYS)
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)


async def test_an_outage_is_answered_at_once_until_it_is_over(node, aws, monkeypatch):
    await node.request("update", "aws/roles/user", credential_type="iam_user")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    refusal = await node.expect_error("read", "aws/creds/user")
    assert refusal.messages == ('aws "aws/" is unreachable (AWS is unreachable: cannot connect: connection refused)',)
    assert "next retry in" in (await node.expect_error("read", "aws/creds/user")).messages[0]
    monkeypatch.setenv("AWS_ENDPOINT_URL", aws.address)
    await node.request("update", "aws/config/root", **KEYS)  # somebody mended it, so the next request tries
    made = await node.request("read", "aws/creds/user")
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
