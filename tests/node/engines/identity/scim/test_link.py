"""An administrator links the people and groups that existed before their SCIM client."""

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.engines.identity.scim import link
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

LINK = "identity/scim/client/okta/link"
ALL = "create read update delete list"


async def create(node, path, /, **data):
    return (await node.request("update", f"identity/{path}", **data)).data["id"]


async def read(node, path):
    return (await node.request("read", f"identity/{path}")).data


async def create_team(provider, name, alias):
    group_id = await create(provider.node, "group", name=name, type="external", policies=["team"])
    await create(provider.node, "group-alias", name=alias, canonical_id=group_id, mount_accessor=provider.accessor)
    return group_id


async def assert_rejected(node, auth):
    with pytest.raises(PermissionDenied):
        await node.request("read", "auth/token/lookup-self", auth.client_token)


async def test_person_who_has_logged_in_is_provisioned_only_after_the_plan_is_applied(okta, entra, node):
    ann = await okta.log_in("ann@a.test")
    assert (await node.request("update", LINK)).data["steps"][0]["new_name"] == "ann@a.test"
    reply = await okta.send("POST", "Users", {"userName": "Ann@a.test"})
    assert (reply.status, "identity link-scim okta" in reply.json["detail"]) == (409, True)
    assert await okta.link() == {ann.entity_id: "link"}
    assert await okta.link() == await entra.link() == {}
    assert (await entra.send("POST", "Users", {"userName": "Ann@a.test"})).status == 409
    assert await okta.find("Users", 'userName eq "Ann@a.test"') == [ann.entity_id]
    assert await okta.create_user("Ann@a.test") == ann.entity_id
    assert (await okta.send("POST", "Users", {"userName": "Ann@a.test"})).status == 409
    await okta.replace(f"Users/{ann.entity_id}", title="Engineer")
    assert (await read(node, f"entity/id/{ann.entity_id}"))["aliases"][0]["name"] == "ann@a.test"
    await okta.replace(f"Users/{ann.entity_id}", active=False)
    await assert_rejected(node, ann)


async def test_plan_that_has_changed_is_not_applied(okta, node):
    await okta.log_in("ann")
    plan_id = (await node.request("update", LINK)).data["plan_id"]
    await okta.log_in("bob")
    assert "plan has changed" in (await node.expect_error("update", LINK, plan_id=plan_id)).messages[0]
    assert "at least one" in (await node.expect_error("update", LINK, entity_ids=[])).messages[0]
    assert (await okta.get("Users"))["totalResults"] == 0


@pytest.mark.parametrize("change", ["entity", "principal"])
async def test_object_that_changes_after_its_authorization_is_not_linked(okta, node, monkeypatch, change):
    entity_id = (await okta.log_in("ann")).entity_id
    apply_plan = link._apply_plan

    async def change_first(*arguments):
        if change == "entity":
            await node.request("update", f"identity/entity/id/{entity_id}", disabled=True)
        else:
            await node.request("update", "identity/scim/client/other", access_grant_principal=entity_id)
        await apply_plan(*arguments)

    monkeypatch.setattr(link, "_apply_plan", change_first)
    with pytest.raises(BadRequest, match="just changed"):
        await okta.link()


async def test_many_objects_take_several_plans(okta, monkeypatch):
    monkeypatch.setattr(link, "STEPS_MAX", 3)
    monkeypatch.setattr(link, "_BATCH_SIZE", 2)
    for name in "abcd":
        await okta.log_in(name)
    await create_team(okta, "team", "team")
    assert [len(await okta.link()) for _ in range(3)] == [3, 2, 0]


async def test_linking_needs_the_right_to_read_and_change_each_object(okta, node):
    ann = (await okta.log_in("ann")).entity_id
    await node.request("update", f"identity/entity/id/{ann}", name="chief")
    group_id = await create_team(okta, "admins", "admins")
    bob = await okta.create_user("bob", externalId="00uBob")
    await okta.log_in("00uBob")
    await okta.configure(alias_attribute="externalId")
    rules = {"identity/scim/client/*": ALL, "identity/entity*": ALL, "identity/group*": ALL}
    for restriction in (
        {"identity/entity/id/": "read"},
        {f"identity/entity/id/{ann}": "read"},
        {f"identity/entity/id/{ann}": "update"},
        {f"identity/entity/id/{bob}": "read"},
        {f"identity/group/id/{group_id}": "read"},
        {"identity/entity-alias/*": "read"},
        {"identity/group-alias/*": "read"},
        {"identity/entity/merge": "read"},
        {"identity/entity/name/chief": "deny"},
        {"identity/group/name/admins": "deny"},
        {f"sys/offboard/{ann}": "deny"},
    ):
        error = await node.expect_error("update", LINK, await create_token(node, rules | restriction))
        assert isinstance(error, PermissionDenied), restriction
    for token in (okta.token, await create_token(node, {"identity/scim/*": ALL})):
        with pytest.raises(PermissionDenied):
            await okta.link(token, entity_ids=[ann])
    assert len(await okta.link(await create_token(node, rules))) == 3


async def test_deny_of_the_provider_applies_to_the_linked_entity_that_its_request_would_change(okta, node):
    ann = (await okta.log_in("ann")).entity_id
    bob = await okta.create_user("bob")
    await okta.link()
    await node.policy("protect", f'path "identity/entity/id/{ann}" {{ capabilities = ["deny"] }}')
    await node.request("update", f"identity/entity/id/{okta.principal}", policies=["protect"])
    assert (await okta.send("POST", "Users", {"userName": "ann"})).status == 403
    assert (await okta.replace(f"Users/{bob}", userName="ann")).status == 403


async def test_linking_does_not_let_the_provider_enable_an_offboarded_person(okta, node):
    await node.request("update", f"sys/offboard/{(await okta.log_in('ann')).entity_id}")
    await okta.link()
    assert (await okta.send("POST", "Users", {"userName": "ann", "active": True})).status == 400
    assert (await okta.replace(f"Users/{await okta.create_user('bob')}", userName="ann")).status == 409


async def test_principals_foreign_objects_and_groups_with_foreign_members_are_skipped(okta, entra, node):
    entity_ids = [okta.principal, entra.principal, await entra.create_user("eve")]
    await create_team(okta, "Sales", "object-id")
    await okta.link()
    body = {"displayName": "Sales", "externalId": "object-id"}
    assert (await okta.send("POST", "Groups", body)).status == 201  # it has an alias already, so it cannot be nested
    group_ids = [
        foreign_id := await entra.create_group("theirs"),
        await create(node, "group", member_entity_ids=[okta.principal]),
        await create(node, "group", member_group_ids=[foreign_id]),
        await create(node, "group", type="external"),
        await create_team(okta, "oidc-sales", "sales"),
    ]
    assert await okta.link(entity_ids=entity_ids, group_ids=group_ids) == dict.fromkeys(entity_ids + group_ids, "skip")
    with pytest.raises(BadRequest, match="does not manage"):
        await okta.link(group_ids=[foreign_id], unlink=True)


async def test_internal_group_is_linked_with_its_members_and_can_be_unlinked(okta, node):
    ann = (await okta.log_in("ann")).entity_id
    group_id = await create(node, "group", name="approvers", member_entity_ids=[ann])
    await node.policy("p", 'path "a/{{identity.groups.names.approvers.id}}" { capabilities = ["read"] }')
    await okta.link(entity_ids=[ann], group_ids=[group_id])
    assert await okta.create_group("Approvers") == group_id
    await okta.replace(f"Groups/{group_id}", displayName="Leads")
    assert await okta.find("Groups", 'displayName eq "leads"') == [group_id]
    assert (await okta.send("POST", "Groups", {"displayName": "leads"})).status == 409
    assert (await read(node, "group/name/approvers"))["member_entity_ids"] == [ann]
    await okta.link(entity_ids=[ann], group_ids=[group_id], unlink=True)
    assert [(await okta.get(path))["totalResults"] for path in ("Users", "Groups")] == [0, 0]


async def test_plan_repairs_the_users_that_were_provisioned_beside_their_logins(okta, node):
    users = {name: await okta.create_user(name, externalId=f"00u{name}") for name in ("ann", "bob", "new")}
    ann = await okta.log_in("00uann")
    bob = await okta.log_in("00ubob")
    await node.request("update", f"identity/entity/id/{bob.entity_id}", policies=["own"])
    await okta.replace(f"Users/{users['ann']}", active=False)
    await okta.configure(alias_attribute="externalId")
    assert await okta.link() == {ann.entity_id: "merge", bob.entity_id: "merge", users["new"]: "rename-alias"}
    assert (await okta.read_status())["problems"] == {}
    await node.request("read", "auth/token/lookup-self", bob.client_token)
    assert (await okta.replace(f"Users/{users['ann']}", active=True)).status == 200
    await assert_rejected(node, ann)
    assert {name: (await okta.log_in(f"00u{name}")).entity_id for name in users} == users
    assert (await okta.log_in("00ubob")).identity_policies == ["own"]


async def test_login_under_a_new_name_before_its_provisioning_is_merged_after_a_link(okta, node):
    path = f"Users/{await okta.create_user('ann.lee')}"
    early = await okta.log_in("ann.kim")
    assert (await okta.replace(path, userName="ann.kim")).status == 409
    await okta.link()
    assert (await okta.replace(path, userName="ann.kim")).status == 200
    await okta.replace(path, active=False)
    await assert_rejected(node, early)
