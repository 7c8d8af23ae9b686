"""A policy's expiry and check-and-set. The messages are those of OpenBao 2.7.2."""

import asyncio

import pytest
from support.harness.namespaces import create_namespaces, list_keys
from support.harness.node import running_node

from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied

RULES = 'path "*" { capabilities = ["read"] }'
TEMPLATE = 'path "kv/{{identity.entity.id}}" { capabilities = ["read"] }'
PATH = "sys/policies/acl/p"


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def write(node, path=PATH, policy=RULES, **fields):
    await node.request("update", path, policy=policy, **fields)


@pytest.mark.parametrize("prefix", ["", "a/"])
@pytest.mark.parametrize("rules", [RULES, RULES + TEMPLATE, RULES + "#" * 20_000], ids=["plain", "template", "large"])
@pytest.mark.parametrize("expiry", [{"ttl": "10s"}, {"expiration": "2023-11-14T23:13:30+01:00"}])
async def test_cached_policy_grants_nothing_from_its_expiry(node, prefix, rules, expiry):
    await create_namespaces(node, "a")
    await write(node, policy=rules)
    token = await node.token("p", "unknown")
    await node.request("read", prefix + "sys/mounts", token)
    await write(node, policy=rules, **expiry)
    node.time += 9
    await node.request("read", prefix + "sys/mounts", token)
    assert (await node.request("read", PATH)).data["expiration"] == "2023-11-14T22:13:30Z"
    node.time += 1
    assert isinstance(await node.expect_error("read", prefix + "sys/mounts", token), PermissionDenied)
    assert isinstance(await node.expect_error("read", PATH), NotFound)
    assert "p" not in (await node.request("list", "sys/policies/acl")).data["keys"]
    await write(node, policy=rules, cas=-1)
    await node.request("read", prefix + "sys/mounts", token)
    assert "p" in (await node.request("list", "sys/policies/acl")).data["keys"]


async def test_other_policies_apply_after_a_denying_policy_expires(node):
    await write(node, policy=DENY_ALL_TEXT, ttl=10)
    await node.policy("reader", RULES)
    token = await node.token("p", "reader")
    assert isinstance(await node.expect_error("read", "sys/mounts", token), PermissionDenied)
    node.time += 10
    await node.request("read", "sys/mounts", token)


async def test_write_deletes_expired_policies_but_does_not_restore_the_builtin_default(node):
    for name, ttl in (("default", 1), ("old", 1), ("current", 2)):
        await write(node, f"sys/policy/{name}", ttl=ttl)
    node.time += 1
    await write(node, ttl=1)
    assert list_keys(node, "sys/policy/acl/") == list_keys(node, "sys/policy/ttl/") == ["current", "default", "p"]
    assert isinstance(await node.expect_error("read", "sys/policy/default"), NotFound)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"cas": 0}, "check-and-set parameter 0 did not match the current version 1"),
        ({"cas": 2}, "check-and-set parameter 2 did not match the current version 1"),
        ({"cas": -1}, "check-and-set parameter set to -1 on existing entry"),
        ({"cas_required": True}, "check-and-set parameter required for this call"),
        ({"ttl": 1, "expiration": "2099-01-01T00:00:00Z"}, "cannot supply both"),
        ({"expiration": "2001-01-01T00:00:00Z"}, "has already elapsed"),
        ({"expiration": "0"}, "has already elapsed"),
        ({"expiration": "soon"}, "RFC 3339"),
        ({"expiration": "9" * 20}, "year 10000"),
    ],
)
async def test_invalid_write_is_rejected(node, fields, message):
    await write(node, cas=0)
    with pytest.raises(BadRequest, match=message):
        await write(node, **fields)
    assert (await node.request("read", PATH)).data["version"] == 1


async def test_cas_required_guards_the_next_write_and_one_concurrent_write_wins(node):
    await write(node, cas=-1, cas_required=True)
    with pytest.raises(BadRequest, match="required"):
        await write(node)
    results = await asyncio.gather(write(node, cas=1), write(node, cas=1), return_exceptions=True)
    assert results.count(None) == 1
    assert (await node.request("read", PATH)).data == {
        "name": "p",
        "policy": RULES,
        "version": 2,
        "cas_required": False,
    }


@pytest.mark.parametrize("field", ["ttl", "expiration", "cas", "cas_required"])
@pytest.mark.parametrize("empty", ["", None])
async def test_empty_setting_neither_restricts_a_write_nor_expires_the_policy(node, field, empty):
    for _ in range(2):
        await write(node, **{field: empty})
    data = (await node.request("read", PATH)).data
    assert (data["version"], data["cas_required"], data.get("expiration")) == (2, False, None)
