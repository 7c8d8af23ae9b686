"""A route that Vault lacks cannot bypass the rules that were written for the objects that it reaches.

`test_added_interfaces.py` checks that each such route has a declaration, and `test_equivalent_restrictions.py` tries
all declarations.
"""

from contextlib import nullcontext

import pytest
from support.harness.namespaces import EVERYTHING, create_namespaces, create_token
from support.harness.node import running_node
from support.samples.rules import CONTROL_GROUP, allow, deny

from strongroom_node.sdk.errors import BadRequest, PolicyDenied
from strongroom_storage.entry import KEY_BYTES_MAX

SSH = 'path "ssh/*" { capabilities = ["create", "read", "update", "delete", "list"] }\n'


@pytest.fixture(params=[("", ""), ("team/", "team/"), ("", "team/")], ids=["root", "namespace", "guest"])
async def ssh(node, request):
    """Return a function that creates a token from rules for `ssh/`, and the prefix of the mount's namespace."""
    home, prefix = request.param
    await create_namespaces(node, "team")
    await node.request("update", f"{prefix}sys/mounts/ssh", type="ssh")
    await node.request("update", f"{prefix}ssh/config/ca", key_type="ed25519")

    async def create(rules):
        rules += '\npath "sys/capabilities-self" { capabilities = ["update"] }'
        return await create_token(node, home, rules.replace('path "', f'path "{prefix.removeprefix(home)}'))

    return create, prefix


@pytest.mark.parametrize(
    ("rules", "reason"),
    [
        (SSH + deny("ssh/config/*"), "explicit_deny"),
        (SSH + 'path "ssh/config/*" { capabilities = ["read"] }', "missing_capability"),
        (SSH + 'path "ssh/config/ca" { capabilities = ["update"]\n denied_parameters = { "*" = [] } }', "constraint"),
        ('path "ssh/issuers/*" { capabilities = ["update"] }' + deny("ssh/config/*"), "explicit_deny"),
    ],
)
async def test_restriction_on_the_ssh_ca_also_applies_to_importing_an_issuer(node, ssh, rules, reason):
    create, prefix = ssh
    token, before = await create(rules), await node.request("read", f"{prefix}ssh/config/ca")
    body = {"set_default": True, "key_type": "ed25519"}
    for path in ("ssh/issuers/import", "ssh/issuers/import/mine"):
        assert isinstance(await node.expect_error("update", prefix + path, token, body), PolicyDenied)
    assert (await node.request("read", f"{prefix}ssh/config/ca")).data == before.data
    query = {"path": "ssh/issuers/import", "operation": "write", "parameters": body}
    explanation = (await node.request("update", f"{prefix}sys/explain", token, query)).data
    assert (explanation["allowed"], explanation["reason"]) == (False, reason)
    assert explanation["summary"].endswith('That decision is for "update" on ssh/config/ca, which has the same effect.')
    if reason != "constraint":
        response = await node.request("update", f"{prefix}sys/capabilities-self", token, path="ssh/issuers/import")
        assert "update" not in response.data["capabilities"]


@pytest.mark.parametrize(
    "rules",
    [
        SSH,
        SSH + deny("ssh/config/zeroaddress"),
        'path "ssh/issuers/*" { capabilities = ["update"] }',
        'path "ssh/issuers/*" { capabilities = ["update"] }\npath "ssh/config/*" { capabilities = ["read"] }',
    ],
)
async def test_route_needs_no_grant_on_its_equivalent(node, ssh, rules):
    create, prefix = ssh
    response = await node.request("update", f"{prefix}ssh/issuers/import", await create(rules), key_type="ed25519")
    assert response.data["public_key"]


async def test_control_group_on_the_ssh_ca_also_defers_importing_an_issuer(node, ssh):
    create, prefix = ssh
    token = await create(SSH + f'path "ssh/config/ca" {{ capabilities = ["update"]\n {CONTROL_GROUP} }}')
    response = await node.request("update", f"{prefix}ssh/issuers/import", token, key_type="ed25519")
    assert response.wrap_info is not None
    assert len((await node.request("list", f"{prefix}ssh/issuers")).data["keys"]) == 1
    query = {"path": "ssh/issuers/import", "operation": "write"}
    explanation = (await node.request("update", f"{prefix}sys/explain", token, query)).data
    assert explanation["reason"] == "needs_approval"
    assert [rule["path"].removeprefix(prefix) for rule in explanation["condition_rules"]] == ["ssh/config/ca"]


async def test_sys_who_applies_the_rules_of_an_equivalent_request(node):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.policy("admin", SSH)
    await node.policy("team", SSH + deny("ssh/config/*"))
    await node.policy("controlled", SSH + f'path "ssh/config/ca" {{ capabilities = ["update"]\n {CONTROL_GROUP} }}')
    policies = (await node.request("update", "sys/who", path="ssh/issuers/import", operation="write")).data["policies"]
    assert {policy["name"]: policy["access"] for policy in policies} == {
        "admin": "allowed",
        "controlled": "needs_approval",
    }


async def test_equivalent_applies_to_the_key_that_a_request_field_names(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    token = await create_token(node, "", EVERYTHING + deny("transit/+/7"))
    for name in ("7", 7):
        error = await node.expect_error("update", "transit/derive-key/new", token, base_key_name=name)
        assert isinstance(error, PolicyDenied)
    for body in ({"base_key_name": "8"}, {"base_key_name": ["7"]}, {}):
        assert isinstance(await node.expect_error("update", "transit/derive-key/new", token, body), BadRequest)


async def test_wildcard_for_one_key_does_not_reach_another_key_as_the_base_of_a_derivation(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    token = await create_token(node, "", allow("transit/+/mine", "update") + allow("transit/keys/mine/*", "update"))
    body = {"base_key_name": "theirs"}
    assert isinstance(await node.expect_error("update", "transit/derive-key/mine", token, body), PolicyDenied)
    assert isinstance(
        await node.expect_error("update", "transit/derive-key/mine", token, base_key_name="mine"), BadRequest
    )
    query = {"path": "transit/derive-key/mine", "operation": "write", "parameters": body}
    summary = (await node.request("update", "sys/explain", token, query)).data["summary"]
    assert summary.endswith('That decision is for "update" on transit/keys/theirs, which has the same effect.')


@pytest.mark.parametrize(
    ("patterns", "is_allowed"),
    [(["keys/app/*"], False), (["keys/app/*", "keys/app"], True), (["keys/app/soft-delete"], True)],
)
async def test_wildcard_below_a_key_soft_deletes_it_only_with_a_grant_to_delete_the_key(node, patterns, is_allowed):
    await node.request("update", "sys/mounts/transit", type="transit")
    await node.request("update", "transit/keys/app")
    token = await create_token(node, "", "".join(allow(f"transit/{each}", "update", "delete") for each in patterns))
    with nullcontext() if is_allowed else pytest.raises(PolicyDenied):
        await node.request("delete", "transit/keys/app/soft-delete", token)
    assert (await node.request("read", "transit/keys/app")).data["soft_deleted"] is is_allowed


async def test_same_wildcard_in_an_ancestor_namespace_does_not_hide_an_exception(node):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/ssh", type="ssh")
    await node.request("update", "auth/token/roles/people", allowed_entity_aliases=["*"])
    await node.policy("auditor", allow("*", "read"))
    auth = (await node.request("update", "auth/token/create/people", entity_alias="a", policies=["auditor"])).auth
    await node.request("update", "team/sys/policies/acl/p", policy=allow("*", "update") + allow("ssh/config/*", "read"))
    await node.request("update", "team/identity/group/name/g", member_entity_ids=[auth.entity_id], policies=["p"])
    error = await node.expect_error("update", "team/ssh/issuers/import", auth.client_token, key_type="ed25519")
    assert isinstance(error, PolicyDenied)


async def test_field_that_is_too_long_to_name_an_object_is_not_matched_against_rules(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    token = await create_token(node, "", allow("transit/derive-key/*", "update") + deny("transit/keys/a*"))
    for length, error_type in ((KEY_BYTES_MAX, PolicyDenied), (KEY_BYTES_MAX + 1, BadRequest)):
        error = await node.expect_error("update", "transit/derive-key/new", token, base_key_name="a" * length)
        assert isinstance(error, error_type)


@pytest.mark.parametrize("pattern", ["sys/mounts/secret", "sys/mounts/secret/", "sys/mounts/secret/*"])
@pytest.mark.parametrize("operation", ["update", "delete"])
async def test_deny_on_any_spelling_of_a_mount_path_keeps_the_mount_in_the_trash(pattern, operation):
    async with running_node(undo_window=3600) as node:
        token = await create_token(node, "", EVERYTHING + deny(pattern))
        await node.request("delete", "sys/mounts/secret")
        assert isinstance(await node.expect_error("update", "sys/mounts/secret", token, type="kv"), PolicyDenied)
        assert "permission denied" in str(await node.expect_error(operation, "sys/trash/mounts/secret", token))
        assert len((await node.request("read", "sys/trash/mounts")).data["mounts"]) == 1


async def test_deny_on_another_spelling_hides_a_setting_and_rejects_an_import(node):
    await node.request("update", "sys/auth/approle", type="approle")
    for name in ("boss", "worker"):
        await node.request("update", f"auth/approle/role/{name}")
    rules = EVERYTHING + deny("auth/approle/role/Boss") + deny("identity/entity/name/Boss") + deny("sys/auth/new/")
    token = await create_token(node, "", rules)
    settings = (await node.request("read", "sys/settings", token)).data["settings"]
    assert [path for path in settings if path.startswith("auth/approle/role/")] == ["auth/approle/role/worker"]
    entity = "sys/import/entity/11111111-1111-4111-8111-111111111111"
    assert isinstance(await node.expect_error("update", entity, token, name="BOSS"), PolicyDenied)
    assert isinstance(await node.expect_error("update", "sys/import/auth/new", token, type="ldap"), PolicyDenied)
    assert isinstance(await node.expect_error("read", "sys/import/fields/auth/approle/role/BOSS", token), PolicyDenied)


async def test_deny_on_a_connection_hides_its_state(node):
    await node.request("update", "sys/mounts/db", type="database")
    for name in ("shop", "board"):
        config = {"plugin_name": "postgresql-database-plugin", "connection_url": "postgresql://127.0.0.1:1/x"}
        await node.request("update", f"db/config/{name}", verify_connection=False, **config)
    token = await create_token(node, "", EVERYTHING + deny("db/config/board"))
    connections = (await node.request("read", "sys/connections", token)).data["connections"]
    assert [connection["connection"] for connection in connections] == ["shop"]
