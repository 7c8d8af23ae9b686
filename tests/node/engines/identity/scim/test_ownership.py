"""A client manages only what it created, and administrators change only what it does not manage."""

from dataclasses import replace

import pytest
from support.harness.clients.scim import GROUP, USER, describe_failure, register_provider
from support.harness.namespaces import create_namespaces

from strongroom_node.engines.identity import entity, imported
from strongroom_node.engines.identity.scim import clients, groups, resources
from strongroom_node.identity import groups as identity_groups
from strongroom_node.identity import scim
from strongroom_node.sdk.errors import BadRequest, NotFound

CLIENT = "identity/scim/client/okta"
CONTROL_GROUP = 'control_group { factor "f" { identity { group_names = ["Approvers"]\n approvals = 1 } } }'


async def create(node, path, /, **data):
    return (await node.request("update", f"identity/{path}", **data)).data["id"]


async def read(node, path):
    return (await node.request("read", f"identity/{path}")).data


async def release_resources(node):
    """Run the task that a client's deletion has scheduled."""
    engine = node.core.components.router.find("identity/").engine
    assert engine.system.get_task(clients.DELETION_TASK.name, "okta") is not None
    await clients.DELETION_TASK.run(engine, "okta")


async def test_only_the_principal_with_a_policy_may_use_the_protocol(okta, node):
    user_id = await okta.create_user("ann")
    await node.request("update", f"identity/entity/id/{user_id}", policies=["scim"])
    for token in ("root", "", await node.token("scim"), (await okta.log_in("ann")).client_token):
        for method, path in (("GET", "Users"), ("GET", "Schemas"), ("POST", "Groups"), ("DELETE", f"Users/{user_id}")):
            assert describe_failure(await replace(okta, token=token).send(method, path)) == (403, None)
    assert (await replace(okta, token="").get("ServiceProviderConfig"))["patch"] == {"supported": True}
    await node.policy("scim", 'path "identity/scim/v2/*" { capabilities = ["read"] }')
    assert describe_failure(await okta.replace(f"Users/{user_id}", active=False)) == (403, None)


@pytest.mark.guarantee(label="G39")
async def test_client_cannot_see_or_change_foreign_users_and_groups(okta, entra, node):
    foreign = {
        "Users": [await entra.create_user("ann", externalId="x"), await create(node, "entity", name="bob")],
        "Groups": [await entra.create_group("ann"), await create(node, "group", name="bob")],
    }
    own_group = await okta.create_group("own")
    foreign["Users"] += [okta.principal, own_group]
    for endpoint, name in (("Users", "userName"), ("Groups", "displayName")):
        for resource_id in foreign[endpoint]:
            path = f"{endpoint}/{resource_id}"
            replies = [await okta.send(method, path) for method in ("GET", "DELETE")]
            replies += [await okta.send("PUT", path, {name: "x"}), await okta.replace(path, **{name: "x"})]
            assert {describe_failure(reply) for reply in replies} == {(404, None)}
            assert await okta.find(endpoint, f'id eq "{resource_id}"') == []
        for expression in (f'{name} eq "ann"', f'{name} eq "bob"', 'externalId eq "x"', f'{name} co "b"'):
            assert await okta.find(endpoint, expression) == []
    assert (await okta.get("Users"))["totalResults"] == 0


async def test_client_cannot_add_itself_a_foreign_entity_or_a_group_to_its_group(okta, entra, node):
    ann = await okta.create_user("ann")
    deleted = await okta.create_user("gone")
    await okta.send("DELETE", f"Users/{deleted}")
    group_id = await okta.create_group("own")
    outsiders = [
        okta.principal,
        await entra.create_user("eve"),
        await create(node, "entity"),
        group_id,
        deleted,
        "../x",
    ]
    for outsider in outsiders:
        assert describe_failure(await okta.add_members(group_id, ann, outsider)) == (400, "invalidValue")
        body = {"displayName": "new", "members": [{"value": outsider}]}
        assert describe_failure(await okta.send("POST", "Groups", body)) == (400, "invalidValue")
    assert await okta.list_members(group_id) == set()
    assert (await okta.get("Groups"))["totalResults"] == 1


async def test_change_of_several_batches_writes_nothing_if_a_late_member_is_foreign(okta, monkeypatch):
    monkeypatch.setattr(groups, "MEMBERSHIP_BATCH_SIZE", 2)
    user_ids = [await okta.create_user(name) for name in "abcde"]
    group_id = await okta.create_group("own")
    assert (await okta.add_members(group_id, *user_ids, okta.principal)).status == 400
    assert await okta.list_members(group_id) == set()
    await okta.add_members(group_id, *user_ids)
    assert await okta.list_members(group_id) == set(user_ids)
    await okta.send("DELETE", f"Groups/{group_id}")
    assert "groups" not in await okta.get(f"Users/{max(user_ids)}")


@pytest.mark.parametrize("status", [403, 404])
async def test_change_of_several_batches_stops_when_its_client_or_group_is_released(okta, node, monkeypatch, status):
    user_ids = [await okta.create_user(name) for name in "abc"]
    group_id = await okta.create_group("own")
    change_members = groups.change_members

    def release_after_batch(tx, client, *arguments):
        change_members(tx, client, *arguments)
        if status == 403:
            scim.delete_client(tx, client)
        else:
            scim.delete_resource(tx, client, "group", group_id)

    monkeypatch.setattr(groups, "MEMBERSHIP_BATCH_SIZE", 1)
    monkeypatch.setattr(groups, "change_members", release_after_batch)
    assert (await okta.add_members(group_id, *user_ids)).status == status
    assert identity_groups.list_members(node.core.components.identity.view, group_id) == user_ids[:1]


async def test_client_cannot_adopt_or_rename_onto_an_existing_name(okta, entra, node):
    await create(node, "entity", name="admin")
    await okta.log_in("logged-in")
    await entra.create_user("theirs")
    await entra.send("DELETE", f"Users/{await entra.create_user('their-deleted')}")
    await okta.create_user("inactive", active=False)
    await create(node, "group", name="admins", policies=["admin"])
    user_id, group_id = await okta.create_user("ann"), await okta.create_group("own")
    for name in ("Admin", "Logged-In", "theirs", "their-deleted", "inactive", "scim-okta"):
        assert describe_failure(await okta.send("POST", "Users", {"userName": name})) == (409, "uniqueness")
        assert describe_failure(await okta.replace(f"Users/{user_id}", userName=name)) == (409, "uniqueness")
    assert describe_failure(await okta.send("POST", "Groups", {"displayName": "Admins"})) == (409, "uniqueness")
    assert describe_failure(await okta.replace(f"Groups/{group_id}", displayName="Admins")) == (409, "uniqueness")
    assert (await okta.replace(f"Users/{user_id}", userName="Ann")).json["userName"] == "Ann"
    assert (await okta.replace(f"Groups/{group_id}", displayName="Own")).status == 204


@pytest.mark.parametrize(
    "policy",
    [
        f'path "a" {{ capabilities = ["read"]\n {CONTROL_GROUP} }}',
        'path "a/{{identity.groups.names.approvers.name}}/*" { capabilities = ["read"] }',
    ],
)
async def test_client_cannot_take_a_group_name_that_a_policy_refers_to(okta, node, policy):
    group_id = await okta.create_group("approver")
    await node.policy("guarded", policy)
    assert describe_failure(await okta.send("POST", "Groups", {"displayName": "APPROVERS"})) == (409, "uniqueness")
    assert describe_failure(await okta.replace(f"Groups/{group_id}", displayName="approvers")) == (409, "uniqueness")
    await okta.create_group("read")
    await node.policy("guarded", policy.replace("pprovers", "pprover"))  # an administrator names the client's group
    assert (await okta.send("PUT", f"Groups/{group_id}", {"displayName": "approver"})).status == 200


async def test_client_cannot_set_policies_or_metadata_and_keeps_those_of_administrators(okta, node):
    user_id = await okta.create_user("ann", title="Engineer")
    group_id = await okta.create_group("own", user_id)
    extension = {"urn:ietf:params:scim:schemas:extension:vault:2.0:Metadata": {"items": []}}
    for path, endpoint, body in (
        (f"entity/id/{user_id}", f"Users/{user_id}", {"schemas": [USER], "userName": "anna"}),
        (f"group/id/{group_id}", f"Groups/{group_id}", {"schemas": [GROUP], "displayName": "team"}),
    ):
        await node.request("update", f"identity/{path}", policies=["ops"], metadata={"team": "a"})
        for extra in ({"policies": ["admin"]}, {"metadata": {"team": "b"}}, extension):
            assert (await okta.send("PUT", endpoint, {**body, **extra})).status == 400
            assert (await okta.replace(endpoint, **extra)).status == 400
        assert (await okta.send("PUT", endpoint, body)).status == 200
        record = await read(node, path)
        assert (record["policies"], record["metadata"]) == (["ops"], {"team": "a"})
        assert record["scim_client_id"] == (await read(node, "scim/client/okta"))["client_id"]


async def test_user_shows_and_leaves_only_the_groups_of_its_client(okta, node):
    user_id = await okta.create_user("ann")
    own_id = await okta.create_group("own", user_id)
    other_id = await create(node, "group", name="secret-project", member_entity_ids=[user_id])
    assert [group["value"] for group in (await okta.get(f"Users/{user_id}"))["groups"]] == [own_id]
    await okta.send("DELETE", f"Users/{user_id}")
    assert (await read(node, f"entity/id/{user_id}"))["group_ids"] == [other_id]


async def test_batch_with_a_provisioned_user_deletes_no_entity(okta, node, monkeypatch):
    monkeypatch.setattr(entity, "_DELETE_BATCH_SIZE", 1)
    ids = [await create(node, "entity", name="other"), await okta.create_user("ann")]
    await node.expect_error("update", "identity/entity/batch-delete", entity_ids=ids)
    assert (await read(node, "entity/name/other"))["id"] == ids[0]


async def test_administrator_cannot_change_what_the_client_manages(okta, node):
    user_id, other_id = await okta.create_user("ann"), await create(node, "entity", name="other")
    group_id, other_group_id = await okta.create_group("own", user_id), await create(node, "group")
    alias_id = (await read(node, f"entity/id/{user_id}"))["aliases"][0]["id"]
    for operation, path, data in (
        ("update", f"entity/id/{user_id}", {"name": "x"}),
        ("delete", "entity/name/ann", {}),
        ("update", "entity/batch-delete", {"entity_ids": [user_id]}),
        ("update", "entity/merge", {"to_entity_id": other_id, "from_entity_ids": [user_id]}),
        ("update", "entity/merge", {"to_entity_id": user_id, "from_entity_ids": [other_id]}),
        ("update", f"entity-alias/id/{alias_id}", {"name": "x"}),
        ("update", f"entity-alias/id/{alias_id}", {"canonical_id": other_id}),
        ("delete", f"entity-alias/id/{alias_id}", {}),
        ("update", f"group/id/{group_id}", {"name": "x"}),
        ("update", "group/name/own", {"member_entity_ids": [user_id, other_id]}),
        ("update", "group/name/own", {"member_group_ids": [other_group_id]}),
        ("delete", "group/name/own", {}),
    ):
        error = await node.expect_error(operation, f"identity/{path}", **data)
        assert 'only the SCIM client "okta"' in error.messages[0], path
    await node.request("update", "identity/group/name/own", member_entity_ids=[user_id], policies=["ops"])
    await node.request("update", f"identity/group/id/{other_group_id}", member_group_ids=[group_id])
    await node.request("update", f"identity/entity-alias/id/{alias_id}", custom_metadata={"a": "b"})
    token_accessor = (await node.request("read", "sys/auth")).data["token/"]["accessor"]
    await create(node, "entity-alias", name="ann", canonical_id=user_id, mount_accessor=token_accessor)
    await okta.replace(f"Users/{user_id}", userName="anna")
    aliases = (await read(node, f"entity/id/{user_id}"))["aliases"]
    assert {(alias["name"], str(alias["custom_metadata"])) for alias in aliases} == {
        ("ann", "{}"),
        ("anna", "{'a': 'b'}"),
    }


async def test_import_cannot_replace_a_managed_entity_or_group(okta, node):
    engine = node.core.components.router.find("identity/").engine
    with pytest.raises(BadRequest, match="only the SCIM client"):
        await imported.put_entity(engine, {"id": await okta.create_user("ann"), "name": "ann"})
    with pytest.raises(BadRequest, match="only the SCIM client"):
        await imported.put_group(engine, {"id": await okta.create_group("own"), "name": "other"})


async def test_invalid_client_is_rejected(okta, entra, node):
    await node.request("update", "sys/auth/local", type="userpass", local=True)
    local = (await node.request("read", "sys/auth")).data["local/"]["accessor"]
    free = {"access_grant_principal": await create(node, "entity")}
    for name, data, message in (
        ("new", {}, "must be the ID of an entity"),
        ("new", {"access_grant_principal": okta.principal}, "already the access_grant_principal"),
        ("okta", {"access_grant_principal": await okta.create_user("ann")}, "that a SCIM client manages"),
        ("okta", {"alias_mount_accessor": ""}, "cannot be changed"),
        ("new", {**free, "alias_mount_accessor": "auth_none"}, "invalid mount accessor"),
        ("new", {**free, "alias_mount_accessor": local}, "local mount"),
        ("new", {**free, "allow_user_adoption": True}, "NAME/link"),
        ("a b", free, "a client name has"),
    ):
        assert message in (await node.expect_error("update", f"identity/scim/client/{name}", **data)).messages[0]
    assert (await node.request("list", "identity/scim/client")).data["keys"] == ["entra", "okta"]


async def test_former_principal_loses_access_and_the_new_one_keeps_the_resources(okta, entra, node):
    user_id = await okta.create_user("ann")
    await node.request("delete", "identity/scim/client/entra")
    assert (await entra.send("GET", "Users")).status == 403
    await node.request("update", CLIENT, access_grant_principal=entra.principal)
    assert (await okta.send("GET", "Users")).status == 403
    assert await entra.find("Users", "userName pr") == [user_id]


@pytest.mark.parametrize("flag", ["unlink-resources", "delete-linked-resources"])
async def test_client_with_resources_is_deleted_only_with_a_flag(okta, node, monkeypatch, flag):
    monkeypatch.setattr(clients, "_RELEASE_BATCH_SIZE", 2)
    user_ids = [await okta.create_user(name, externalId=name) for name in "abc"]
    for name in ("own", "second", "third"):
        await okta.create_group(name, *user_ids)
    token = (await okta.log_in("a")).client_token
    assert "has users or groups" in (await node.expect_error("delete", CLIENT)).messages[0]
    both = {"unlink-resources": True, "delete-linked-resources": True}
    assert "only one" in (await node.expect_error("delete", CLIENT, "root", both)).messages[0]
    await node.request("delete", CLIENT, "root", {flag: True})
    assert (await read(node, "scim/client/okta"))["deleting"] is True
    assert (await okta.send("GET", "Users")).status == 403
    assert "being deleted" in (await node.expect_error("update", CLIENT)).messages[0]
    await release_resources(node)
    assert node.core.components.identity.view.walk("scim/") == []
    assert (await read(node, "entity/name/c"))["disabled"] is (flag != "unlink-resources")
    if flag == "unlink-resources":
        await node.request("read", "auth/token/lookup-self", token)
        await node.request("update", "identity/group/name/own", member_entity_ids=[])
    else:
        await node.expect_error("read", "auth/token/lookup-self", token)
        assert isinstance(await node.expect_error("read", "identity/group/name/own"), NotFound)


async def test_write_fails_if_the_client_is_replaced_while_the_request_is_parsed(okta, node, monkeypatch):
    parse_change = resources._parse_change

    async def replace_client(*arguments):
        await node.request("delete", CLIENT)
        await node.request("update", CLIENT, access_grant_principal=okta.principal)
        return await parse_change(*arguments)

    monkeypatch.setattr(resources, "_parse_change", replace_client)
    assert (await okta.send("POST", "Users", {"userName": "ann"})).status == 403
    assert isinstance(await node.expect_error("read", "identity/entity/name/ann"), NotFound)


async def test_client_works_only_in_its_own_namespace(okta, node):
    await create_namespaces(node, "team")
    tenant = await register_provider(node, okta.server, prefix="team/")
    user_id = await tenant.create_user("ann")
    assert "/v1/team/identity/scim/v2/Users/" in (await tenant.get(f"Users/{user_id}"))["meta"]["location"]
    await node.policy("scim", 'path "*" { capabilities = ["read", "update"] }')
    assert describe_failure(await replace(okta, prefix="team/").send("GET", "Users")) == (403, None)
    assert (await tenant.add_members(await tenant.create_group("own"), await okta.create_user("ann"))).status == 400
    token = (await tenant.log_in("ann")).client_token
    assert (await tenant.replace(f"Users/{user_id}", active=False)).status == 200
    await node.expect_error("read", "team/auth/token/lookup-self", token)
