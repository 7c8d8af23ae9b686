"""`group_by` and `secondary_rate` decide which requests share a rate limit."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node
from support.harness.usage import log_in

from strongroom_node.sdk.errors import BadRequest, RequestError, TooManyRequests

QUOTA = "sys/quotas/rate-limit/q"
LOOKUP = "auth/token/lookup-self"
ELSEWHERE = "10.0.0.2"


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def create_entity_token(node, name, prefix="", **fields):
    await node.request("update", f"{prefix}auth/token/roles/app", allowed_entity_aliases="*")
    path = f"{prefix}auth/token/create/app"
    return (await node.request("update", path, entity_alias=name, policies=["default"], **fields)).auth.client_token


async def count_accepted(node, token, path=LOOKUP, operation="read", **fields):
    """Send requests until a quota rejects one, and return how many it accepted."""
    for count in range(10):
        try:
            await node.request(operation, path, token, **fields)
        except TooManyRequests:
            return count
        except RequestError:
            continue
    return None


@pytest.mark.parametrize(
    ("grouping", "with_entity", "without_entity"),
    [
        ({}, [3, 3, 0], [0, 0]),
        ({"group_by": "none"}, [3, 0, 0], [0, 0]),
        ({"group_by": "entity_then_ip"}, [3, 0, 3], [3, 3]),
        ({"group_by": "entity_then_ip", "secondary_rate": 2}, [3, 0, 3], [2, 2]),
        ({"group_by": "entity_then_none", "secondary_rate": 5}, [3, 0, 3], [5, 0]),
    ],
)
async def test_requests_share_a_limit_only_within_their_group(node, grouping, with_entity, without_entity):
    web = await create_entity_token(node, "web")
    web_batch = await create_entity_token(node, "web", type="batch")
    other = await create_entity_token(node, "other")
    await node.request("update", QUOTA, path=LOOKUP, rate=3, interval="1h", **grouping)
    assert with_entity == [
        await count_accepted(node, web),
        await count_accepted(node, web_batch, address=ELSEWHERE),
        await count_accepted(node, other),
    ]
    assert without_entity == [await count_accepted(node, "root"), await count_accepted(node, "root", address=ELSEWHERE)]


async def test_block_and_response_headers_are_those_of_the_group(node):
    web = await create_entity_token(node, "web")
    await node.request("update", "sys/quotas/config", enable_rate_limit_response_headers=True)
    limits = {"rate": 3, "secondary_rate": 2, "block_interval": "1h"}
    await node.request("update", QUOTA, path=LOOKUP, group_by="entity_then_ip", **limits)
    for token, rate in ((web, 3), ("root", 2)):
        assert await count_accepted(node, token) == rate
        node.time += 60
        assert (await node.expect_error("read", LOOKUP, token)).headers["X-Ratelimit-Limit"] == str(rate)


async def test_attached_token_does_not_lift_the_secondary_rate_of_logins(node):
    web = await log_in(node, "web")
    await node.request("update", QUOTA, path="auth/approle", rate=5, group_by="entity_then_ip", secondary_rate=2)
    assert await count_accepted(node, "", "auth/approle/login", "update", role_id="wrong") == 2
    assert await count_accepted(node, web, "auth/approle/login", "update", role_id="wrong") == 0


@pytest.mark.parametrize("namespace_rate", [0, 5])
async def test_entity_over_its_quota_does_not_use_up_the_rate_of_its_namespace(node, namespace_rate):
    await create_namespaces(node, "a")
    web = await create_entity_token(node, "web", "a/")
    other = await create_entity_token(node, "other", "a/")
    await node.request("update", "sys/quotas/namespace/a", rate=namespace_rate)
    await node.request("update", QUOTA, path="a/", rate=3, group_by="entity_then_ip")
    assert [await count_accepted(node, web, f"a/{LOOKUP}") for _ in range(3)] == [3, 0, 0]
    assert await count_accepted(node, other, f"a/{LOOKUP}") == (2 if namespace_rate else 3)


@pytest.mark.parametrize(("group_by", "has_entity"), [("none", True), ("entity_then_none", False)])
async def test_namespace_over_its_rate_does_not_use_up_a_shared_quota(node, group_by, has_entity):
    await create_namespaces(node, "a")
    token = await create_entity_token(node, "web", "a/") if has_entity else "root"
    await node.request("update", "sys/quotas/namespace/a", rate=1)
    await node.request("update", QUOTA, rate=3, group_by=group_by)
    assert [await count_accepted(node, token, "a/cubbyhole/x") for _ in range(3)] == [1, 0, 0]
    assert await count_accepted(node, "root") == 2


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, ("ip", 0)),
        ({"group_by": "", "secondary_rate": 0}, ("ip", 0)),
        ({"group_by": None, "secondary_rate": None}, ("ip", 0)),
        ({"group_by": "none"}, ("none", 0)),
        ({"group_by": "entity_then_ip"}, ("entity_then_ip", 100)),
        ({"group_by": "entity_then_none", "secondary_rate": "20.5"}, ("entity_then_none", 20.5)),
    ],
)
async def test_write_replaces_the_grouping_with_the_defaults_of_vault(node, fields, expected):
    await node.request("update", QUOTA, rate=100, group_by="entity_then_ip", secondary_rate=7)
    await node.request("update", QUOTA, rate=100, **fields)
    data = (await node.request("read", QUOTA)).data
    assert (data["group_by"], data["secondary_rate"]) == expected


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"group_by": "entity"}, "group_by must be one of"),
        ({"secondary_rate": 5}, "secondary_rate can only be set if group_by is set to 'entity_then_ip' or"),
        ({"group_by": "none", "secondary_rate": 5}, "secondary_rate can only be set"),
        ({"group_by": "entity_then_ip", "secondary_rate": -1}, "'secondary_rate' is invalid"),
    ],
)
async def test_invalid_grouping_is_rejected(node, fields, message):
    with pytest.raises(BadRequest, match=message):
        await node.request("update", QUOTA, rate=100, **fields)
