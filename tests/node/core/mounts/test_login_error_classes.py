"""Auth methods report throttling and outages as the table in `sdk/connections.py` says, and not as a failed login."""

from types import SimpleNamespace

import pytest
from support.fakes.vault import FakeResponse, running_fake
from support.harness.node import running_node

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.auth.aws import api as aws_api
from strongroom_node.auth.aws import login as aws_login
from strongroom_node.auth.github import api as github_api
from strongroom_node.auth.jwt.provider import DiscoveryDocument, ProviderClient
from strongroom_node.auth.jwt.record import Config as JWTConfig
from strongroom_node.auth.kubernetes import cluster
from strongroom_node.auth.okta.api import OktaAPI
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import RequestError, SystemThrottled, SystemUnreachable
from strongroom_node.sdk.kubernetes.client import KubernetesClient
from strongroom_node.sdk.ldap.connection import DirectoryErrorResult, Entry
from strongroom_node.sdk.ldap.directory import Directory

UNPOOLED = web.WebClient(is_pooled=False)


def build_provider(address):
    metadata = DiscoveryDocument(issuer=address, jwks_uri=address, token_endpoint=f"{address}/token")
    return ProviderClient(JWTConfig(state_key=b"", oidc_discovery_url=address)), metadata


async def call_aws_sts(address):
    await aws_login._identify_caller(SimpleNamespace(url=address, headers={}, body=b""), 0, UNPOOLED)


async def call_aws_ec2(address):
    config = SimpleNamespace(max_retries=0, endpoint=address)
    engine = SimpleNamespace(
        get_client_config=lambda: config, system=SimpleNamespace(now=lambda: 0.0), web_client=UNPOOLED
    )
    await aws_api.AWSAccountClient(engine, AWSKeys("id", "secret")).fetch_instance("i-1", "us-east-1", "1")


async def call_github(address):
    await github_api.fetch_token_owner(UNPOOLED, f"{address}/", "token")


async def call_kubernetes(address):
    await cluster.fetch_namespace_labels(KubernetesClient(address, "token", "token_reviewer_jwt", None), "prod")


async def call_okta(address):
    await OktaAPI(web, SimpleNamespace(origin=address, api_token="")).verify_password("ann", "password")


@pytest.mark.parametrize("call", [call_aws_sts, call_aws_ec2, call_github, call_kubernetes, call_okta])
async def test_http_client_of_an_auth_method_distinguishes_throttling_from_an_outage(call):
    with running_fake() as server:
        for status, error_type in ((429, SystemThrottled), (500, SystemUnreachable), (503, SystemUnreachable)):
            server.faults[:] = [FakeResponse(status, b"{}")]
            with pytest.raises(RequestError) as raised:
                await call(server.address)
            assert type(raised.value) is error_type


async def test_throttled_device_poll_makes_the_client_slow_down():
    with running_fake() as server:
        server.faults.append(FakeResponse(429, b'{"error": "too_many_requests"}'))
        provider, metadata = build_provider(server.address)
        assert await provider.poll_device(metadata, "code") == {"error": "slow_down"}


class FailingDirectory:
    """A connection that accepts every password, and fails the request with the number `failing_request`."""

    def __init__(self, code, failing_request):
        self.code = code
        self.failing_request = failing_request
        self.request_count = 0

    async def bind(self, *_arguments):
        self.request_count += 1
        if self.request_count == self.failing_request:
            raise DirectoryErrorResult(self.code)

    async def search(self, _search):
        await self.bind()
        return [Entry("cn=ann,dc=a", {"cn": [b"ann"], "tokengroups": [b"\x01"]})]


@pytest.mark.parametrize(("code", "error_type"), [(51, SystemThrottled), (52, SystemUnreachable)])
async def test_busy_directory_at_any_step_fails_the_login_without_a_lockout(monkeypatch, code, error_type):
    async def run(_directory, work):
        return await work(connection)

    monkeypatch.setattr(Directory, "run", run)
    async with running_node() as node:
        await node.request("update", "sys/auth/ldap", type="ldap")
        settings = {"binddn": "cn=admin", "bindpass": "secret", "userdn": "dc=a", "use_token_groups": True}
        await node.request("update", "auth/ldap/config", url="ldap://127.0.0.1:9", **settings)
        login = ("update", "auth/ldap/login/ann")
        connection = FailingDirectory(code, 0)
        await node.request(*login, password="password")
        request_count = connection.request_count
        assert request_count >= 6, "more failures than the lockout threshold"
        for failing_request in range(1, request_count + 1):
            connection = FailingDirectory(code, failing_request)
            assert type(await node.expect_error(*login, password="password")) is error_type, failing_request
        assert (await node.request(*login, password="password")).auth
