"""A node with the aws engine, before a stand-in for AWS. Nothing that these tests do leaves the machine."""

from urllib.parse import urlsplit

import pytest
from support.fakes.strict_aws import running_strict_aws
from support.harness.node import running_node
from support.servers.moto import running_moto

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.aws import ENGINE
from strongroom_node.sdk import web

_ENVIRONMENT = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_IAM", "AWS_ENDPOINT_URL_STS", "AWS_REGION", "AWS_DEFAULT_REGION")
_DOCUMENT = '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}'


@pytest.fixture(scope="package")
def moto():
    """AWS with a group `people`, which has a policy, and a policy `read`."""
    with running_moto() as made:
        made.call("iam", "CreateGroup", GroupName="people")
        made.call("iam", "PutGroupPolicy", GroupName="people", PolicyName="s3", PolicyDocument=_DOCUMENT)
        made.call("iam", "CreatePolicy", PolicyName="read", PolicyDocument=_DOCUMENT)
        yield made


@pytest.fixture
def aws(moto):
    with running_strict_aws(moto) as strict:
        yield strict


@pytest.fixture(autouse=True)
def elsewhere(monkeypatch):
    """The addresses beyond this machine that were to be asked. None is: the question ends here."""
    asked, ask = [], web.send_request

    async def guarded(method, url, **more):
        if urlsplit(url).hostname == "127.0.0.1":
            return await ask(method, url, **more)
        asked.append(url)
        raise web.WebFailed("this test stays on its machine")

    monkeypatch.setattr(web, "send_request", guarded)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in _ENVIRONMENT:
        monkeypatch.delenv(name, raising=False)
    return asked


@pytest.fixture
async def node(aws, monkeypatch):
    """A node with the engine at `aws/`, configured."""
    monkeypatch.setenv("AWS_ENDPOINT_URL", aws.address)
    monkeypatch.setattr("strongroom_node.sdk.cloud.aws.client.RETRY_BACKOFF", Backoff(0.001))
    async with running_node() as made:
        made.core.components.plugins.register(ENGINE)
        await made.request("update", "sys/mounts/aws", type="aws")
        await made.request("update", "aws/config/root", access_key="AKIAIOSFODNN7EXAMPLE", secret_key="wJalr/K7M")
        yield made
