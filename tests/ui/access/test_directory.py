"""Adding a person survives a lost response, and groups and teams show all that they have."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule


def fill_person(tab, name, username):
    tab.go("identity/entity")
    tab.page.get_by_label("Logs in with").select_option("auth/userpass/")
    for label, text in {"Name": name, "Username": username, "Password": "first"}.items():
        tab.fill(label, text)


@pytest.mark.parametrize("lost", ["identity/entity", "identity/entity-alias", "auth/userpass/users/{name}"])
def test_retry_completes_a_person_after_a_lost_response(tab, api, lost):
    name, group = unique("person"), unique("staff")
    group_id = api.write("identity/group", name=group)["data"]["id"]
    fill_person(tab, name, name)
    tab.fill("Groups", group)
    tab.page.get_by_role("option", name=group).click()

    def lose_response(route):
        if route.request.method != "POST":
            return route.continue_()
        route.fetch()
        return route.abort()

    url = f"**/v1/{lost.format(name=name)}"
    tab.allow("ERR_FAILED")
    tab.page.route(url, lose_response)
    tab.click("Add person")
    tab.expect_text("may or may not have been applied")
    tab.page.unroute(url)
    assert not api.read(f"auth/userpass/users/{name}") or api.read(f"identity/entity/name/{name}")["group_ids"]
    tab.click("Add person")
    tab.expect_title(name)
    entity = api.write(f"auth/userpass/login/{name}", password="first")["auth"]["entity_id"]
    assert api.read(f"identity/group/id/{group_id}")["member_entity_ids"] == [entity]


def test_username_with_a_space_is_explained_in_both_forms(tab, api):
    name = unique("Ann Lee")
    fill_person(tab, name, "ann lee")
    tab.click("Add person")
    tab.expect_text("It has no spaces")
    assert api.read(f"identity/entity/name/{name.replace(' ', '%20')}") is None
    tab.allow("status of 404")
    tab.go("auth/userpass/users/{username}")
    tab.fill("Username", "ann lee")
    tab.fill("Password", "first")
    tab.click("Create")
    tab.expect_text("This name is not allowed here")


def test_disabled_member_is_marked_in_the_group_and_in_the_team(tab, api):
    team = api.create_namespace()
    ids = [
        team.write("identity/entity", name=name, disabled=name == "leaver")["data"]["id"] for name in ("ann", "leaver")
    ]
    group = team.write("identity/group", name="team.shop.dev.read", member_entity_ids=ids)["data"]["id"]
    for route in (f"identity/group/id/{group}?", "identity/group/id/?team=shop&"):
        tab.go(f"{route}namespace={team.namespace}")
        names = tab.page.get_by_role("table", name="Members").locator("tbody td:first-child")
        expect(names).to_have_text(["ann", "leaverDisabled"])


def test_team_with_only_applications_is_listed_but_an_unrelated_policy_name_is_not(tab, api):
    team = api.create_namespace()
    team.write("sys/policies/acl/app.batch.mailer.prod", policy=rule("secret/data/batch/prod/mailer/*", "read"))
    team.write("sys/policies/acl/app.example.com.admin", policy=rule("other", "read"))
    tab.go(f"identity/group/id/?namespace={team.namespace}")
    expect(tab.page.get_by_role("table", name="Teams").locator("tbody tr")).to_have_text(["batchprodTerraform"])
    tab.click("batch")
    tab.expect_text("mailer")
