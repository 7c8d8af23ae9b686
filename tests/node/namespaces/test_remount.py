"""An ancestor moves a mount within a descendant namespace."""

import pytest

from strongroom_node.sdk.errors import BadRequest, NamespaceLocked, NotFound, PermissionDenied

GRANT = 'capabilities = ["update", "sudo"]'
APPROVAL = 'control_group = { factor "f" { identity { group_names = ["leads"]\napprovals = 1 } } }'
MOVE = {"from": "a/kv", "to": "a/new"}


@pytest.mark.parametrize(("sender", "child"), [("", "a/"), ("", "/a/c/"), ("a/", "c/")])
async def test_mounts_of_a_descendant_move_with_their_data_and_report_their_status(node, sender, child):
    prefix = sender + child.lstrip("/")
    await node.request("update", f"{prefix}sys/auth/old", type="approle")
    await node.request("update", f"{prefix}auth/old/role/x", token_ttl=60)
    for source, target, record in (("kv", "new", "x"), ("auth/old/", "auth/new/", "role/x")):
        response = await node.request(
            "update", f"{sender}sys/remount", **{"from": child + source, "to": child + target}
        )
        assert (await node.request("read", f"{prefix}{target.rstrip('/')}/{record}")).data
        assert isinstance(await node.expect_error("read", f"{prefix}{source.rstrip('/')}/{record}"), NotFound)
        status_path = f"sys/remount/status/{response.data['migration_id']}"
        info = (await node.request("read", sender + status_path)).data["migration_info"]
        assert (info["status"], info["source_mount"]) == ("success", (child + source).strip("/") + "/")
        assert isinstance(await node.expect_error("read", "b/" + status_path), NotFound)
    assert (await node.request("read", f"{sender}kv/x")).data


async def test_move_needs_the_permissions_of_both_namespaces_and_an_unlocked_child(node):
    async def write_policy(own_rule, child_rule):
        rules = {"sys/remount": own_rule, "a/sys/remount": child_rule}
        policy = "\n".join(f'path "{path}" {{ {rule} }}' for path, rule in rules.items() if rule)
        await node.request("update", "sys/policies/acl/mover", policy=policy)

    token = (await node.request("update", "auth/token/create", policies=["mover"])).auth.client_token
    for rules in (
        (GRANT, ""),
        ("", GRANT),
        (GRANT, 'capabilities = ["update"]'),
        (GRANT, GRANT + '\ndenied_parameters = { from = ["kv"] }'),
        (GRANT, f"{GRANT}\n{APPROVAL}"),
    ):
        await write_policy(*rules)
        assert isinstance(await node.expect_error("update", "sys/remount", token, **MOVE), PermissionDenied), rules
    await write_policy(GRANT, GRANT + '\nallowed_parameters = { from = ["kv"]\nto = ["new"] }')
    await node.request("update", "sys/namespaces/api-lock/lock/a")
    assert isinstance(await node.expect_error("update", "sys/remount", token, **MOVE), NamespaceLocked)
    await node.request("update", "sys/namespaces/api-lock/unlock/a")
    assert await node.request("update", "sys/remount", token, **MOVE)


async def test_invalid_move_is_rejected_with_its_reason(node):
    for source, target, message in (
        ("a/kv", "b/new", "cannot move to another namespace"),
        ("a/kv", "new", "cannot move to another namespace"),
        ("a/kv", "a/c/new", "cannot move to another namespace"),
        ("a/absent", "a/new", "no matching mount"),
        ("absent", "new", 'no matching mount at "absent/"'),
        ("a/identity", "a/new", "cannot remount"),
        ("a/auth/token", "a/auth/new", "cannot remount"),
        ("a/kv", "a/sys/new", "cannot remount"),
        ("a/kv", "a/auth/new", "between auth methods and secrets engines"),
        ("a/kv", "a/accounts", "in use"),
        ("a/kv", "a/", "must be specified"),
    ):
        assert message in str(await node.expect_error("update", "sys/remount", **{"from": source, "to": target}))


async def test_deny_from_a_group_of_the_descendant_prevents_the_move(node):
    await node.request("update", "sys/policies/acl/mover", policy=f'path "*" {{ {GRANT} }}')
    await node.request("update", "auth/token/roles/mover", allowed_entity_aliases="ann", allowed_policies="mover")
    auth = (await node.request("update", "auth/token/create/mover", entity_alias="ann")).auth
    await node.request("update", "a/sys/policies/acl/stay", policy='path "sys/remount" { capabilities = ["deny"] }')
    await node.request("update", "a/identity/group/name/stay", policies="stay", member_entity_ids=[auth.entity_id])
    assert isinstance(await node.expect_error("update", "sys/remount", auth.client_token, **MOVE), PermissionDenied)
    await node.request("delete", "a/identity/group/name/stay")
    assert await node.request("update", "sys/remount", auth.client_token, **MOVE)


@pytest.mark.parametrize("prefix", ["../b/", "/b/", "c/../../b/", "root/b/", "root/"])
async def test_move_cannot_leave_the_subtree_of_its_request(node, prefix):
    error = await node.expect_error("update", "a/sys/remount", **{"from": f"{prefix}kv", "to": f"{prefix}new"})
    assert isinstance(error, BadRequest)
