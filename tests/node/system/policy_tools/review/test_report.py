"""`sys/policies/review` lists each identity with access below a folder, or says that it does not."""

import msgspec
import pytest
from support.harness.namespaces import create_namespaces, create_token
from support.harness.usage import (
    FOLDER,
    create_company,
    create_person,
    fetch_review,
    log_in,
    rule,
    select_columns,
    send,
)

from strongroom_node.cli.commands.policy_review import _list_auditor_rules
from strongroom_node.cli.output_policy import format_policy
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.system.policy_tools.review.rows import RowBuilder

REVIEW = "sys/policies/review"
ALL = FOLDER + "*"
READ = rule(ALL, "read")
APPROVAL = 'control_group { factor "lead" { identity { group_names = ["leads"] \n approvals = 1 } } }'


async def create_auditor(node, extra_rules="", folder=FOLDER):
    await node.policy("auditor", format_policy(_list_auditor_rules(folder)) + "\n" + extra_rules)
    return await node.token("auditor")


@pytest.fixture
async def company(node):
    """Give access to a member of a nested group, a disabled entity, a role and a loose token."""
    await node.policy("pay", READ)
    ann = await create_person(node, "ann")
    inner = (await node.request("update", "identity/group", name="inner", member_entity_ids=[ann])).data["id"]
    await node.request("update", "identity/group", name="payers", policies=["pay"], member_group_ids=[inner])
    await create_person(node, "left", "pay", disabled=True)
    await create_person(node, "outsider")
    await log_in(node, "web", "pay")
    node.loose_token = await node.token("pay", display_name="script")
    return node


async def test_entities_roles_loose_tokens_and_the_root_token_are_listed(company):
    report = await fetch_review(company, "secret/pay/*")
    columns = ("identity", "path", "capabilities", "access", "policy", "via")
    assert select_columns(report, *columns) == [
        ("ann", ALL, "read", "allowed", "pay", "payers"),
        ("left", ALL, "read", "disabled", "pay", ""),
    ]
    assert select_columns(report, *columns, kind="role") == [
        ("auth/approle/role/web", ALL, "read", "allowed", "pay", "")
    ]
    assert select_columns(report, *columns, kind="token") == [
        ("token", ALL, "root", "allowed", "root", ""),
        ("token-script", ALL, "read", "allowed", "pay", ""),
    ]
    assert (report["path"], report["complete"], report["gaps"]) == (FOLDER, True, [])
    entry = company.core.components.tokens.lookup(company.loose_token)
    assert not any(secret in repr(report) for secret in (company.loose_token, entry.accessor, entry.key))


async def test_temporary_access_is_listed_with_the_condition_of_its_token_role(node):
    await node.policy("production", rule(ALL, "read", "update"))
    await node.policy("block", rule(ALL, "deny"))
    await node.policy("oncall", rule("auth/token/create/production", "update", extra=APPROVAL))
    await node.policy("direct", rule("auth/token/create/*", "update"))
    await node.request("update", "auth/token/roles/production", allowed_policies=["production", "block"])
    await node.request("update", "auth/token/roles/orphan", allowed_policies_glob=["prod*"], orphan=True)
    await create_person(node, "bob", "oncall")
    await create_person(node, "blocked", "direct", "block")
    await create_person(node, "outsider")
    report = await fetch_review(node)
    assert select_columns(report, "identity", "capabilities", "access", "policy", "via", "last_used") == [
        ("blocked", "read update", "allowed", "production", "auth/token/create/orphan", "unknown"),
        ("bob", "read update", "needs_approval", "production", "auth/token/create/production", None),
    ]
    assert select_columns(report, "identity", kind="role") == [
        ("auth/token/roles/orphan",),
        ("auth/token/roles/production",),
    ]


async def test_token_role_with_only_disallowed_policies_is_listed_for_all_others(node):
    await node.policy("pay", READ)
    await node.policy("admin", READ)
    await node.request("update", "auth/token/roles/any", disallowed_policies=["admin"])
    creator = await create_token(node, "", rule("auth/token/create/any", "update"), "creator")
    child = await node.request("update", "auth/token/create/any", creator, policies=["pay"])
    assert await send(node, "read", FOLDER + "db", child.auth.client_token)
    assert select_columns(await fetch_review(node), "identity", "policy", kind="role") == [
        ("auth/token/roles/any", "pay")
    ]


async def test_each_kind_of_access_has_its_own_row_and_an_expired_rule_has_none(node):
    controlled = APPROVAL.replace("identity", 'controlled_capabilities = ["update"] \n identity')
    await node.policy("pay", rule(ALL, "read", "update", extra=controlled))
    await node.policy("own", rule("secret/data/{{identity.entity.name}}/own", "read"))
    await node.policy("block", rule(FOLDER + "{{identity.entity.name}}/x", "deny"))
    await node.policy(
        "old", rule(FOLDER + "{{identity.entity.id}}", "read", extra='expiration = "2023-11-15T00:00:00Z"')
    )
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request("update", "auth/approle/role/web", token_policies=["pay", "own", "block", "old"])
    node.time += 86_400
    assert select_columns(await fetch_review(node), "path", "capabilities", "access", kind="role") == [
        (ALL, "read", "allowed"),
        (ALL, "update", "needs_approval"),
        (FOLDER + "own", "read", "templated"),
    ]


async def test_token_is_listed_while_it_is_usable_and_has_a_policy_that_its_role_lacks(node):
    await node.policy("pay", READ)
    await node.policy("more", rule(FOLDER + "more", "read"))
    login = await log_in(node, "web", "pay", "more")
    await node.request("update", "auth/approle/role/web", token_policies=["more"])
    await node.token("pay", ttl="1s")
    node.time += 2
    entity = node.core.components.identity.get_entity(node.core.components.tokens.lookup(login).entity_id)
    report = await fetch_review(node)
    assert select_columns(report, "identity", "policy", "source", kind="role") == [
        ("auth/approle/role/web", "more", "auth/approle/role/web"),
        ("auth/approle/role/web", "pay", "token of auth/approle/"),
    ]
    assert select_columns(report, "identity", "policy", kind="token") == [("token", "root")]
    await node.request("update", f"identity/entity/id/{entity.id}", disabled=True)
    assert select_columns(await fetch_review(node), "policy", "access", kind="role") == [("more", "disabled")]


async def test_review_of_the_namespace_omits_only_the_default_policy(company):
    assert {row["policy"] for row in (await fetch_review(company, ""))["rows"]} == {"pay", "root"}
    assert ("ann", "default") in select_columns(await fetch_review(company, "cubbyhole/"), "identity", "policy")


@pytest.mark.parametrize(
    "path", ["secret/pay", "secret/pay*", "secret//", "secret/+/", "secret/*/", "a\n/", "v1/secret/"]
)
async def test_path_that_is_no_folder_is_rejected(node, path):
    assert isinstance(await node.expect_error("update", REVIEW, path=path), BadRequest)


async def test_folder_without_a_mount_gets_a_note(node):
    for path, has_note in (("absent/", True), ("secret/pay/", False), ("auth/", False)):
        assert any("No mount" in note for note in (await fetch_review(node, path))["notes"]) == has_note


async def test_review_requires_sudo(node):
    await node.policy("operator", rule(REVIEW, "update"))
    assert isinstance(await node.expect_error("update", REVIEW, await node.token("operator")), PermissionDenied)


@pytest.mark.parametrize("folder", [FOLDER, "secret/pay/", ""])
async def test_printed_auditor_policy_gives_the_complete_report_and_no_secret(company, folder):
    await send(company, "read", FOLDER + "db", company.loose_token)
    auditor = await create_auditor(company, folder=folder)
    report = await fetch_review(company, folder, auditor)
    assert report["complete"]
    assert ("token-script", "2023-11-14") in select_columns(report, "identity", "last_used", kind="token")
    assert len(report["rows"]) == len((await fetch_review(company, folder))["rows"])
    assert not await send(company, "read", FOLDER + "db", auditor)


@pytest.mark.guarantee(label="G53")
@pytest.mark.parametrize(
    ("denied_path", "hidden_names"),
    [
        ("identity/entity/name/*", ["ann", "left"]),
        ("identity/entity/name/ann", ["ann"]),
        ("identity/group/name/payers", ["ann"]),
        ("auth/approle/role/*", ["auth/approle/role/web"]),
        ("auth/ldap/*", ["ann", "left"]),
        ("auth/token/accessors/", ["token", "token", "token-script"]),
        ("sys/policies/acl/pay", ["ann", "left", "auth/approle/role/web", "token-script"]),
    ],
)
async def test_row_that_the_token_may_not_see_is_only_counted_up_to_the_last_page(company, denied_path, hidden_names):
    auditor = await create_auditor(company, rule(denied_path, "deny"))
    report = await fetch_review(company, token=auditor, limit=1)
    assert not any(f"'identity': '{name}'" in repr(report) for name in hidden_names)
    assert (report["complete"], len(report["gaps"])) == (False, 1)
    assert report["hidden"] == len((await fetch_review(company))["rows"]) - len(report["rows"]) == len(hidden_names)


async def test_external_auth_plugin_makes_the_report_incomplete(company, monkeypatch):
    mounts = company.core.components.mounts
    table = dict(mounts.all())
    table["auth/plugin/"] = msgspec.structs.replace(table["auth/approle/"], is_external=True, tainted=True)
    monkeypatch.setattr(type(mounts), "all", lambda _: table)
    report = await fetch_review(company)
    assert (report["complete"], "plugins" in report["gaps"][0]) == (False, True)


async def test_pages_repeat_and_skip_no_row_without_the_cached_index_or_after_their_deadline(company, monkeypatch):
    await log_in(company, "other", "pay")
    expected = (await fetch_review(company))["rows"]
    assert (await fetch_review(company, limit=1))["rows"] == expected
    assert len((await company.request("update", REVIEW, path=FOLDER, limit=1)).data["rows"]) == 1
    monkeypatch.setattr("strongroom_node.system.scans.CACHED_TABLE_ENTRIES_MAX", 0)
    monkeypatch.setattr("strongroom_node.system.policy_tools.review.report.SCAN_TIMEOUT_SECONDS", 0)
    assert (await company.request("update", REVIEW, path=FOLDER)).data["next"]
    assert (await fetch_review(company))["rows"] == expected


async def test_cursor_is_valid_only_for_its_folder_and_token(company):
    cursor = (await company.request("update", REVIEW, path=FOLDER, limit=1)).data["next"]
    for token, path in (("root", "secret/hr/"), (await create_auditor(company), FOLDER)):
        assert isinstance(await company.expect_error("update", REVIEW, token, path=path, after=cursor), BadRequest)


async def test_review_in_a_namespace_lists_only_its_own_identities(company):
    await create_namespaces(company, "a")
    await company.request("update", "a/sys/mounts/secret", type="kv-v2")
    own = await create_token(company, "a/", READ, "pay", display_name="own")
    guest = await create_token(company, "", rule("a/*", "read", "update"), "pay", display_name="guest")
    await send(company, "read", f"a/{FOLDER}db", guest)
    await company.request("update", "a/identity/entity", name="tenant", policies=["pay"])
    await send(company, "read", f"a/{FOLDER}db", own)
    auditor = await create_token(company, "a/", format_policy(_list_auditor_rules(FOLDER)), "auditor")
    for token in ("root", auditor):
        report = await fetch_review(company, "secret/pay/", token, "a/", limit=1)
        readers = {row["identity"]: row["last_used"] for row in report["rows"] if row["policy"] != "auditor"}
        assert (readers, report["complete"]) == ({"tenant": None, "token-own": "2023-11-14"}, True)


async def test_group_with_a_member_from_an_ancestor_namespace_is_listed_without_that_member(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await node.request("update", "a/sys/policies/acl/pay", policy=READ)
    guest = await log_in(node, "web")
    guest_id = node.core.components.tokens.lookup(guest).entity_id
    home_id = (await node.request("update", "identity/group", name="home")).data["id"]
    tenant_id = (await node.request("update", "a/identity/entity", name="tenant")).data["id"]
    members = {
        "guests": {"member_entity_ids": [guest_id]},
        "teams": {"member_group_ids": [home_id]},
        "tenants": {"member_entity_ids": [tenant_id]},
    }
    ids = [
        (await node.request("update", "a/identity/group", name=name, **members[name])).data["id"] for name in members
    ]
    await node.request("update", "a/identity/group", name="payers", policies=["pay"], member_group_ids=ids)
    assert await send(node, "read", f"a/{FOLDER}db", guest)
    report = await fetch_review(node, prefix="a/", limit=1)
    assert sorted((row["kind"], row["identity"], row["last_used"]) for row in report["rows"]) == [
        ("entity", "tenant", None),
        ("group", "identity/group/name/guests", "unknown"),
        ("group", "identity/group/name/teams", "unknown"),
    ]


async def test_kv_folder_of_a_child_namespace_means_its_data(node):
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/secret", type="kv-v2")
    await node.policy("pay", rule(f"a/{ALL}", "read"))
    await create_person(node, "ann", "pay")
    report = await fetch_review(node, "a/secret/pay/")
    assert select_columns(report, "identity", "path") == [("ann", f"a/{ALL}")]
    assert "in the namespace a/" in report["notes"][-1]


async def test_token_is_listed_if_it_lacks_a_policy_that_now_overrides_the_access_of_its_role(node):
    await node.policy("pay", READ)
    await node.policy("block", rule(ALL, "deny"))
    await node.policy("unrelated", rule("kv/*", "read"))
    token = await log_in(node, "web", "pay")
    for gained_policy, source in (("unrelated", "auth/approle/role/web"), ("block", "token of auth/approle/")):
        await node.request("update", "auth/approle/role/web", token_policies=["pay", gained_policy])
        assert await send(node, "read", FOLDER + "db", token)
        assert [row["source"] for row in (await fetch_review(node))["rows"] if row["policy"] == "pay"] == [source]


async def test_like_tokens_of_a_token_role_share_a_row_and_directly_created_ones_do_not(node):
    await node.policy("pay", READ)
    await node.request("update", "auth/token/roles/any", allowed_policies=["pay"])
    for path in ("create/any", "create/any", "create", "create"):
        await node.request("update", f"auth/token/{path}", policies=["pay"], display_name=path)
    await node.request("update", "auth/token/create/any", display_name="other")
    names = [name for (name,) in select_columns(await fetch_review(node), "identity", kind="token")]
    assert names == ["token", "token-create", "token-create", "token-create-any", "token-other"]


@pytest.mark.slow
async def test_none_of_1100_people_is_cut_off(node):
    await create_company(node, 1100)
    report = await fetch_review(node)
    assert select_columns(report, "identity") == sorted([(f"person{number}",) for number in range(1100)] * 3, key=repr)
    assert (report["complete"], set(select_columns(report, "last_used"))) == (True, {(None,)})


async def test_rule_is_allowed_if_only_some_of_its_paths_need_approval(node):
    await node.policy("pay", READ)
    await node.policy("controlled", rule("secret/+/pay/+", "read", extra=APPROVAL))
    await create_person(node, "ann", "pay", "controlled")
    assert select_columns(await fetch_review(node), "policy", "access") == [("pay", "allowed")]


async def test_temporary_access_of_a_role_is_listed_once_for_its_login_and_tokens(node):
    await node.policy("pay", READ)
    await node.policy("creator", rule("auth/token/create*", "update"))
    await node.request("update", "auth/token/roles/pay", allowed_policies=["pay"])
    await node.request("update", "auth/token/create", await log_in(node, "web", "creator"), display_name="child")
    rows = [row for row in (await fetch_review(node))["rows"] if row["via"] == "auth/token/create/pay"]
    assert [(row["identity"].partition(" ")[0], row["last_used"]) for row in rows] == [
        ("auth/approle/role/web", "unknown"),
    ]


async def test_entity_that_is_deleted_during_a_page_is_skipped(node, monkeypatch):
    await node.policy("pay", READ)
    paths = [f"identity/entity/id/{await create_person(node, name, 'pay')}" for name in ("ann", "bob", "eve")]
    add_rows = RowBuilder.add_rows

    async def add_rows_and_delete_all(builder, principal):
        await add_rows(builder, principal)
        while paths:
            await node.request("delete", paths.pop())

    monkeypatch.setattr(RowBuilder, "add_rows", add_rows_and_delete_all)
    assert select_columns(await fetch_review(node), "policy") == [("pay",)]
