"""The creator of a token cannot approve its requests, and an unknown requester needs one more approval."""

import pytest
from msgspec.structs import replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.tokens import creation
from strongroom_node.tokens.record import encode_entry

CREATE = 'path "auth/token/create*" { capabilities = ["update", "sudo"] }'


@pytest.fixture
async def team(team):
    """Bob is an approver without conditions, and may create tokens with the controlled policy."""
    await team.policy("creator", CREATE + CREATE.replace("auth/", "a/auth/"))
    await team.policy("gated", team.build_rule(approvals=1))
    await team.root("auth/token/roles/prod", orphan=True, allowed_policies=["gated", "creator"])
    await team.add_person("bob", "approver", "creator")
    return team


async def create_token(team, parent, path, **fields):
    return (await team.send(parent, "update", f"auth/token/{path}", **fields)).auth.client_token


async def drop_creators(team, token):
    """Rewrite a token's record as an older node does."""
    components = team.node.core.components
    entry = components.tokens.lookup(token)
    with components.scope.view("token/id/").transaction() as tx:
        tx.put(entry.key, encode_entry(replace(entry, creators=())))
    await tx.commit()


@pytest.mark.guarantee(label="G51")
@pytest.mark.parametrize("kind", ["service", "batch"])
@pytest.mark.parametrize(
    "chain",
    [
        [("create/prod", {})],
        [("create-orphan", {})],
        [("create", {"no_parent": True})],
        [("create/people", {"entity_alias": "deployer"})],
        [("create/prod", {}), ("create", {}), ("create-orphan", {})],
        [("create/people", {"entity_alias": "deployer"}), ("create", {})],
    ],
    ids=["role", "orphan", "no parent", "alias", "chain", "child of an alias"],
)
async def test_creator_of_a_token_cannot_approve_its_request(team, chain, kind):
    token = "bob"
    for number, (path, fields) in enumerate(chain, 1):
        token_type = kind if number == len(chain) else "service"
        token = await create_token(team, token, path, policies=["gated", "creator"], type=token_type, **fields)
    pending = await team.defer(token)
    with pytest.raises(BadRequest, match="cannot be approver"):
        await team.approve(pending, "bob")
    view = await team.show(pending, "carol")
    assert view["request_creators"] == [{"id": team.entities["bob"], "name": "bob", "display_name": "bob"}]
    assert not view["is_requester_unknown"]
    assert await team.approve(pending, "carol")
    assert await team.unwrap(pending)


async def test_creator_from_an_ancestor_namespace_cannot_approve(team, tenant):
    await team.policy("approver", 'path "a/sys/control-group/*" { capabilities = ["update"] }')
    await tenant.root("identity/group/name/security", member_entity_ids=[team.entities["bob"]])
    pending = await tenant.defer(await create_token(tenant, team.tokens["bob"], "create", policies=["gated"]))
    with pytest.raises(BadRequest, match="cannot be approver"):
        await tenant.approve(pending, team.tokens["bob"])


async def test_creator_may_approve_if_self_authorization_is_allowed(team):
    await team.policy("gated", team.build_rule(approvals=1, extra="self_auth_allowed = true"))
    assert await team.approve(await team.defer(await create_token(team, "bob", "create/prod")), "bob")


async def test_long_chain_of_aliases_keeps_the_earliest_creators(team):
    token = "bob"
    for number in range(creation.CREATORS_MAX + 2):
        token = await create_token(team, token, "create/people", entity_alias=f"e{number}", policies=["creator"])
    creators = team.node.core.components.tokens.lookup(token).creators
    assert (len(creators), creators[0]) == (creation.CREATORS_MAX, ("", team.entities["bob"]))


async def test_child_with_the_entity_of_its_parent_records_no_creator(team):
    assert team.node.core.components.tokens.lookup(await create_token(team, "bob", "create")).creators == ()


async def test_token_that_descends_from_a_root_token_needs_the_usual_approvals(team):
    parent = await team.node.token("gated", "creator")
    pending = await team.defer(await create_token(team, parent, "create"))
    view = await team.show(pending, "bob")
    assert (view["is_requester_unknown"], view["request_creators"]) == (False, [])
    assert await team.approve(pending, "bob")


async def test_unknown_requester_and_its_children_need_one_more_approval(team):
    token = await create_token(team, "bob", "create/prod")
    await drop_creators(team, token)
    for requester in (token, await create_token(team, token, "create")):
        pending = await team.defer(requester)
        view = await team.show(pending, "bob")
        assert (view["is_requester_unknown"], view["factors"][0]["approvals"]) == (True, 2)
        assert not await team.approve(pending, "bob")
        assert await team.approve(pending, "carol")
        assert await team.unwrap(pending)
    await team.policy("gated", team.build_rule(approvals=1, extra="self_auth_allowed = true"))
    assert await team.approve(await team.defer(token), "bob")


async def test_creators_approval_that_an_older_node_accepted_does_not_run_the_request(team):
    pending = await team.defer(await create_token(team, "bob", "create/prod"))
    store = team.node.core.components.approvals.store
    with store.view.transaction() as tx:
        store.put_in_transaction(tx, replace(store.find_by_accessor(pending.accessor), creators=()))
    await tx.commit()
    await team.approve(pending, "bob")
    with pytest.raises(BadRequest, match="send the request again"):
        await team.unwrap(pending)
