"""The policy tools evaluate a login together with its entity, and each live token."""

import time

import pytest
from joserfc import jwt
from support.fakes.kubernetes import public_pem, signing_key
from support.harness.namespaces import create_namespaces
from support.harness.usage import FOLDER, create_person, fetch_review, log_in, rule, select_columns, send

SECRET = FOLDER + "db"
APPROVAL = 'control_group { factor "lead" { identity { group_names = ["leads"] \n approvals = 1 } } }'


@pytest.fixture(autouse=True)
async def _policies(node):
    await node.policy("pay", rule(FOLDER + "*", "read"))
    await node.policy("block", rule(FOLDER + "*", "deny"))
    await node.policy("mint", rule("auth/token/create*", "update"))


async def list_verdicts(node, name, folder=FOLDER, token="root"):
    """Return a person's verdicts and sources in the review, after checking that `sys/who` has the same."""
    rows = (await fetch_review(node, folder, token))["rows"]
    verdicts = [(row["access"], row["source"]) for row in rows if row["identity"] == name]
    holders = (await node.request("update", "sys/who", token, path=folder + "db")).data["holders"]
    holders = [holder for holder in holders if holder["name"] == name and holder["access"] != "overridden"]
    assert [(holder["access"], holder["source"]) for holder in holders] == verdicts
    return verdicts


async def add_alias(node, kind, name, *policies):
    accessor = node.core.components.mounts.get(f"auth/{kind}/").accessor
    entity = await node.request("update", "identity/entity", name="ann", policies=list(policies))
    await node.request(
        "update", "identity/entity-alias", name=name, mount_accessor=accessor, canonical_id=entity.data["id"]
    )
    return entity.data["id"]


async def log_in_user(node, *policies):
    if "auth/userpass/" not in node.core.components.mounts.all():
        await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="p", token_policies=list(policies))
    return (await node.request("update", "auth/userpass/login/ann", "", password="p")).auth


@pytest.mark.parametrize(
    ("kind", "config", "record", "field", "alias"),
    [
        ("userpass", None, "users/ann", "token_policies", "Ann"),
        ("approle", None, "role/ann", "token_policies", "role-id"),
        ("ldap", {"upndomain": "example.com"}, "users/ann", "policies", "ann@example.com"),
        ("okta", {"org_name": "example"}, "users/ann", "policies", "ann@example.com"),
        ("okta", {"org_name": "example"}, "users/ann@example.com", "policies", "ann@example.com"),
        ("github", {"organization": "example", "organization_id": 1}, "map/users/ann", "value", "Ann"),
        ("radius", {"host": "127.0.0.1", "secret": "s"}, "users/ann", "policies", "ann"),
    ],
)
async def test_login_and_entity_restrict_each_other(node, kind, config, record, field, alias):
    await node.request("update", f"sys/auth/{kind}", type=kind)
    if config:
        await node.request("update", f"auth/{kind}/config", "root", config)
    path = f"auth/{kind}/{record}"
    fields = {"userpass": {"password": "p"}, "approle": {"role_id": alias}}.get(kind, {})
    await node.request("update", path, "root", {field: "pay", **fields})
    name = path if kind == "approle" else record.rpartition("/")[2]
    assert [access for access, _ in await list_verdicts(node, name)] == ["allowed"]

    entity = f"identity/entity/id/{await add_alias(node, kind, alias)}"
    assert await list_verdicts(node, "ann") == [("allowed", path)]
    assert {row["identity"] for row in (await fetch_review(node))["rows"]} == {"ann", "token"}
    await node.request("update", entity, disabled=True)
    assert await list_verdicts(node, "ann") == [("disabled", path)]
    await node.request("update", entity, disabled=False, policies=["block"])
    assert await list_verdicts(node, "ann") == []


@pytest.mark.parametrize("kind", ["okta", "github", "radius", "userpass", "kubernetes"])
async def test_alias_is_no_login_without_a_configuration_user_or_role(node, kind):
    await node.request("update", f"sys/auth/{kind}", type=kind)
    await add_alias(node, kind, "ann/with a space", "pay")
    assert await list_verdicts(node, "ann") == [("no_login", "")]


async def test_login_with_an_unknown_role_is_possible(node):
    await node.request("update", "sys/auth/kubernetes", type="kubernetes")
    bindings = {"bound_service_account_names": "a", "bound_service_account_namespaces": "b"}
    await node.request("update", "auth/kubernetes/role/web", token_policies=["block"], **bindings)
    await add_alias(node, "kubernetes", "uid", "pay")
    assert await list_verdicts(node, "ann") == [("possible", "auth/kubernetes/")]


@pytest.mark.parametrize(("policy", "verdict"), [("pay", "allowed"), ("mint", "allowed"), ("block", "possible")])
async def test_login_is_only_possible_if_a_group_of_the_directory_would_restrict_it(node, policy, verdict):
    await create_person(node, "ann", "pay")
    await node.request("update", "auth/ldap/groups/contractors", policies=[policy])
    assert await list_verdicts(node, "ann") == [(verdict, "auth/ldap/")]
    await node.request("update", "auth/ldap/users/ann", groups=["contractors"])
    assert (await list_verdicts(node, "ann") == []) == (policy == "block")


async def test_login_that_scim_does_not_admit_is_no_login(node, monkeypatch):
    await create_person(node, "ann", "pay")
    await node.request("update", "auth/ldap/users/bob", policies=["pay"])
    monkeypatch.setattr("strongroom_node.identity.scim.is_provisioning_required", lambda *_: True)
    assert (await list_verdicts(node, "ann"), await list_verdicts(node, "bob")) == ([("no_login", "")], [])


async def test_login_that_would_get_the_root_policy_is_no_login(node):
    await create_person(node, "ann", "pay")
    await node.request("update", "auth/ldap/users/ann", policies=["root"])
    assert await list_verdicts(node, "ann") == [("no_login", "")]


async def test_child_token_without_the_deny_of_its_login_is_listed_until_it_is_revoked(node):
    login = await log_in_user(node, "pay", "block", "mint")
    assert await list_verdicts(node, "ann") == []
    child = (await node.request("update", "auth/token/create", login.client_token, policies=["pay"])).auth
    assert await send(node, "read", SECRET, child.client_token)
    assert await list_verdicts(node, "ann") == [("allowed", "token of auth/token/")]
    await node.request("delete", "auth/userpass/users/ann")
    assert await list_verdicts(node, "ann") == []


@pytest.mark.parametrize(
    ("extra", "capability", "verdicts"), [("", "deny", []), (APPROVAL, "read", ["needs_approval"])]
)
async def test_group_in_a_child_namespace_restricts_a_member_from_its_parent(node, extra, capability, verdicts):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await node.policy("tenants", rule(f"a/{FOLDER}*", "read"))
    login = await log_in_user(node, "tenants")
    assert [access for access, _ in await list_verdicts(node, "ann", f"a/{FOLDER}")] == ["allowed"]
    await node.request("update", "a/sys/policies/acl/limit", policy=rule(FOLDER + "*", capability, extra=extra))
    await node.request(
        "update", "a/identity/group", name="guests", policies=["limit"], member_entity_ids=[login.entity_id]
    )
    assert [access for access, _ in await list_verdicts(node, "ann", f"a/{FOLDER}")] == verdicts


async def test_orphan_names_its_creator_also_after_the_deletion(node):
    login = await log_in_user(node, "pay", "mint")
    orphan = (await node.request("update", "auth/token/create-orphan", login.client_token, display_name="job")).auth
    plan = (await node.request("read", f"sys/offboard/{login.entity_id}", report=False)).data
    assert [token["display_name"] for token in plan["surviving_tokens"]] == ["token-job"]
    await node.request("delete", "auth/userpass/users/ann")
    await node.request("delete", f"identity/entity/id/{login.entity_id}")
    await node.request("update", "auth/token/renew-self", orphan.client_token)
    child = (await node.request("update", "auth/token/create", orphan.client_token, display_name="step")).auth
    for auth in (orphan, child):
        lookup = await node.request("update", "auth/token/lookup-accessor", accessor=auth.accessor)
        assert lookup.data["created_by"] == ["ann (deleted)"]
    assert select_columns(await fetch_review(node), "identity", "created_by", kind="token") == [
        ("token", ""),
        ("token-job", "ann (deleted)"),
        ("token-step", "ann (deleted)"),
    ]


@pytest.mark.guarantee(label="G53")
async def test_creator_is_hidden_from_a_tenant_and_from_a_caller_that_may_not_list_entities(node):
    await create_namespaces(node, "a")
    await node.policy("admin", rule("a/auth/token/create", "update", "sudo"))
    login = await log_in_user(node, "pay", "mint", "admin")
    tenant = (await node.request("update", "a/auth/token/create", login.client_token, policies=["default"])).auth
    lookup = await node.request("update", "a/auth/token/lookup-accessor", accessor=tenant.accessor)
    assert "created_by" not in lookup.data

    orphan = (await node.request("update", "auth/token/create-orphan", login.client_token, display_name="job")).auth
    assert "created_by" not in (await node.request("read", "auth/token/lookup-self", orphan.client_token)).data
    rules = rule("sys/policies/*", "read", "update", "list", "sudo") + rule("auth/token/accessors/", "list", "sudo")
    await node.policy("auditor", rules)
    report = await fetch_review(node, token=await node.token("auditor"))
    assert select_columns(report, "identity", "created_by", kind="token") == [("token", ""), ("token-job", "hidden")]
    assert "ann" not in repr(report["rows"])


async def try_removal(node):
    data = (await node.request("update", "sys/policies/try", proposed_policies={"pay": ""})).data
    return [change["effect"] for change in data["changes"]]


async def test_policy_preview_omits_a_deleted_user(node):
    await send(node, "read", SECRET, (await log_in_user(node, "pay")).client_token)
    assert await try_removal(node) == ["denied"]
    await node.request("delete", "auth/userpass/users/ann")
    assert await try_removal(node) == []


async def test_policy_preview_evaluates_both_the_live_token_and_the_next_login(node):
    await node.policy("spare", rule(FOLDER + "*", "read"))
    token = await log_in(node, "web", "pay", "spare")
    await send(node, "read", SECRET, token)
    assert await try_removal(node) == []
    await node.request("update", "auth/approle/role/web", token_policies=["pay"])
    assert await try_removal(node) == ["denied"]

    await node.request("delete", "sys/usage/counters")
    token = await log_in(node, "web", "pay")
    await send(node, "read", SECRET, token)
    await node.request("update", "auth/approle/role/web", token_policies=["spare"])
    assert await try_removal(node) == ["denied"]
    await node.request("update", "auth/token/revoke", "root", {"token": token})
    assert await try_removal(node) == []


@pytest.mark.parametrize("change", ["move", "role ID"])
async def test_policy_preview_keeps_a_caller_whose_mount_or_role_id_has_changed(node, change):
    token = await log_in(node, "web", "pay")
    await send(node, "read", SECRET, token)
    await node.request("update", "auth/token/revoke", "root", {"token": token})
    if change == "move":
        await node.request("update", "sys/remount", "root", {"from": "auth/approle", "to": "auth/apps"})
    else:
        await node.request("update", "auth/approle/role/web/role-id", role_id="another")
    assert await try_removal(node) == ["denied"]


async def write_jwt_role(node, name, *policies, **fields):
    if "auth/jwt/" not in node.core.components.mounts.all():
        await node.request("update", "sys/auth/jwt", type="jwt")
        await node.request("update", "auth/jwt/config", jwt_validation_pubkeys=[public_pem("issuer")])
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["test"], "token_policies": list(policies)}
    await node.request("update", f"auth/jwt/role/{name}", **role, **fields)


async def log_in_and_out(node, role):
    claims = {"sub": "ann", "aud": "test", "iat": int(node.time), "exp": int(time.time()) + 600}
    signed = jwt.encode({"alg": "RS256"}, claims, signing_key("issuer"))
    auth = (await node.request("update", "auth/jwt/login", "", role=role, jwt=signed)).auth
    await node.request("update", "auth/token/revoke-self", auth.client_token)
    return auth.entity_id


@pytest.mark.parametrize("binding", [{"bound_claims": {"sub": "bob"}}, {"bound_subject": "bob"}])
async def test_last_role_is_only_possible_if_it_may_no_longer_accept_the_person(node, binding):
    await write_jwt_role(node, "prod", "pay")
    await log_in_and_out(node, "prod")
    assert await list_verdicts(node, "ann") == [("allowed", "auth/jwt/role/prod")]
    await write_jwt_role(node, "prod", "pay", **binding)
    assert await list_verdicts(node, "ann") == [("possible", "auth/jwt/role/prod")]


async def test_deny_of_the_last_role_hides_a_person_only_if_there_is_no_other_role(node):
    await write_jwt_role(node, "safe", "block")
    await node.request("update", f"identity/entity/id/{await log_in_and_out(node, 'safe')}", policies=["pay"])
    assert await list_verdicts(node, "ann") == []
    await write_jwt_role(node, "plain")
    assert await list_verdicts(node, "ann") == [("possible", "auth/jwt/")]


async def test_external_group_is_listed_before_a_member_logs_in(node):
    await write_jwt_role(node, "sso")
    group_id = (await node.request("update", "identity/group", name="ops", type="external")).data["id"]
    await node.request("update", "identity/group", name="payers", policies=["pay"], member_group_ids=[group_id])
    assert await list_verdicts(node, "identity/group/name/ops") == []
    accessor = node.core.components.mounts.get("auth/jwt/").accessor
    await node.request("update", "identity/group-alias", name="ops", mount_accessor=accessor, canonical_id=group_id)
    assert await list_verdicts(node, "identity/group/name/ops") == [("allowed", "")]


async def test_group_mapping_is_restricted_by_the_policies_of_its_mount(node):
    await create_person(node, "ann")
    await node.request("update", "auth/ldap/groups/ops", policies=["pay"])
    assert await list_verdicts(node, "auth/ldap/groups/ops") == [("allowed", "")]
    await node.request("update", "auth/ldap/config", url="ldap://127.0.0.1:1", token_policies=["block"])
    assert await list_verdicts(node, "auth/ldap/groups/ops") == []


@pytest.mark.parametrize("fields", [{"token_type": "batch"}, {"token_num_uses": 5}])
async def test_login_that_cannot_create_tokens_gets_no_rows_of_a_token_role(node, fields):
    await node.request("update", "auth/token/roles/web", allowed_policies=["pay"])
    await node.request("update", "sys/auth/userpass", type="userpass")
    for extra, count in (({}, 1), (fields, 0)):
        await node.request("update", "auth/userpass/users/ann", password="p", token_policies=["mint"], **extra)
        assert len(select_columns(await fetch_review(node), "via", kind="user")) == count


async def test_templated_deny_may_apply_to_a_user_without_an_entity(node):
    await node.policy("not-own", rule(FOLDER + "{{identity.entity.name}}", "deny"))
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="p", token_policies=["pay", "not-own"])
    (holder,) = (await node.request("update", "sys/who", path=SECRET)).data["holders"]
    assert holder["access"] == "templated"


async def test_user_whose_disabled_entity_has_lost_its_alias_is_disabled(node):
    entity = f"identity/entity/id/{(await log_in_user(node, 'pay')).entity_id}"
    await node.request("update", entity, disabled=True)
    (alias,) = (await node.request("read", entity)).data["aliases"]
    await node.request("delete", f"identity/entity-alias/id/{alias['id']}")
    assert await list_verdicts(node, "ann") == [("disabled", "auth/userpass/users/ann")]


async def test_template_gives_no_row_to_an_entity_that_it_does_not_match_or_to_a_token_without_one(node):
    await node.policy("own", rule("secret/data/{{identity.entity.name}}/*", "read"))
    await create_person(node, "ann", "own")
    await node.token("own", display_name="job")
    assert await list_verdicts(node, "ann") == await list_verdicts(node, "token-job") == []


async def test_wrapping_token_has_no_row(node):
    await node.request("update", "sys/wrapping/wrap", "root", {"value": "x"}, wrap=60)
    assert select_columns(await fetch_review(node, "cubbyhole/"), "policy", kind="token") == [("root",)]


async def test_record_of_an_ancestors_token_has_no_row(node):
    await create_namespaces(node, "a")
    await node.policy("guest", rule("a/auth/token/create", "update", "sudo"))
    await node.request(
        "update", "a/auth/token/create", await node.token("guest"), policies=["default"], display_name="child"
    )
    assert set(select_columns(await fetch_review(node, "cubbyhole/", prefix="a/"), "identity", kind="token")) == {
        ("token-child",)
    }
