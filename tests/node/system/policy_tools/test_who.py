"""`sys/who` lists the policies that allow a request, their holders, and the callers that sent it."""

import pytest
from support.harness.node import running_node
from support.harness.usage import create_operator, create_person, log_in, rule, send

from strongroom_node.sdk.errors import PermissionDenied

PATH = "secret/data/team/db"


async def find_who(node, token="root", path=PATH, **fields):
    return (await node.request("update", "sys/who", token, path=path, **fields)).data


def index_holders(data):
    return {holder["name"]: (holder["access"], holder["requests"]) for holder in data["holders"]}


async def test_policies_that_grant_access_are_listed_with_the_line_number_and_kind_of_access(node):
    await node.policy("plain", rule("sys/x", "read") + rule("secret/data/team/*", "read"))
    await node.policy("narrowed", rule("secret/*", "read") + rule(PATH, "list"))
    await node.policy("wrapped", rule(PATH, "read", extra='min_wrapping_ttl = "1s"'))
    await node.policy("own", rule("secret/data/{{identity.entity.name}}/*", "read"))
    await node.policy("elsewhere", rule("secret/data/{{identity.entity.name}}/api", "read"))
    await node.policy("writer", rule(PATH, "create"))
    policies = {one["name"]: (one["access"], one["line"]) for one in (await find_who(node))["policies"]}
    assert policies == {"plain": ("allowed", 2), "wrapped": ("constrained", 1), "own": ("templated", 1)}
    assert [one["name"] for one in (await find_who(node, operation="write"))["policies"]] == ["writer"]


async def test_roles_members_and_entities_are_listed_with_their_request_counts(node):
    await node.policy("app", rule("secret/data/team/*", "read"))
    await node.policy("block", rule(PATH, "deny"))
    await node.policy("own", rule("secret/data/{{identity.entity.name}}/*", "read"))
    web, member = await log_in(node, "web", "app"), await log_in(node, "plain")
    await log_in(node, "backup", "app")
    await send(node, "read", PATH, await log_in(node, "blocked", "app", "block"))
    await node.request("update", "auth/token/roles/ci", allowed_policies=["block"], allowed_policies_glob=["ap*"])
    entity_id = node.core.components.tokens.lookup(member).entity_id
    inner = (await node.request("update", "identity/group", name="inner", member_entity_ids=[entity_id])).data["id"]
    await node.request("update", "identity/group", name="platform", policies=["app"], member_group_ids=[inner])
    for name in ("team", "hr"):
        await create_person(node, name, "own")
    for token in (web, web, member, "root"):
        await send(node, "read", PATH, token)
    data = await find_who(node)
    assert index_holders(data) == {
        "auth/approle/role/web": ("allowed", 2),
        "auth/approle/role/backup": ("allowed", 0),
        "auth/approle/role/blocked": ("overridden", 0),
        "auth/token/roles/ci": ("allowed", 0),
        "auth/approle/role/plain": ("allowed", 1),
        "team": ("allowed", 0),
        "hr": ("overridden", 0),
    }
    assert {holder["name"]: holder["via"] for holder in data["holders"] if holder["via"]} == {
        "auth/approle/role/plain": ["platform"]
    }
    assert {caller["name"]: caller["requests"] for caller in data["callers"]} == {
        "auth/approle/ role web": 2,
        "auth/approle/ role plain": 1,
        "auth/token/ token [root]": 1,
    }


@pytest.mark.integration
async def test_users_and_group_mappings_of_auth_methods_are_listed(node):
    await node.policy("app", rule(PATH, "read"))
    for kind in ("userpass", "ldap", "github"):
        await node.request("update", f"sys/auth/{kind}", type=kind)
    await node.request("update", "auth/userpass/users/bob", password="p", token_policies=["app"])
    await node.request("update", "auth/ldap/groups/ops", policies=["app"])
    await node.request("update", "auth/github/map/teams/dev", value="x,app")
    login = await node.request("update", "auth/userpass/login/Bob", "", password="p")
    await send(node, "read", PATH, login.auth.client_token)
    assert index_holders(await find_who(node)) == {
        "bob": ("allowed", 1),
        "auth/ldap/groups/ops": ("allowed", None),
        "auth/github/map/teams/dev": ("allowed", None),
    }


async def test_sys_who_hides_the_requests_and_holder_names_that_the_caller_may_not_see(node):
    await node.policy("app", rule("secret/*", "read"))
    await send(node, "read", PATH, await log_in(node, "marked", "app"))
    await log_in(node, "open", "app")
    operator = await create_operator(node, rule("auth/approle/role/open", "read"))
    data = await find_who(node, operator)
    assert data == await find_who(node, operator, "secret/data/team/missing") | {"path": PATH}
    assert index_holders(data) == {"auth/approle/role/open": ("allowed", None)}
    assert data["totals"]["hidden_holders"] == 1
    assert "marked" not in repr(data)


async def test_sys_who_requires_sudo(node):
    await node.policy("operator", rule("sys/who", "update"))
    with pytest.raises(PermissionDenied):
        await find_who(node, await node.token("operator"))


async def test_policy_holders_are_listed_without_usage_tracking():
    async with running_node(tracks_usage=False) as node:
        await node.policy("app", rule(PATH, "read"))
        await log_in(node, "web", "app")
        assert index_holders(await find_who(node)) == {"auth/approle/role/web": ("allowed", None)}


async def test_holders_of_one_policy_are_listed_only_if_the_caller_may_see_them(node):
    await log_in(node, "web", "app")
    await log_in(node, "other", "app2")
    await node.request("update", "identity/group", name="platform", policies=["app"])
    data = (await node.request("read", "sys/policies/holders/App")).data
    assert [holder["path"] for holder in data["holders"]] == ["auth/approle/role/web", "identity/group/name/platform"]
    data = (await node.request("read", "sys/policies/holders/app", limit=1)).data
    assert (len(data["holders"]), data["totals"]["holders"]) == (1, 2)

    await node.policy("auditor", rule("sys/policies/holders/*", "read", "sudo") + rule("identity/group/*", "list"))
    auditor = await log_in(node, "auditor", "auditor")
    assert (await node.request("read", "sys/policies/holders/app", auditor)).data == {
        "holders": [{"kind": "group", "path": "identity/group/name/platform"}],
        "totals": {"holders": 1, "hidden_holders": 1},
    }


@pytest.mark.parametrize(
    ("operation", "path", "suggestion"),
    [
        ("read", "secret/team/db", PATH),
        ("list", "secret/team/", "secret/metadata/team/"),
        ("read", f"/v1/{PATH}", PATH),
        ("read", PATH, ""),
    ],
)
async def test_api_path_is_suggested_for_another_spelling(node, operation, path, suggestion):
    assert (await find_who(node, path=path, operation=operation))["suggested_path"] == suggestion
