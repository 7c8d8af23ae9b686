"""A caller cannot escape a condition through the tokens that it creates."""

import pytest

from strongroom_node.sdk.errors import BadRequest

READ_ALL = 'path "kv/*" { capabilities = ["read"] }'


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_child_token_needs_approval_and_shares_the_entity_of_its_parent(team, kind):
    await team.policy("creator", 'path "auth/token/create*" { capabilities = ["update"] }')
    await team.add_person("alice", "gated", "creator", "approver")
    await team.set_members("alice", "bob", "carol")
    pending = await team.defer((await team.send("alice", "update", "auth/token/create", type=kind)).auth.client_token)
    with pytest.raises(BadRequest, match="cannot be approver"):
        await team.approve(pending, "alice")
    await team.approve(pending)
    assert await team.unwrap(pending)


@pytest.mark.parametrize("pattern", ["kv/data/prod/*", "kv/data/prod/db", "kv/+/prod/db", "+/data/prod/db"])
@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("create", {"policies": ["reader"]}),
        ("create", {"policies": ["reader"], "type": "batch"}),
        ("create-orphan", {"policies": ["gated"]}),
        ("create/people", {"policies": ["gated"], "entity_alias": "second"}),
    ],
)
async def test_new_token_cannot_drop_the_control_group_policy_or_the_entity(team, pattern, path, fields):
    await team.policy("gated", team.build_rule(pattern))
    await team.policy("reader", READ_ALL + '\npath "auth/token/create*" { capabilities = ["update"] }')
    await team.add_person("alice", "gated", "reader")
    with pytest.raises(BadRequest, match='policy "gated" requires approval'):
        await team.send("alice", "update", f"auth/token/{path}", **fields)


async def test_new_token_without_access_to_control_group_paths_need_not_inherit_the_policy_or_entity(team):
    await team.policy("dev", 'path "kv/data/dev/*" { capabilities = ["read"] }')
    await team.policy("creator", 'path "auth/token/create*" { capabilities = ["update"] }')
    await team.add_person("alice", "gated", "creator", "dev")
    assert (await team.send("alice", "update", "auth/token/create-orphan", policies=["dev"])).auth.client_token


@pytest.mark.parametrize(
    "path", ["auth/token/create", "auth/token/create-orphan", "auth/token/create/people", "a/auth/token/create"]
)
async def test_new_token_without_the_control_group_policy_may_not_create_tokens(team, path):
    """Its own children would be free of the condition, and a role or sudo can give them access."""
    await team.root("sys/namespaces/a")
    await team.policy("gated", team.build_rule("a/kv/*" if path.startswith("a/") else "kv/*"))
    await team.policy("creator", 'path "auth/token/create*" { capabilities = ["update"] }')
    await team.policy("issuer", f'path "{path}" {{ capabilities = ["update", "sudo"] }}')
    await team.add_person("alice", "gated", "creator", "issuer")
    with pytest.raises(BadRequest, match='policy "gated" requires approval'):
        await team.send("alice", "update", "auth/token/create-orphan", policies=["issuer"])
    assert await team.send("alice", "update", "auth/token/create", policies=["issuer", "gated"])


async def test_child_token_cannot_drop_the_control_group_policy_if_a_group_in_a_child_namespace_grants_access(
    team, tenant
):
    await team.policy("gated", team.build_rule("a/kv/data/prod/*"))
    await team.policy("creator", 'path "auth/token/create*" { capabilities = ["update"] }')
    await tenant.policy("open", READ_ALL)
    await tenant.root("identity/group/name/guests", policies=["open"], member_entity_ids=[team.entities["alice"]])
    await tenant.defer(await team.add_person("alice", "gated", "creator"))
    with pytest.raises(BadRequest, match='policy "gated" requires approval'):
        await team.send("alice", "update", "auth/token/create", policies=["default"])
    assert await team.send("alice", "update", "auth/token/create-orphan", policies=["default"])
