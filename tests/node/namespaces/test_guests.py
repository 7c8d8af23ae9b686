"""Groups whose members are entities and groups of an ancestor."""

import pytest
from support.harness.namespaces import EVERYTHING, create_token

from strongroom_node.sdk.errors import BadRequest, PermissionDenied

READ_KV = 'path "kv/*" { capabilities = ["read"] } path "c/kv/*" { capabilities = ["read"] }'


async def log_in(node, prefix: str = "", name: str = "ann"):
    """Return the `auth` of a login with only the default policy."""
    if node.core.namespaces.open(node.ids.get(prefix[:-1], "root")).components.mounts.get("auth/approle/") is None:
        await node.request("update", f"{prefix}sys/auth/approle", type="approle")
    role = f"{prefix}auth/approle/role/{name}"
    await node.request("update", role, bind_secret_id=False, token_bound_cidrs=["127.0.0.1/32"])
    role_id = (await node.request("read", f"{role}/role-id")).data["role_id"]
    return (await node.request("update", f"{prefix}auth/approle/login", "", role_id=role_id)).auth


async def write_group(node, prefix: str, name: str, rules: str = "", **members) -> str:
    await node.request("update", f"{prefix}sys/policies/acl/{name}", policy=rules or "# nothing")
    await node.request("update", f"{prefix}identity/group/name/{name}", policies=[name], **members)
    return (await node.request("read", f"{prefix}identity/group/name/{name}")).data["id"]


async def list_readable(node, token: str) -> list[str]:
    readable = []
    for prefix in ("", "a/", "a/c/", "b/"):
        try:
            await node.request("read", f"{prefix}kv/x", token)
            readable.append(prefix)
        except PermissionDenied:
            pass
    return readable


async def test_group_policies_apply_in_the_groups_namespace_and_its_descendants(node):
    ann = await log_in(node)
    assert await list_readable(node, ann.client_token) == []
    await write_group(node, "a/", "readers", READ_KV, member_entity_ids=[ann.entity_id])
    assert await list_readable(node, ann.client_token) == ["a/", "a/c/"]
    assert (await node.request("read", "sys/internal/ui/namespaces", ann.client_token)).data["keys"] == ["a/", "a/c/"]
    await node.request("update", f"identity/entity/id/{ann.entity_id}", disabled=True)
    assert await list_readable(node, ann.client_token) == []
    await node.request("update", f"identity/entity/id/{ann.entity_id}", disabled=False)
    await write_group(node, "a/", "readers", READ_KV, member_entity_ids=[])
    assert await list_readable(node, ann.client_token) == []


async def test_group_membership_is_inherited_across_several_namespaces(node):
    ann = await log_in(node)
    staff = await write_group(node, "", "staff", member_entity_ids=[ann.entity_id])
    team = await write_group(node, "a/", "team", member_group_ids=[staff])
    await write_group(node, "a/c/", "readers", READ_KV, member_group_ids=[team])
    assert await list_readable(node, ann.client_token) == ["a/c/"]
    assert (await node.request("read", "sys/internal/ui/namespaces", ann.client_token)).data["keys"] == ["a/c/"]
    await node.request("delete", "identity/group/name/staff")
    assert await list_readable(node, ann.client_token) == []


async def test_a_merged_entity_keeps_its_memberships(node):
    ann, other = await log_in(node), (await node.request("update", "identity/entity", name="other")).data["id"]
    await write_group(node, "b/", "readers", READ_KV, member_entity_ids=[ann.entity_id])
    await node.request("update", "identity/entity/merge", from_entity_ids=[ann.entity_id], to_entity_id=other)
    assert await list_readable(node, ann.client_token) == ["b/"]


@pytest.mark.parametrize(("denying", "path"), [("", "a/c/kv/*"), ("a/c/", "*")])
async def test_deny_in_any_namespace_overrides_grants(node, denying, path):
    ann = await log_in(node)
    await write_group(node, "a/", "readers", READ_KV, member_entity_ids=[ann.entity_id])
    rules = f'path "{path}" {{ capabilities = ["deny"] }}'
    await write_group(node, denying, "denied", rules, member_entity_ids=[ann.entity_id])
    assert await list_readable(node, ann.client_token) == ["a/"]
    listed = await node.request("update", "sys/capabilities-self", ann.client_token, paths=["a/kv/x", "a/c/kv/x"])
    assert listed.data == {"a/kv/x": ["read"], "a/c/kv/x": ["deny"]}


async def test_templates_use_the_entity_from_the_token_namespace(node):
    ann = await log_in(node)
    await node.request("update", f"identity/entity/id/{ann.entity_id}", name="x")
    rules = 'path "kv/{{identity.entity.name}}" { capabilities = ["read"] }'
    await write_group(node, "b/", "own", rules, member_entity_ids=[ann.entity_id])
    assert await list_readable(node, ann.client_token) == ["b/"]


async def test_members_and_aliases_cannot_come_from_a_descendant_or_sibling(node):
    entity_id = (await log_in(node, "a/c/")).entity_id
    assert (await node.request("read", f"a/c/identity/entity/id/{entity_id}")).data["namespace_id"] == node.ids["a/c"]
    group_id = await write_group(node, "a/c/", "team")
    accessor = (await node.request("read", "a/c/sys/auth/approle")).data["accessor"]
    for prefix in ("", "a/", "b/"):
        for path, data in (
            ("group", {"member_entity_ids": [entity_id]}),
            ("group", {"member_group_ids": [group_id]}),
            ("entity-alias", {"name": "ann", "mount_accessor": accessor}),
        ):
            assert isinstance(await node.expect_error("update", f"{prefix}identity/{path}", **data), BadRequest)


async def test_group_of_a_tenant_gives_a_member_from_root_no_root_namespace_privileges(node):
    ann = await log_in(node)
    await write_group(node, "a/", "admins", EVERYTHING, member_entity_ids=[ann.entity_id])
    created = (await node.request("update", "a/auth/token/create", ann.client_token)).auth
    assert (created.entity_id, created.policies) == ("", ["default"])
    await node.request("update", "sys/namespaces/api-lock/lock/a")
    assert isinstance(
        await node.expect_error("update", "a/sys/namespaces/api-lock/unlock", ann.client_token), BadRequest
    )
    operator = await create_token(node, "")
    await node.request("update", "a/sys/namespaces/api-lock/unlock", operator)


async def test_api_lock_set_with_a_token_from_an_ancestor_is_attributed_to_the_namespace_whose_policy_allows_it(node):
    ann, admin = await log_in(node), await create_token(node, "a/")
    await write_group(node, "a/", "admins", EVERYTHING, member_entity_ids=[ann.entity_id])
    await node.request("update", "a/sys/namespaces/api-lock/lock/c", ann.client_token)
    await node.request("update", "a/sys/namespaces/api-lock/unlock/c", admin)
    await node.request("update", "sys/namespaces/api-lock/lock/a/c")
    assert "has locked it" in str(await node.expect_error("delete", "a/sys/namespaces/c", ann.client_token))


async def test_sudo_counts_only_in_a_namespace_whose_policies_also_allow_the_request(node):
    ann, path = await log_in(node), "sys/auth/userpass"
    member = {"member_entity_ids": [ann.entity_id]}
    await write_group(node, "", "sudo", f'path "a/{path}" {{ capabilities = ["sudo"] }}', **member)
    await write_group(node, "a/", "update", f'path "{path}" {{ capabilities = ["update"] }}', **member)
    error = await node.expect_error("update", f"a/{path}", ann.client_token, type="userpass")
    assert isinstance(error, PermissionDenied)


async def test_groups_of_descendants_apply_to_a_token_from_an_ancestor_whose_policies_are_slow_to_compile(node):
    ann = await log_in(node)
    member = {"member_entity_ids": [ann.entity_id]}
    padding = "".join(f'path "other/{number}" {{ capabilities = ["read"] }}' for number in range(600))
    await write_group(node, "", "readers", padding + 'path "a/*" { capabilities = ["read"] }', **member)
    await write_group(node, "a/", "denied", 'path "c/*" { capabilities = ["deny"] }', **member)
    assert isinstance(await node.expect_error("read", "a/c/kv/x", ann.client_token), PermissionDenied)
    assert await list_readable(node, ann.client_token) == ["a/"]


async def test_deny_in_a_group_policy_hides_a_secret_from_search_despite_a_grant_in_the_token_namespace(node):
    ann = await log_in(node)
    member = {"member_entity_ids": [ann.entity_id]}
    await node.request("update", "a/kv/hidden", owner="a/")
    await write_group(node, "", "all", EVERYTHING + 'path "a/kv/hidden" { capabilities = ["read"] }', **member)
    await write_group(node, "a/", "denied", 'path "kv/hidden" { capabilities = ["deny"] }', **member)
    resultant = (await node.request("read", "a/sys/internal/ui/resultant-acl", ann.client_token)).data
    assert resultant["exact_paths"]["a/kv/hidden"]["capabilities"] == ["deny"]
    for root_rules in (EVERYTHING + 'path "a/kv/hidden" { capabilities = ["read"] }', EVERYTHING):
        await node.policy("all", root_rules)
        results = (await node.request("update", "a/sys/search", ann.client_token)).data["results"]
        assert [result["path"] for result in results] == ["kv/x"]


@pytest.mark.parametrize("denial", ["", 'path "a/sys/*" { capabilities = ["deny"] }'], ids=["no rule", "denied"])
async def test_capabilities_self_in_a_descendant_needs_a_grant_in_the_token_namespace_and_no_deny(node, denial):
    await node.policy("guest", READ_KV + denial)
    created = await node.request("update", "auth/token/create", policies=["guest"], no_default_policy=not denial)
    error = await node.expect_error("update", "a/sys/capabilities-self", created.auth.client_token, paths=["kv/x"])
    assert isinstance(error, PermissionDenied)


async def test_engine_sees_the_entities_of_its_namespace_and_its_ancestors_but_not_of_a_sibling(node):
    entity_ids = {prefix: (await log_in(node, prefix)).entity_id for prefix in ("", "a/", "a/c/", "b/")}
    with node.core.namespaces.keep_open(node.ids["a/c"]) as runtime:
        system = runtime.components.router.find("kv/").engine.system
        assert [prefix for prefix, each in entity_ids.items() if system.entity_info(each)] == ["", "a/", "a/c/"]
