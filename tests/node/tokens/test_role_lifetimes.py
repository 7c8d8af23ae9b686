"""How a token role's settings limit the TTL and the renewal of its tokens."""

import pytest
from support.harness.node import running_node

ROLE = "auth/token/roles/ci"


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


@pytest.mark.parametrize("policy", ["app", "root"])
@pytest.mark.parametrize(
    ("role", "fields", "ttl"),
    [
        ({"token_ttl": 60}, {}, 60),
        ({"token_ttl": 60}, {"ttl": "90s"}, 90),
        ({"token_max_ttl": 80}, {}, 80),
        ({"token_ttl": 60, "token_max_ttl": 80}, {"ttl": "90s"}, 80),
        ({"token_ttl": 60, "token_period": 70}, {}, 70),
    ],
)
async def test_token_gets_the_ttls_of_its_role(node, policy, role, fields, ttl):
    await node.request("update", ROLE, allowed_policies=policy, **role)
    assert (await node.request("update", "auth/token/create/ci", **fields)).auth.lease_duration == ttl


async def test_batch_token_gets_the_max_ttl_of_its_role(node):
    await node.request("update", ROLE, allowed_policies="app", token_max_ttl=80)
    assert (await node.request("update", "auth/token/create/ci", type="batch")).auth.lease_duration == 80


async def test_renewal_stops_at_the_current_max_ttl_of_the_role(node):
    await node.request("update", ROLE, allowed_policies="app", token_ttl=60)
    token = (await node.request("update", "auth/token/create/ci")).auth.client_token
    await node.request("update", ROLE, token_max_ttl=80)
    node.time += 30
    assert (await node.request("update", "auth/token/renew", token=token)).auth.lease_duration == 50


async def test_read_returns_the_ttls_only_if_they_are_set(node):
    ttls = {"token_ttl": 60, "token_max_ttl": 80}
    await node.request("update", ROLE, **ttls)
    assert ttls.items() <= (await node.request("read", ROLE)).data.items()
    await node.request("update", ROLE, **dict.fromkeys(ttls, 0))
    assert ttls.keys().isdisjoint((await node.request("read", ROLE)).data)
