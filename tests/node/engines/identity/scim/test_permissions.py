"""What a provider's token may do, and who may admit unprovisioned logins."""

import pytest
from support.harness.clients.scim import POLICY
from support.harness.kv_tools import create_token

from strongroom_node.engines.identity.scim import clients
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

ADMINISTRATOR = {"identity/*": "create read update delete list"}


@pytest.mark.parametrize(
    ("path", "capability", "is_blocking"),
    [
        ("identity/entity*", "deny", True),
        ("identity/entity/name/bob", "deny", True),
        ("identity/entity/id/{bob}", "deny", True),
        ("identity/scim/v2/Users/{bob}", "deny", True),
        ("identity/scim/v2/Users/*", 'update", "delete', True),
        ("identity/scim/v2/Users/*", 'patch", "delete', True),
        ("identity/scim/v2/Users/*", 'patch", "update', True),
        ("identity/group*", "deny", True),
        ("identity/*", "deny", False),
        ("identity/entity/name/administrator", "deny", False),
    ],
)
async def test_status_reports_permissions_exactly_if_a_removal_is_denied(okta, node, path, capability, is_blocking):
    *_, bob = [await okta.create_user(name) for name in ("ann", "cy", "bob")]
    group_id = await okta.create_group("team", bob)
    rule = f'path "{path.format(bob=bob)}" {{ capabilities = ["{capability}"] }}'
    await node.request("update", "sys/policies/acl/extra", policy=rule)
    await node.request("update", f"identity/entity/id/{okta.principal}", policies="extra")
    assert ("permissions" in (await okta.read_status())["problems"]) is is_blocking
    replies = [
        await okta.replace(f"Groups/{group_id}", members=[]),
        await okta.replace(f"Users/{bob}", active=False),
        await okta.send("PUT", f"Users/{bob}", {"userName": "bob", "active": False}),
        await okta.send("DELETE", f"Users/{bob}"),
    ]
    assert any(reply.status == 403 for reply in replies) is is_blocking


async def test_status_checks_each_token_before_the_first_user_exists(okta, node):
    await node.request("update", "sys/policies/acl/weak", policy=POLICY.replace('"patch", ', ""))
    auth = (await node.request("update", "auth/token/create/scim", entity_alias="okta", policies="weak")).auth
    assert "PATCH Users" in (await okta.read_status())["problems"]["permissions"]
    await node.request("update", "auth/token/revoke", token=auth.client_token)
    assert "permissions" not in (await okta.read_status())["problems"]


async def test_status_warns_until_the_token_role_is_closed(okta, node):
    await node.request("update", "auth/token/roles/scim", token_period="768h")
    (warning,) = (await node.request("read", f"{okta.client_path}/status")).warnings
    settings = dict(word.strip("'").split("=") for word in warning.split()[-2:])
    await node.request("update", warning.split()[-3], **settings)
    assert not (await node.request("read", f"{okta.client_path}/status")).warnings
    person = await create_token(node, {"auth/token/create/*": "update"})
    for fields in ({}, {"policies": "scim"}, {"entity_alias": "okta"}, {"no_default_policy": True}):
        with pytest.raises(BadRequest):
            await node.request("update", "auth/token/create/scim", person, **fields)
    assert (await node.request("update", "auth/token/renew-self", okta.token)).auth.lease_duration == 768 * 3600


@pytest.mark.parametrize(
    ("operation", "fields"),
    [("update", {"reject_unprovisioned_logins": False}), ("delete", {}), ("delete", {"unlink-resources": True})],
)
async def test_admitting_unprovisioned_logins_needs_the_right_to_tune_the_mount(okta, node, operation, fields):
    await okta.configure(reject_unprovisioned_logins=True)
    token = await create_token(node, ADMINISTRATOR)
    await node.request("update", okta.client_path, token, reject_unprovisioned_logins=True, max_silence=0)
    with pytest.raises(PermissionDenied, match="sys/auth/jwt/tune"):
        await node.request(operation, okta.client_path, token, **fields)
    token = await create_token(node, ADMINISTRATOR | {"sys/auth/jwt/tune": "update sudo"})
    await node.request(operation, okta.client_path, token, **fields)
    assert await okta.log_in("guest")


async def test_rejection_that_is_set_during_the_authorization_is_not_undone(okta, monkeypatch):
    async def set_rejection(*_arguments):
        monkeypatch.undo()
        await okta.configure(reject_unprovisioned_logins=True)

    monkeypatch.setattr(clients, "_authorize_settings", set_rejection)
    with pytest.raises(BadRequest, match="concurrently"):
        await okta.configure(reject_unprovisioned_logins=False)
