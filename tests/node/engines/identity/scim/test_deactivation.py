"""Deactivating or deleting a user offboards the entity."""

from pathlib import Path

import pytest
from support.harness.clients.scim import describe_failure, register_provider
from support.harness.namespaces import EVERYTHING, create_namespaces

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.sdk.errors import PermissionDenied, RequestError


async def is_valid(node, token):
    try:
        await node.request("read", "auth/token/lookup-self", token)
    except PermissionDenied:
        return False
    return True


async def is_disabled(node, entity_id):
    return (await node.request("read", f"identity/entity/id/{entity_id}")).data["disabled"]


async def offboard(node, entity_id):
    components = node.core.components
    with components.identity.view.transaction() as tx:
        components.offboarding.start(tx, components.identity.get_entity(entity_id))
    await tx.commit()


async def disable(node, entity_id):
    await node.request("update", f"identity/entity/id/{entity_id}", disabled=True)


@pytest.mark.parametrize("method", ["PATCH", "PUT", "DELETE"])
async def test_no_token_works_after_the_response_even_if_the_entity_is_enabled_again(okta, node, method):
    user_id = await okta.create_user("ann")
    path = f"Users/{user_id}"
    await create_namespaces(node, "team")
    await node.policy("all", EVERYTHING)
    await node.request("update", f"identity/entity/id/{user_id}", policies=["all"])
    tokens = [(await okta.log_in("ann")).client_token]
    for prefix, token_type in (("", "service"), ("", "batch"), ("team/", "service"), ("team/", "batch")):
        response = await node.request(
            "update", f"{prefix}auth/token/create", tokens[0], type=token_type, policies=["default"]
        )
        tokens.append(response.auth.client_token)
    assert all([await is_valid(node, token) for token in tokens])
    patch = {"Operations": [{"op": "replace", "path": "active", "value": False}]}
    body = {"PATCH": patch, "PUT": {"userName": "ann", "active": False}}.get(method)
    assert (await okta.send(method, path, body)).status in {200, 204}
    assert not any([await is_valid(node, token) for token in tokens])
    with pytest.raises(RequestError):
        await okta.log_in("ann")
    if method == "DELETE":
        await node.request("update", f"identity/entity/id/{user_id}", disabled=False)
    else:
        await okta.replace(path, active=True)
    assert await is_valid(node, (await okta.log_in("ann")).client_token)
    assert not any([await is_valid(node, token) for token in tokens])


async def test_deactivation_is_not_acknowledged_while_tokens_remain(okta, node, monkeypatch):
    async def time_out(_engine, _entity_id):
        return False

    user_id, other_id = await okta.create_user("ann"), await okta.create_user("bob")
    monkeypatch.setattr(IdentityEngine, "finish_offboarding", time_out)
    assert describe_failure(await okta.replace(f"Users/{user_id}", active=False)) == (503, None)
    for _ in range(2):
        assert describe_failure(await okta.send("DELETE", f"Users/{other_id}")) == (503, None)
    assert await is_disabled(node, user_id)


@pytest.mark.guarantee(label="G39")
@pytest.mark.parametrize(
    "steps",
    [
        *((step,) for step in (offboard, disable)),
        *((step, None) for step in (offboard, disable)),
        *((None, step) for step in (offboard, disable)),
        *((None, step, None) for step in (offboard, disable)),
    ],
)
async def test_client_cannot_undo_what_an_administrator_has_disabled(okta, node, steps):
    user_id = await okta.create_user("ann")
    path = f"Users/{user_id}"
    for step in steps:
        await (okta.replace(path, active=False) if step is None else step(node, user_id))
    assert describe_failure(await okta.replace(path, active=True)) == (400, "mutability")
    assert describe_failure(await okta.send("PUT", path, {"userName": "ann", "active": True})) == (400, "mutability")
    assert (await okta.replace(path, title="Engineer")).json["active"] is False
    assert (await okta.send("PUT", path, {"userName": "ann"})).json["active"] is False
    await okta.send("DELETE", path)
    assert describe_failure(await okta.send("POST", "Users", {"userName": "ann"})) == (409, "uniqueness")
    assert await is_disabled(node, user_id)


async def test_administrator_enables_only_a_user_that_an_administrator_disabled(okta, node):
    user_id = await okta.create_user("ann")
    path = f"identity/entity/id/{user_id}"
    token = (await okta.log_in("ann")).client_token
    await disable(node, user_id)
    await okta.replace(f"Users/{user_id}", title="Engineer")
    await node.request("update", path, disabled=False)
    assert await is_valid(node, token)
    await okta.replace(f"Users/{user_id}", active=False)
    assert "deactivated the user" in (await node.expect_error("update", path, disabled=False)).messages[0]
    await node.request("update", path, policies=["ops"])
    for _ in range(2):
        await okta.replace(f"Users/{user_id}", active=False)
    assert (await okta.replace(f"Users/{user_id}", active=True)).json["active"] is True
    await disable(node, user_id)
    assert (await okta.replace(f"Users/{user_id}", active=True)).status == 400


async def test_removing_the_attribute_active_does_not_enable_the_user(okta, node):
    user_id = await okta.create_user("ann", active=False)
    assert "active" not in (await okta.patch(f"Users/{user_id}", {"op": "remove", "path": "active"})).json
    assert await is_disabled(node, user_id)


async def test_user_who_is_renamed_on_deactivation_cannot_log_in_under_the_old_name(okta):
    user_id = await okta.create_user("ann")
    await okta.replace(f"Users/{user_id}", userName="3f2a-ann", active=False)
    await okta.replace(f"Users/{user_id}", userName="7c1b-ann")
    with pytest.raises(RequestError):
        await okta.log_in("ann")
    await okta.replace(f"Users/{user_id}", userName="anna", active=True)
    assert (await okta.log_in("anna")).entity_id == user_id


@pytest.mark.parametrize("last_name", ["ann", "3f2a-ann"])
async def test_new_user_with_the_name_of_a_deleted_one_inherits_nothing(okta, node, last_name):
    old_id = await okta.create_user("ann")
    await node.request("update", f"identity/entity/id/{old_id}", policies=["admin"])
    await okta.replace(f"Users/{old_id}", userName=last_name, active=False)
    await okta.send("DELETE", f"Users/{old_id}")
    new_id = await okta.create_user("ann")
    auth = await okta.log_in("ann")
    assert (auth.entity_id, auth.identity_policies) == (new_id, [])
    assert new_id != old_id
    assert await is_disabled(node, old_id)


async def test_template_example_of_the_manual_gives_a_new_user_no_path_of_a_deleted_namesake(okta, node):
    manual = (Path(__file__).parents[5] / "docs/policies.md").read_text()
    policy = manual.partition("## Templates")[2].split("```")[1].removeprefix("hcl")
    await node.request("update", "sys/policies/acl/home", policy=policy)
    homes = []
    for _ in range(2):
        user_id = await okta.create_user("ann")
        await node.request("update", f"identity/entity/id/{user_id}", policies=["home"])
        acl = await node.request("read", "sys/internal/ui/resultant-acl", (await okta.log_in("ann")).client_token)
        homes += [path for path in acl.data["glob_paths"] if path.startswith("secret/")]
        await okta.send("DELETE", f"Users/{user_id}")
    assert len(set(homes)) == 2


async def test_client_cannot_take_the_name_of_a_deleted_user_that_an_administrator_enabled(okta, node):
    user_id = await okta.create_user("ann")
    await okta.send("DELETE", f"Users/{user_id}")
    await node.request("update", f"identity/entity/id/{user_id}", disabled=False)
    assert describe_failure(await okta.send("POST", "Users", {"userName": "ann"})) == (409, "uniqueness")


async def test_user_can_be_deactivated_but_not_created_after_the_auth_method_is_disabled(okta, node):
    user_id = await okta.create_user("ann")
    await node.request("delete", "sys/auth/jwt")
    assert "no longer exists" in (await okta.send("POST", "Users", {"userName": "bob"})).json["detail"]
    assert (await okta.replace(f"Users/{user_id}", active=False)).status == 200
    assert await is_disabled(node, user_id)


async def test_user_can_be_deactivated_in_a_namespace_that_is_full(okta, node):
    await create_namespaces(node, "team")
    tenant = await register_provider(node, okta.server, prefix="team/")
    path = f"Users/{await tenant.create_user('ann')}"
    await node.request("update", "sys/quotas/namespace/team", max_bytes=1)
    assert describe_failure(await tenant.replace(path, title="Engineer")) == (429, None)
    assert (await tenant.replace(path, active=False)).status == 200


@pytest.mark.parametrize("attribute", ["emails", "phoneNumbers", "ims", "addresses"])
async def test_user_with_a_type_that_is_not_canonical_can_be_deactivated(okta, node, attribute):
    user_id = await okta.create_user("ann", **{attribute: [{"type": "private"}]})
    assert (await okta.replace(f"Users/{user_id}", active=False)).json[attribute] == [{"type": "private"}]
    assert await is_disabled(node, user_id)


async def test_new_user_gets_the_name_of_a_deactivated_user_that_was_renamed(entra, node):
    old_id = await entra.create_user("ann")
    await node.request("update", f"identity/entity/id/{old_id}", policies=["admin"])
    await entra.replace(f"Users/{old_id}", userName="3f2a-ann", active=False)
    new_id = await entra.create_user("ann")
    auth = await entra.log_in("ann")
    assert (auth.entity_id, auth.identity_policies) == (new_id, [])
    assert describe_failure(await entra.replace(f"Users/{old_id}", userName="ann", active=True)) == (409, "uniqueness")
    await entra.replace(f"Users/{old_id}", userName="ann.lee", active=True)
    assert (await entra.log_in("ann.lee")).entity_id == old_id


async def test_client_cannot_free_the_login_of_a_disabled_user_by_renaming_it(okta, node):
    user_id = await okta.create_user("ann")
    await disable(node, user_id)
    await okta.replace(f"Users/{user_id}", userName="other", active=False)
    assert describe_failure(await okta.send("POST", "Users", {"userName": "ann"})) == (409, "uniqueness")


async def test_login_of_a_deleted_user_stays_blocked_when_only_its_entity_name_is_taken(okta):
    await okta.send("DELETE", f"Users/{await okta.create_user('ann')}")
    inactive_id = await okta.create_user("bob", active=False)
    assert (await okta.replace(f"Users/{inactive_id}", userName="ann")).status == 200
    with pytest.raises(RequestError):
        await okta.log_in("ann")
