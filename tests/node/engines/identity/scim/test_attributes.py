"""Attributes on which no access depends neither reject a user nor prevent a deactivation."""

import pytest
from support.harness.clients.scim import ENTERPRISE, USER

ACME = "urn:ietf:params:scim:schemas:extension:Acme:2.0:User"
TOLERATED = [
    {ACME: {"leaveDate": "2030-01-01"}},
    {f"{ACME}:leaveDate": "2030-01-01"},
    {"profileUrl": ""},
    {"photos": [{"value": "ann.png"}]},
    {"x509Certificates": [{"value": "x"}]},
    {"title": 7},
    {"emails": [{"value": "a@b.test", "primary": True}, {"value": "c@b.test", "primary": True}]},
    {"roles": [{"value": "Admin", "displayName": "Admin"}]},
    {ENTERPRISE: {"manager": {"value": "1", "$ref": "../Users/1"}, "building": "7"}},
]
REJECTED = [
    {"jobTitle": "Engineer"},
    {"active.value": False},
    {"urn:ietf:params:scim:schemas:core:1.0:User:active": False},
    {"userName": "scim-okta"},
    {"userName": "a\nb"},
    {"externalId": {}},
    {"roles": [{"value": str(number)} for number in range(101)]},
]


async def update_user(provider, method, name, attributes):
    path = f"Users/{await provider.create_user(name)}"
    if method == "PUT":
        return await provider.send("PUT", path, {"userName": name, **attributes})
    operations = ({"op": "Add", "path": key, "value": value} for key, value in attributes.items())
    return await provider.patch(path, *operations)


@pytest.mark.parametrize("method", ["PATCH", "PUT"])
async def test_no_other_attribute_prevents_a_deactivation(okta, node, method):
    for number, attributes in enumerate(TOLERATED + REJECTED):
        reply = await update_user(okta, method, f"u{number}", {**attributes, "active": "False"})
        assert reply.status == 200, attributes
        assert not node.core.components.identity.is_active(reply.json["id"])
    assert (await update_user(okta, method, "urn", {f"{USER}:active": False})).json["active"] is False


@pytest.mark.parametrize("method", ["PATCH", "PUT"])
async def test_invalid_value_that_is_only_stored_does_not_reject_the_other_changes(okta, method):
    for number, attributes in enumerate(TOLERATED):
        await okta.create_user(f"new{number}", **attributes)
        reply = await update_user(okta, method, f"u{number}", {"nickName": "n", **attributes, "userName": f"v{number}"})
        assert (reply.json.get("nickName"), reply.json.get("userName")) == ("n", f"v{number}"), attributes
    for number, attributes in enumerate(REJECTED):
        assert (await update_user(okta, method, f"r{number}", {**attributes, "active": True})).status in {400, 409}


async def test_documented_roles_and_manager_keep_their_values(entra):
    user = await entra.get(f"Users/{await entra.create_user('ann', **TOLERATED[-1], **TOLERATED[-2])}")
    assert (user["roles"], user[ENTERPRISE]) == ([{"value": "Admin"}], {"manager": {"value": "1"}})


async def test_names_may_have_the_spaces_and_joiners_of_any_script(okta, node):
    for name in ("営業\u3000一課", "R\u00a0D", "a\u200cb"):
        await okta.create_user(name)
        await node.request("update", f"identity/group/id/{await okta.create_group(name)}", name=name, policies=["a"])
    assert (await okta.send("POST", "Groups", {"displayName": "a\u202eb"})).status == 400
