"""Connecting an application grants nothing to others, and a new secret ID replaces only the credential."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule


def test_guide_stops_at_a_policy_name_that_others_hold_but_not_at_a_token_roles_pattern(tab, api):
    team = api.create_namespace()
    team.write("sys/mounts/secret", type="kv-v2")
    team.write("auth/token/roles/any", allowed_policies_glob="*")
    tab.go(f"sys/connect/application?namespace={team.namespace}")
    tab.fill("Name", "reports")
    tab.fill("Secret or folder in secret/", "reports/")
    team.write("identity/group", name="analysts", policies=["reports"])
    tab.click("Create role")
    tab.expect_text("would get its access: analysts (group).")
    assert team.read("sys/policies/acl/reports") is team.read("auth/approle/role/reports") is None
    tab.fill("Name", "reporter")
    tab.click("Create role")
    tab.expect_text("Address of this server")


def test_new_secret_id_offers_no_configuration_that_would_replace_the_hosts(tab, api):
    path = f"auth/approle/role/{unique('app')}"
    api.write(path, token_policies="default")
    tab.go(path)
    tab.click("New secret ID")
    downloads = tab.page.get_by_role("button", name="Download")
    expect(downloads.first).to_be_visible()
    assert [each.get_attribute("aria-label") for each in downloads.all()] == ["Download role-id", "Download secret-id"]
    tab.expect_text("Keep the host's agent.hcl as it is")


@pytest.mark.parametrize(
    ("guide", "fields", "policy", "path"),
    [
        ("application", {"Secret or folder in secret/": "reports/"}, "reports", "secret/data/reports/db"),
        ("ssh", {"Accounts on the servers": "ubuntu"}, "ssh-reports", "ssh/sign/reports"),
    ],
)
def test_guide_grants_nothing_to_holders_that_its_token_may_not_list(tab, api, guide, fields, policy, path):
    team = api.create_namespace()
    team.write("sys/mounts/secret", type="kv-v2")
    analyst = replace(team, token=team.write("auth/token/create", policies=[policy])["auth"]["client_token"])
    patterns = ("sys/policies/acl/*", "sys/auth/*", "sys/mounts/*", "auth/*", "ssh/*", "secret/*")
    admin = "".join(rule(pattern, "create", "read", "update", "delete", "list", "sudo") for pattern in patterns)
    team.write("sys/policies/acl/admin", policy=admin)
    tab.switch_token(team.write("auth/token/create", policies=["admin"])["auth"]["client_token"])
    tab.go(f"sys/connect/{guide}?namespace={team.namespace}")
    for label, text in {"Name": "reports", **fields}.items():
        tab.fill(label, text)
    for _ in range(2):
        tab.click("Create role")
        tab.click("Back")
    assert analyst.write("sys/capabilities-self", paths=[path])["data"][path] == ["deny"]
    [created] = [name for name in team.read("sys/policies/acl?list=true")["keys"] if name.startswith(policy)]
    holder = replace(team, token=team.write("auth/token/create", policies=[created])["auth"]["client_token"])
    assert holder.write("sys/capabilities-self", paths=[path])["data"][path] != ["deny"]
    if guide == "application":
        assert team.read("auth/approle/role/reports")["token_policies"] == [created]
