"""The requests that Okta and Entra ID document for their provisioning, in their order."""

from support.harness.clients.scim import ENTERPRISE, GROUP, USER, describe_failure

OKTA_PROFILE = {
    "schemas": [USER],
    "userName": "Ann.Lee@corp.local",
    "name": {"givenName": "Ann", "familyName": "Lee"},
    "emails": [{"primary": True, "value": "ann.lee@corp.local", "type": "work"}],
    "displayName": "Ann Lee",
    "locale": "en-US",
    "externalId": "00uAnn",
    "groups": [],
    "password": "initial-password",
    "active": True,
}


async def test_okta_creates_updates_deactivates_and_reactivates_a_user(okta, node):
    page = await okta.get("Users", filter='userName eq "ann.lee@corp.local"', startIndex=1, count=100)
    assert (page["totalResults"], page["startIndex"], page["itemsPerPage"], page["Resources"]) == (0, 1, 0, [])
    reply = await okta.send("POST", "Users", OKTA_PROFILE)
    user = reply.json
    path = f"Users/{user['id']}"
    assert (reply.status, reply["Content-Type"]) == (201, "application/scim+json")
    assert reply["Location"] == user["meta"]["location"]
    assert reply["Location"].endswith(f"/v1/identity/scim/v2/{path}")
    assert {name: user.get(name) for name in OKTA_PROFILE} == {**OKTA_PROFILE, "groups": None, "password": None}
    entity = (await node.request("read", f"identity/entity/id/{user['id']}")).data
    assert (entity["name"], entity["policies"], entity["metadata"]) == ("Ann.Lee@corp.local", [], None)
    assert [(alias["mount_accessor"], alias["name"]) for alias in entity["aliases"]] == [
        (okta.accessor, entity["name"])
    ]
    assert describe_failure(await okta.send("POST", "Users", OKTA_PROFILE)) == (409, "uniqueness")
    assert await okta.find("Users", 'userName eq "ANN.LEE@CORP.LOCAL"') == [user["id"]]
    updated = {**await okta.get(path), "name": {"givenName": "Ann", "familyName": "Kim"}}
    reply = await okta.send("PUT", path, updated)
    assert (reply.status, reply.json["name"]["familyName"]) == (200, "Kim")
    assert (await okta.replace(path, active=False)).json["active"] is False
    assert await okta.find("Users", "active eq false") == [user["id"]]
    assert (await okta.replace(path, password="another-password")).json["active"] is False
    assert (await okta.send("PUT", path, updated, content_type="application/json")).json["active"] is True
    assert describe_failure(await okta.send("GET", "Users/010101001010101011001010101011")) == (404, None)


async def test_okta_pushes_renames_and_deletes_a_group(okta, node):
    ann, bob = await okta.create_user("ann"), await okta.create_user("bob")
    group_id = await okta.create_group("Sales")
    path = f"Groups/{group_id}"
    assert (await okta.replace(path, id=group_id, displayName="Sales EU")).status == 204
    assert await okta.find("Groups", 'displayName eq "sales eu"') == [group_id]
    add_bob = {"op": "add", "path": "members", "value": [{"value": bob, "display": "bob"}]}
    await okta.add_members(group_id, ann)
    assert (await okta.patch(path, {"op": "remove", "path": f'members[value eq "{ann}"]'}, add_bob)).status == 204
    assert (await node.request("read", "identity/group/name/Sales EU")).data["member_entity_ids"] == [bob]
    assert [group["display"] for group in (await okta.get(f"Users/{bob}"))["groups"]] == ["Sales EU"]
    await okta.patch(path, add_bob, {"op": "replace", "path": "members", "value": [{"value": ann}]})
    assert await okta.list_members(group_id) == {ann}
    reply = await okta.send("PUT", path, {"schemas": [GROUP], "displayName": "Sales", "members": [{"value": bob}]})
    assert (reply.status, [member["value"] for member in reply.json["members"]]) == (200, [bob])
    assert (await okta.send("DELETE", path)).status == 204
    assert describe_failure(await okta.send("GET", path)) == (404, None)
    assert (await node.request("read", f"identity/entity/id/{bob}")).data["group_ids"] == []


async def test_entra_id_creates_patches_disables_and_deletes_a_user(entra):
    assert await entra.find("Users", 'userName eq "0b9f4c1e-connection-test"') == []
    profile = {
        "schemas": [USER, ENTERPRISE],
        "externalId": "ann",
        "userName": "ann@contoso.test",
        "active": True,
        "meta": {"resourceType": "User"},
        "name": {"formatted": "Ann Lee", "familyName": "Lee", "givenName": "Ann"},
        "roles": [],
        "addresses": None,
        "department": None,
        ENTERPRISE: {"department": "Sales"},
    }
    user_id = (await entra.send("POST", "Users", profile)).json["id"]
    path = f"Users/{user_id}"
    assert await entra.find("Users", 'externalId eq "ann"') == [user_id]
    assert await entra.find("Users", 'externalId eq "Ann"') == []
    reply = await entra.patch(
        path,
        {"op": "Add", "path": 'emails[type eq "work"].value', "value": "first@contoso.test"},
        {"op": "Replace", "path": 'emails[type eq "work"].value', "value": "ann@contoso.test"},
        {"op": "Replace", "path": "name.familyName", "value": "Kim"},
        {"op": "Replace", "path": "externalId", "value": "akim"},
        {"op": "Add", "path": f"{ENTERPRISE}:manager", "value": "boss-id"},
        {"op": "replace", "value": {"name.givenName": "Anna", f"{ENTERPRISE}:employeeNumber": "7"}},
    )
    assert reply.json["emails"] == [{"type": "work", "value": "ann@contoso.test"}]
    assert reply.json["name"] == {"formatted": "Ann Lee", "familyName": "Kim", "givenName": "Anna"}
    assert reply.json[ENTERPRISE] == {"department": "Sales", "employeeNumber": "7", "manager": {"value": "boss-id"}}
    assert (reply.json["schemas"], reply.json["active"]) == ([USER, ENTERPRISE], True)
    assert await entra.find("Users", 'externalId eq "ann"') == []
    for expression in ('externalId eq "akim"', 'emails[type eq "work" and value eq "ann@contoso.test"]'):
        assert await entra.find("Users", expression) == [user_id]
    assert await entra.find("Users", 'emails[type eq "work"].value eq "ann@contoso.test"') == [user_id]
    assert await entra.find("Users", f'id eq "{user_id}" and {ENTERPRISE}:manager.value eq "boss-id"') == [user_id]
    reply = await entra.patch(path, {"op": "Remove", "path": f"{ENTERPRISE}:manager"})
    assert "manager" not in reply.json[ENTERPRISE]
    await entra.patch(path, {"op": "Replace", "path": "userName", "value": "akim"})
    assert (await entra.log_in("akim")).entity_id == user_id
    for text, is_active in (("False", False), ("True", True)):
        assert (await entra.patch(path, {"op": "Replace", "path": "active", "value": text})).json["active"] is is_active
    assert (await entra.send("DELETE", path)).status == 204
    assert describe_failure(await entra.send("DELETE", path)) == (404, None)
    assert await entra.find("Users", 'userName eq "akim"') == []


async def test_entra_id_manages_members_without_reading_them(entra):
    ann, bob = await entra.create_user("ann"), await entra.create_user("bob")
    schemas = [GROUP, "http://schemas.microsoft.com/2006/11/ResourceManagement/ADSCIM/2.0/Group"]
    body = {"schemas": schemas, "externalId": "g1", "displayName": "Sales", "meta": {"resourceType": "Group"}}
    group_id = (await entra.send("POST", "Groups", body)).json["id"]
    path = f"Groups/{group_id}"
    members = [{"$ref": None, "value": ann}, {"$ref": None, "value": bob}]
    for _ in range(2):
        assert (await entra.patch(path, {"op": "Add", "path": "members", "value": members})).status == 204
    assert (await entra.get(path, excludedAttributes="members")).keys() >= {"id", "displayName", "externalId"}
    page = await entra.get("Groups", excludedAttributes="members", filter='displayName eq "Sales"')
    assert [(group["id"], "members" in group) for group in page["Resources"]] == [(group_id, False)]
    await entra.patch(path, {"op": "Replace", "path": "displayName", "value": "Retail"})
    for value in (members[:1], members[:1], []):
        assert (await entra.patch(path, {"op": "Remove", "path": "members", "value": value})).status == 204
    assert await entra.list_members(group_id) == {bob}
    for template in ('members eq "{}"', 'members[value eq "{}"]', 'members.value eq "{}"'):
        assert await entra.find("Groups", f'id eq "{group_id}" and {template.format(bob)}') == [group_id]
        assert await entra.find("Groups", f'id eq "{group_id}" and {template.format(ann)}') == []
    assert await entra.find("Groups", 'externalId eq "g1"') == [group_id]
    reply = await entra.patch(path, {"op": "remove", "path": "members"}, attributes="displayName,members")
    assert reply.json == {"schemas": [GROUP], "id": group_id, "displayName": "Retail", "members": []}


async def test_entra_id_checks_and_sets_the_manager_without_its_schema(entra):
    user_id = await entra.create_user("ann", title="a manager eq b")
    path = f"Users/{user_id}?aadOptscim062020"  # the flag of a tenant URL
    manager = {"$ref": "https://idp.test/scim/Users/boss", "value": "boss"}
    expression = f'id eq "{user_id}" and manager eq "boss"'
    assert await entra.find("Users", expression) == []
    reply = await entra.patch(path, {"op": "Add", "path": "manager", "value": [manager]})
    assert reply.json[ENTERPRISE] == {"manager": manager}
    assert await entra.find("Users", expression) == [user_id]
    assert await entra.find("Users", 'title eq "a manager eq b"') == [user_id]
    assert (await entra.patch(path, {"op": "Remove", "path": "manager", "value": [manager]})).status == 200
    assert await entra.find("Users", expression) == []


async def test_entra_id_replaces_the_primary_role(entra):
    path = f"Users/{await entra.create_user('ann')}"
    for verb, role in (("Add", "reader"), ("Replace", "writer")):
        reply = await entra.patch(path, {"op": verb, "path": 'roles[primary eq "True"].value', "value": role})
        assert reply.json["roles"] == [{"primary": True, "value": role}]
