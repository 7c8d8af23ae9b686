"""The credentials of an AWS Secrets Manager destination."""

from types import SimpleNamespace

import pytest

from strongroom_node.sdk.cloud.aws import client
from strongroom_node.sdk.errors import SystemUnreachable, UpstreamFailed
from strongroom_node.sync.aws import SecretsManager
from strongroom_node.sync.client import OWNER_TAG


async def test_failure_to_load_the_nodes_credentials_is_an_outage(monkeypatch):
    async def fail_to_load(_system):
        raise UpstreamFailed("no credentials")

    monkeypatch.setattr(client, "load_node_credentials", fail_to_load)
    destination = SecretsManager({}, "us-east-1", {OWNER_TAG: "owner"}, SimpleNamespace(now=lambda: 0.0))
    with pytest.raises(SystemUnreachable, match="no credentials"):
        await destination._load_keys()
