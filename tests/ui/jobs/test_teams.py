"""What the Terraform module for teams creates is shown as teams, with a warning wherever it can be changed."""

import shutil

import pytest
from playwright.sync_api import expect
from support.harness.manual import PROJECT
from support.servers.server import create_offline_environment
from support.servers.terraform import Terraform

GROUPS = "identity/group/id/"
TEAMS = """
environments: [dev, staging, prod]
teams:
  shop:
    groups:
      /shop-leads: {prod: write}
    users:
      ann: {dev: delete, staging: write, prod: read}
    apps:
      cart: {login: approle, environments: [dev, prod]}
      deploy: {login: github, repository: shop/cart, repository_id: 74, branches: {prod: main}}
  shop-eu:
    users:
      bob: {dev: read}
"""


def expect_warning(tab, text):
    scope = tab.page.locator("dialog, body:not(:has(dialog)) main")
    expect(scope.locator(".notice.warning", has_text="Managed by Terraform")).to_contain_text(text)


@pytest.fixture
def tenant(api, tmp_path):
    """A namespace to which the module has been applied."""
    tenant = api.create_namespace()
    tenant.write("sys/mounts/secret", type="kv-v2")
    for kind in ("userpass", "oidc"):
        tenant.write(f"sys/auth/{kind}", type=kind)
    tenant.write("sys/auth/github-actions", type="jwt")
    accessor = tenant.read("sys/auth")["userpass/"]["accessor"]
    for name in ("ann", "bob"):
        entity_id = tenant.write("identity/entity", name=name)["data"]["id"]
        tenant.write("identity/entity-alias", name=name, canonical_id=entity_id, mount_accessor=accessor)
    directory = shutil.copytree(PROJECT / "deploy/terraform", tmp_path / "module")
    (directory / "teams.yaml").write_text(TEAMS)
    # The provider's child token would inherit nothing from a token of the root namespace.
    token = tenant.create_token('path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }')
    settings = {"VAULT_ADDR": api.address, "VAULT_TOKEN": token, "VAULT_NAMESPACE": tenant.namespace}
    with create_offline_environment() as environment:
        Terraform.initialize(directory, {**environment, **settings}).apply()
    return tenant


@pytest.mark.timeout(600)
def test_team_shows_its_members_and_every_way_to_change_it_warns(open_tab, tenant):
    tenant.write("identity/group", name="security")
    tab = open_tab(bypass_csp=True)
    tab.log_in(tenant.token, f"{GROUPS}?namespace={tenant.namespace}")

    def expect_rows(table, texts):
        expect(tab.page.get_by_role("table", name=table, exact=True).locator("tbody tr")).to_have_text(texts)

    expect_rows("Teams", ["shopdev, staging, prodTerraform", "shop-eudevTerraform"])
    expect_rows("Groups", ["securityOperators0", "sso./shop-leads/shop-leads auth/oidc/0"])
    tab.check_accessibility()
    tab.click("shop")
    expect_warning(tab, "edit the teams file")
    expect_rows(
        "Members", ["annRead, write and deleteRead and writeRead", "sso./shop-leads groupNoneNoneRead and write"]
    )
    (hashed_policy,) = tenant.read("auth/github-actions/role/shop.deploy.prod")["token_policies"]
    expect_rows("Applications", ["cartapp.shop.cart.devapp.shop.cart.prod", f"deploy{hashed_policy}"])
    tab.check_accessibility()

    tab.click("team.shop.dev.delete")
    expect_warning(tab, "This group belongs to the team shop.")
    tab.check_accessibility()
    for action in ("Add members", "Remove ann", "Delete"):
        tab.click(action)
        expect(tab.page.get_by_role("dialog")).to_contain_text("edit the teams file")
        tab.click("Cancel")
    tab.click("Edit")
    tab.expect_title("Edit team.shop.dev.delete")
    expect_warning(tab, "This group belongs")

    for name in ("team.shop.prod.read", "app.shop.cart.prod", hashed_policy):
        tab.go(f"sys/policies/acl/{name}?namespace={tenant.namespace}")
        expect_warning(tab, "This policy belongs to the team shop.")
        tab.click("Delete")
        expect(tab.page.get_by_role("dialog")).to_contain_text("Managed by Terraform")
        tab.click("Cancel")
        tab.click("Edit")
        tab.expect_title(f"Edit {name}")
        expect_warning(tab, "This policy belongs")
    tab.check_accessibility()

    tab.go(f"{GROUPS}{tenant.read('identity/group/name/sso./shop-leads')['id']}?namespace={tenant.namespace}")
    expect_warning(tab, "Policies that you add here are kept")
    bob = f"identity/entity/id/{tenant.read('identity/entity/name/bob')['id']}"
    for route, opens_dialog in [(bob, True), ("identity/entity", False)]:
        tab.go(f"{route}?namespace={tenant.namespace}")
        if opens_dialog:
            tab.click("Edit")
        expect(tab.page.get_by_text("Managed by Terraform")).to_have_count(0)
        tab.page.get_by_role("combobox", name="Groups").fill("team.shop.prod.read")
        tab.page.get_by_role("option", name="team.shop.prod.read").click()
        expect_warning(tab, "sets the members of team.shop.prod.read.")
        if opens_dialog:
            tab.check_accessibility()
            tab.click("Cancel")


def test_similar_names_are_not_taken_for_a_team(open_tab, api):
    tenant = api.create_namespace()
    names = ["team.shop", "team.shop.dev.admin", "team.shop.dev.read.old", "sso.shop"]
    for name in names:
        tenant.write("identity/group", name=name)
    tenant.write("sys/policies/acl/app.web.prod.read", policy='path "secret/data/web" { capabilities = ["read"] }')
    tab = open_tab()
    tab.log_in(api.token, f"{GROUPS}?namespace={tenant.namespace}")
    expect(tab.page.get_by_role("cell", name="Operators")).to_have_count(len(names))
    tab.go(f"sys/policies/acl/app.web.prod.read?namespace={tenant.namespace}")
    tab.expect_text("secret/data/web")
    expect(tab.page.locator("main")).not_to_contain_text("Terraform")


def test_token_that_may_only_list_groups_sees_a_team_without_a_denied_request(open_tab, api):
    tenant = api.create_namespace()
    tenant.write("identity/group", name="team.shop.dev.read")
    tab = open_tab()
    tab.log_in(tenant.create_token(f'path "{GROUPS}" {{ capabilities = ["list"] }}'))
    tab.go(f"{GROUPS}?team=shop&namespace={tenant.namespace}")
    tab.expect_text("Your token may not read all of the groups")
    tab.expect_text("team.shop.dev.read")
