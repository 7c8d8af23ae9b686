"""Fixtures for the aws engine, which runs against a fake AWS on loopback."""

from urllib.parse import urlsplit

import pytest
from support.fakes.aws.strict import running_strict_aws
from support.harness.node import running_node
from support.servers.moto import running_moto

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.aws import ENGINE
from strongroom_node.sdk import web
from strongroom_node.sdk.web import transport

_ENVIRONMENT = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_IAM", "AWS_ENDPOINT_URL_STS", "AWS_REGION", "AWS_DEFAULT_REGION")
_DOCUMENT = '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}'


@pytest.fixture(scope="package")
def moto():
    """Run moto with a managed policy `read`, and a group `people` that has an inline policy."""
    with running_moto() as server:
        server.call("iam", "CreateGroup", GroupName="people")
        server.call("iam", "PutGroupPolicy", GroupName="people", PolicyName="s3", PolicyDocument=_DOCUMENT)
        server.call("iam", "CreatePolicy", PolicyName="read", PolicyDocument=_DOCUMENT)
        yield server


@pytest.fixture
def aws(moto):
    with running_strict_aws(moto) as strict:
        yield strict


@pytest.fixture(autouse=True)
def blocked_urls(monkeypatch):
    """Block every request to a host other than loopback, and return the list of blocked URLs."""
    urls, exchange = [], transport.exchange

    async def guarded(method, url, *arguments, **options):
        if urlsplit(url).hostname == "127.0.0.1":
            return await exchange(method, url, *arguments, **options)
        urls.append(url)
        raise web.WebRequestFailed("this test stays on its machine")

    monkeypatch.setattr(transport, "exchange", guarded)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in _ENVIRONMENT:
        monkeypatch.delenv(name, raising=False)
    return urls


@pytest.fixture
async def node(aws, monkeypatch):
    """Run a node with the engine mounted and configured at `aws/`."""
    monkeypatch.setenv("AWS_ENDPOINT_URL", aws.address)
    monkeypatch.setattr("strongroom_node.sdk.cloud.aws.client.RETRY_BACKOFF", Backoff(0.001))
    async with running_node() as node:
        node.core.components.plugins.register(ENGINE)
        await node.request("update", "sys/mounts/aws", type="aws")
        await node.request("update", "aws/config/root", access_key="AKIAIOSFODNN7EXAMPLE", secret_key="wJalr/K7M")
        yield node
