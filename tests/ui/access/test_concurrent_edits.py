"""A form writes only what its user changed onto the current record, and asks only if a colleague changed the same."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule

OVERWRITE = "Overwrite with my value"
ENFORCEMENTS = "identity/mfa/login-enforcement"


def pick(tab, label, name):
    tab.page.get_by_role("combobox", name=label, exact=True).fill(name)
    tab.page.keyboard.press("Enter")


def create_group(api):
    name = unique("group")
    return name, api.write("identity/group", name=name)["data"]["id"]


def test_generated_editor_keeps_other_changes_in_a_record_that_each_write_replaces(tab, api):
    path = f"{api.mount('pki')}/roles/web"
    api.write(path, allowed_domains="a.example,b.example", allow_subdomains=True, ttl="1h")
    tab.go(f"{path}?view=edit")
    tab.fill("Allowed domains", "a.example, b.example, mine.example")
    api.write(path, allowed_domains="a.example,theirs.example", allow_subdomains=False, ttl="2h")
    tab.click("Save")
    tab.expect_title("web")
    role = api.read(path)
    assert role["allowed_domains"] == ["a.example", "theirs.example", "mine.example"]
    assert (role["allow_subdomains"], role["ttl"]) == (False, 7200)


def test_generated_editor_does_not_recreate_a_deleted_record(tab, api):
    path = f"auth/approle/role/{unique('gone')}"
    api.write(path, token_policies="default")
    tab.go(f"{path}?view=edit")
    api.send("DELETE", path)
    tab.click("Save")
    tab.expect_text("was deleted in the meantime")
    assert api.read(path) is None


def test_conflict_is_overwritten_only_by_its_button_and_undo_restores_the_colleagues_value(tab, api):
    path = f"sys/mounts/{api.mount('kv')}/tune"
    tab.go(path)
    tab.fill("Description", "mine")
    api.write(path, description="theirs", max_lease_ttl="2h")
    for _ in range(2):
        tab.click("Save")
        tab.expect_text("“Description” is now “theirs”")
    api.write(path, description="their second")
    tab.click(OVERWRITE)
    tab.expect_text("“Description” is now “their second”")
    tab.click(OVERWRITE)
    tab.expect_status("Saved the settings")
    assert (api.read(path)["description"], api.read(path)["max_lease_ttl"]) == ("mine", 7200)
    tab.page.get_by_role("button", name="Undo").click()
    expect(tab.page.get_by_label("Description")).to_have_value("their second")


@pytest.mark.parametrize(("kind", "label"), [("group", "Policies"), ("entity", "Own policies")])
def test_group_or_person_keeps_a_colleagues_rename_and_removed_policy(tab, api, kind, label):
    name = unique(kind)
    path = f"identity/{kind}/id/" + api.write(f"identity/{kind}", name=name, policies=["kept", "revoked"])["data"]["id"]
    tab.go(path)
    tab.click("Edit")
    pick(tab, label, "mine")
    api.write(path, name=f"{name}-renamed", policies=["kept", "theirs"])
    tab.click("Save")
    tab.expect_title(f"{name}-renamed")
    assert sorted(api.read(path)["policies"]) == ["kept", "mine", "theirs"]


def test_enforcement_keeps_a_colleagues_group_and_can_be_saved_after_one_of_its_groups_is_deleted(tab, api):
    path = f"{ENFORCEMENTS}/{unique('staff')}"
    method = api.write("identity/mfa/method/totp", issuer=unique("issuer"))["data"]["method_id"]
    (_, deleted), (_, theirs), (name, mine) = (create_group(api) for _ in range(3))
    person = api.write("identity/entity", name=unique("late"))["data"]["id"]
    api.write(f"identity/group/id/{theirs}", member_entity_ids=[person])
    api.write(path, mfa_method_ids=[method], identity_group_ids=[deleted])
    tab.go(path)
    pick(tab, "Groups", name)
    tab.click("Check who is affected")
    tab.expect_text("Applies to 0 people")
    api.write(path, identity_group_ids=[deleted, theirs])
    api.send("DELETE", f"identity/group/id/{deleted}")
    tab.click("Save")
    expect(tab.page.get_by_role("dialog")).to_contain_text("Lock out 1 person?")
    tab.click("Require anyway")
    tab.expect_status("Saved")
    assert set(api.read(path)["identity_group_ids"]) == {deleted, theirs, mine}
    api.send("DELETE", path)
    api.send("DELETE", f"identity/mfa/method/totp/{method}")


def test_webhook_keeps_a_colleagues_filter_and_a_new_one_replaces_none(tab, api):
    name, other = unique("hook"), unique("hook")
    path, fields = f"sys/events/webhooks/{name}", {"url": f"{api.address}/hook", "event_types": "never/*"}
    api.write(path, **fields)
    tab.go("sys/events/webhooks/")
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Events").fill("never/*, mine/*")
    api.write(path, filter='event_type == "x"', event_types="never/*,theirs/*")
    tab.click("Save webhook")
    tab.expect_text("mine/*")
    assert api.read(path)["filter"] == 'event_type == "x"'
    assert set(api.read(path)["event_types"]) == {"never/*", "theirs/*", "mine/*"}

    tab.click("Add a webhook")
    for label, text in {"Name": other, "URL": fields["url"], "Events": "mine/*"}.items():
        tab.page.get_by_label(label, exact=True).fill(text)
    api.write(f"sys/events/webhooks/{other}", **fields)
    tab.click("Save webhook")
    expect(tab.page.get_by_role("dialog")).to_contain_text("already exists")
    for each in (name, other):
        api.send("DELETE", f"sys/events/webhooks/{each}")


def test_namespace_limit_that_both_changed_is_a_conflict(tab, api):
    name = api.create_namespace().namespace
    path = f"sys/quotas/namespace/{name}"
    tab.go(f"sys/namespaces/{name}")
    tab.click("Edit limits")
    tab.page.get_by_label("Leases and tokens").fill("500")
    api.write(path, max_leases=100, max_mounts=20)
    tab.click("Save")
    expect(tab.page.get_by_role("dialog")).to_contain_text("“Leases and tokens” is now “100”")
    tab.click(OVERWRITE)
    tab.expect_status("Saved the limits")
    assert (api.read(path)["max_leases"], api.read(path)["max_mounts"]) == (500, 20)


def test_external_key_configuration_keeps_a_colleagues_mount_path(tab, api):
    first, second = api.mount("transit"), api.mount("transit")
    team, path = api.create_namespace(), "sys/external-keys/configs/hsm"
    token = api.create_token(rule(f"{first}/*", "read", "update") + rule(f"{second}/*", "read", "update"))
    fields = {"plugin": "transit", "address": api.address, "token": token}
    team.write(path, **fields, mount_path=first)
    tab.go(f"{path}?namespace={team.namespace}")
    tab.click("Edit")
    tab.fill("Token", token)
    team.write(path, **fields, mount_path=second)
    tab.click("Test and save")
    tab.expect_status("Saved hsm")
    assert team.read(path)["mount_path"] == second


def test_guide_that_goes_back_keeps_a_colleagues_changes_to_its_role_and_policy(tab, api):
    team = api.create_namespace()
    team.write("sys/mounts/secret", type="kv-v2")
    tab.go(f"sys/connect/application?namespace={team.namespace}")
    tab.fill("Name", "shop")
    tab.fill("Secret or folder in secret/", "shop/")
    tab.click("Create role")
    tab.click("Back")
    narrowed = rule("secret/data/shop/db", "read")
    team.write("sys/policies/acl/shop", policy=narrowed)
    team.write("auth/approle/role/shop", token_ttl="5m", token_policies=["shop", "theirs"])
    pick(tab, "Existing policies", "mine")
    tab.click("Create role")
    tab.expect_text("Address of this server")
    role = team.read("auth/approle/role/shop")
    assert (role["token_ttl"], sorted(role["token_policies"])) == (300, ["mine", "shop", "theirs"])
    assert team.read("sys/policies/acl/shop")["policy"] == narrowed


def test_policy_editor_merges_by_rule_and_reviews_again_after_a_change_during_the_review(tab, api):
    name = unique("shared")
    path, dialog = f"sys/policies/acl/{name}", tab.page.get_by_role("dialog")
    api.write(path, policy=rule("a", "read") + rule("b", "read") + rule("revoked", "read"))
    tab.go(f"{path}?view=edit")
    tab.fill("Rules", rule("a", "read", "update") + rule("b", "read") + rule("revoked", "read") + rule("mine", "read"))
    api.write(path, policy=rule("a", "read") + rule("b", "deny") + rule("theirs", "read"))
    tab.click("Review changes")
    expect(dialog).to_contain_text("Both changes are kept")
    api.write(path, policy=rule("a", "list") + rule("b", "deny") + rule("theirs", "read"))
    tab.click("Save")
    expect(dialog).to_contain_text('Saving overwrites that change in path "a"')
    tab.click("Save")
    tab.expect_title(name)
    holder = replace(api, token=api.write("auth/token/create", policies=[name])["auth"]["client_token"])
    expected = {"a": ["read", "update"], "b": ["deny"], "revoked": ["deny"], "mine": ["read"], "theirs": ["read"]}
    granted = holder.write("sys/capabilities-self", paths=list(expected))["data"]
    assert {each: granted[each] for each in expected} == expected


def test_policy_keeps_a_deny_that_is_saved_at_the_same_moment(tab, api):
    path, dialog = f"sys/policies/acl/{unique('shared')}", tab.page.get_by_role("dialog")
    api.write(path, policy=rule("a", "read"))
    tab.go(f"{path}?view=edit")
    tab.fill("Rules", rule("a", "read") + rule("mine", "read"))
    tab.save_just_before(path, lambda: api.write(path, policy=rule("a", "read") + rule("theirs", "deny")))
    tab.click("Review changes")
    tab.click("Save")
    expect(dialog).to_contain_text("Both changes are kept")
    tab.click("Save")
    tab.expect_status("Saved policy")
    assert all(f'path "{name}"' in api.read(path)["policy"] for name in ("a", "mine", "theirs"))


@pytest.mark.parametrize(("kind", "label"), [("group", "Policies"), ("entity", "Own policies")])
def test_group_or_person_keeps_a_removal_that_is_saved_at_the_same_moment(tab, api, kind, label):
    name = unique(kind)
    path = f"identity/{kind}/id/" + api.write(f"identity/{kind}", name=name, policies=["kept", "revoked"])["data"]["id"]
    tab.go(path)
    tab.click("Edit")
    pick(tab, label, "mine")
    tab.save_just_before(path, lambda: api.write(path, policies=["kept"]))
    tab.click("Save")
    tab.expect_status("Saved")
    assert sorted(api.read(path)["policies"]) == ["kept", "mine"]


def test_member_that_is_removed_at_the_same_moment_does_not_return(tab, api):
    name, group_id = create_group(api)
    leaver, joiner = (api.write("identity/entity", name=unique("person"))["data"]["id"] for _ in range(2))
    path = f"identity/group/id/{group_id}"
    api.write(path, member_entity_ids=[leaver])
    tab.go(f"identity/entity/id/{joiner}")
    tab.click("Edit")
    tab.page.get_by_role("combobox", name="Groups", exact=True).fill(name)
    tab.page.get_by_role("option", name=name).click()  # a name becomes an ID only once the groups are loaded
    tab.save_just_before(path, lambda: api.write(path, member_entity_ids=[]))
    tab.click("Save")
    tab.expect_status("Saved")
    assert api.read(path)["member_entity_ids"] == [joiner]


def test_role_keeps_a_change_that_is_saved_at_the_same_moment(tab, api):
    path = f"{api.mount('pki')}/roles/web"
    api.write(path, allowed_domains="a.example", allow_subdomains=True)
    tab.go(f"{path}?view=edit")
    tab.fill("Allowed domains", "a.example, mine.example")
    tab.save_just_before(path, lambda: api.write(path, allowed_domains="a.example", allow_subdomains=False))
    tab.click("Save")
    tab.expect_title("web")
    role = api.read(path)
    assert (role["allowed_domains"], role["allow_subdomains"]) == (["a.example", "mine.example"], False)


def test_new_role_does_not_replace_one_that_is_created_at_the_same_moment(tab, api):
    path = f"auth/approle/role/{unique('web')}"
    tab.go(f"{path}?view=edit")
    tab.save_just_before(path, lambda: api.write(path, token_policies="theirs"))
    tab.click("Create")
    tab.expect_text("already exists")
    assert api.read(path)["token_policies"] == ["theirs"]


def test_transit_key_is_saved_through_its_config_path_onto_the_version_that_was_read(tab, api):
    path = f"{api.mount('transit')}/keys/orders"
    api.write(path)
    tab.go(f"{path}?view=edit")
    tab.fill("Auto rotate period", "48h")
    tab.save_just_before(f"{path}/config", lambda: api.write(f"{path}/config", auto_rotate_period="24h"))
    tab.click("Save")
    tab.click(OVERWRITE)
    tab.expect_status("Saved orders")
    assert api.read(path)["auto_rotate_period"] == 48 * 3600


@pytest.mark.parametrize(
    ("path", "field", "value"),
    [("sys/policies/acl/shop", "policy", rule("theirs", "deny")), ("auth/approle/role/shop", "token_ttl", 77)],
    ids=["policy", "role"],
)
def test_guide_does_not_replace_what_is_created_at_the_same_moment(tab, api, path, field, value):
    team = api.create_namespace()
    team.write("sys/mounts/secret", type="kv-v2")
    tab.go(f"sys/connect/application?namespace={team.namespace}")
    tab.fill("Name", "shop")
    tab.fill("Secret or folder in secret/", "shop/")
    tab.save_just_before(path, lambda: team.write(path, **{field: value}))
    tab.click("Create role")
    tab.expect_text("already exists")
    assert team.read(path)[field] == value
