"""Explain access keeps its caller, and by default grants a suggested rule to that caller alone."""

import re
from dataclasses import replace

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule
from support.samples.ui.people import create_person

PATH = "secret/data/team/db"


def log_in_application(api, *policies):
    """Create an AppRole, and return its name, its entity's ID and a client with its token."""
    name = unique("app")
    role = f"auth/approle/role/{name}"
    api.write(role, token_policies=list(policies))
    secret_id = api.write(f"{role}/secret-id")["data"]["secret_id"]
    auth = api.write("auth/approle/login", **api.read(f"{role}/role-id"), secret_id=secret_id)["auth"]
    return name, auth["entity_id"], replace(api, token=auth["client_token"])


def check_request(tab, entity):
    tab.go(f"identity/entity/id/{entity}")
    tab.click("Check a request")
    tab.fill("API path", PATH)
    tab.click("Explain")


def reopen(tab):
    """Open the current URL again, as a reload does after its login."""
    tab.go(tab.page.url.partition("#")[2])


def test_caller_is_the_same_after_a_reload_and_after_going_back(tab, api):
    name = unique("ann")
    entity, _ = create_person(api, name, rule("other", "read"))
    check_request(tab, entity)
    tab.expect_text("Denied")
    reopen(tab)
    expect(tab.page.get_by_label("Name", exact=True)).to_have_value(name)
    tab.expect_text("Denied")
    tab.go("sys/policies/acl/")
    tab.page.go_back()
    expect(tab.page.get_by_label("Name", exact=True)).to_have_value(name)
    tab.expect_text("Denied")


def test_reload_asks_for_another_token_again_instead_of_explaining_the_own_one(tab, api):
    tab.go(f"sys/explain?path={PATH}")
    tab.page.get_by_label("Caller").select_option("token")
    tab.fill("Token", api.create_token(rule("other", "read")))
    tab.click("Explain")
    tab.expect_text("Denied")
    reopen(tab)
    tab.expect_text("Why is a request denied?")
    expect(tab.page.get_by_label("Caller")).to_have_value("token")


def test_policies_of_an_applications_role_are_filled_in(tab, api):
    policy = unique("reader")
    api.write(f"sys/policies/acl/{policy}", policy=rule(PATH, "read"))
    name, entity, _ = log_in_application(api, policy)
    check_request(tab, entity)
    tab.expect_text(f'Allowed by policy "{policy}"')
    tab.expect_text(f"Filled in from auth/approle/role/{name}")


def test_policies_of_a_service_account_are_those_of_the_role_that_binds_it(tab, api):
    team = api.create_namespace()
    team.write("sys/auth/kubernetes", type="kubernetes")
    for role, namespace in {"a": "other", "b": "shop"}.items():
        bound = {"bound_service_account_names": "orders", "bound_service_account_namespaces": namespace}
        team.write(f"auth/kubernetes/role/{role}", **bound, audience="x", token_policies=f"of-{role}")
    entity = team.write("identity/entity", name="orders")["data"]["id"]
    metadata = {"service_account_name": "orders", "service_account_namespace": "shop"}
    alias = {"name": "uid", "mount_type": "kubernetes", "mount_path": "auth/kubernetes/", "metadata": metadata}
    # Only a login sets the metadata of an alias, and it would need a cluster.
    record = {"data": {**team.read(f"identity/entity/id/{entity}"), "aliases": [alias]}}
    tab.page.route(f"**/identity/entity/id/{entity}", lambda route: route.fulfill(json=record))
    tab.go(f"sys/explain?entity={entity}&namespace={team.namespace}")
    tab.expect_text("Filled in from auth/kubernetes/role/b")
    expect(tab.page.locator(".picker .chip")).to_contain_text(["default", "of-b"])


@pytest.mark.parametrize("kind", ["person", "application"])
def test_suggested_rule_grants_only_the_caller_by_default_and_keeps_a_colleagues_change(tab, api, kind):
    shared = unique("everyone")
    api.write(f"sys/policies/acl/{shared}", policy=rule("other", "read"))
    if kind == "person":
        people = [create_person(api, unique("person"), rule("other", "read")) for _ in range(2)]
        api.write("identity/group", policies=[shared], member_entity_ids=[entity for entity, _ in people])
        (entity, caller), (_, other) = ((entity, replace(api, token=token)) for entity, token in people)
    else:
        (_, entity, caller), (_, _, other) = (log_in_application(api, shared) for _ in range(2))
    check_request(tab, entity)
    tab.click("Preview")
    expect(tab.page.locator("dialog .notice.ok")).to_contain_text("Allowed")
    api.write(f"identity/entity/id/{entity}", policies=["theirs"])
    tab.click("Save policy")
    expect(tab.page.locator("main .notice.ok")).to_contain_text("Allowed")
    assert [client.send("GET", PATH)[0] for client in (caller, other)] == [200, 403]
    tab.page.get_by_role("button", name="Undo").click()
    tab.expect_text("Denied")
    assert caller.send("GET", PATH)[0] == 403
    assert api.read(f"identity/entity/id/{entity}")["policies"] == ["theirs"]


def test_shared_policy_is_never_preselected_and_its_preview_names_the_holders(tab, api):
    shared = unique("shared")
    path = f"sys/policies/acl/{shared}"
    api.write(path, policy=rule("other", "read"))
    role, _, _ = log_in_application(api, shared)
    api.write("identity/group", name=f"{shared}-staff", policies=[shared])
    tab.go(f"sys/explain?path={PATH}&policies={shared}")
    expect(tab.page.get_by_label("Add it to")).to_have_value("")
    tab.page.get_by_label("Add it to").select_option(shared)
    tab.click("Preview")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text(f"{role} (role of auth/approle/), {shared}-staff (group)")

    restricted = rule("secret/data/team/*", "list", extra='mfa_methods = ["phone"]')
    api.write(path, policy=restricted)
    tab.click("Save policy")
    expect(dialog).to_contain_text("access was changed in the meantime")
    assert api.read(path)["policy"] == restricted


def test_denial_in_the_usage_report_is_explained_for_its_entity(tab, api):
    team = api.create_namespace()
    team.write("sys/auth/approle", type="approle")
    team.write("sys/mounts/secret", type="kv-v2")
    _, _, caller = log_in_application(team)
    assert caller.send("GET", PATH)[0] == 403
    tab.go(f"sys/usage/denials?namespace={team.namespace}")
    tab.click("Explain")
    expect(tab.page.get_by_label("Add it to")).to_have_value(re.compile("^only-"))
