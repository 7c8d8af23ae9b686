"""What a person with a login sees of their own folders, and what happens to their tabs when the login ends."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique


def create_person(api, rules):
    """Create a user with a policy, and return their name."""
    name = unique("ann")
    api.write(f"sys/policies/acl/{name}", policy=rules)
    api.write(f"auth/userpass/users/{name}", password="pw", token_policies=[name])
    return name


def log_in(api, name):
    return api.write(f"auth/userpass/login/{name}", password="pw")["auth"]


def enter_token(tab, token):
    tab.page.get_by_label("Method").select_option("token")
    tab.page.get_by_label("Token").fill(token)
    tab.page.keyboard.press("Enter")
    tab.wait()


def test_idle_tabs_close_after_their_person_is_disabled(open_tab, api):
    auth = log_in(api, create_person(api, 'path "secret/data/team/db" { capabilities = ["read"] }'))
    first = open_tab()
    first.page.clock.install()
    first.log_in(auth["client_token"], "secret/team/db")
    second = open_tab(beside=first)
    second.load("secret/team/db")
    second.expect_title("db")
    second.page.evaluate("Object.defineProperty(document, 'hidden', { value: true })")
    for tab in (first, second):
        tab.allow("status of 403")
    api.write(f"identity/entity/id/{auth['entity_id']}", disabled=True)
    first.page.clock.fast_forward(15_000)
    for tab in (first, second):
        tab.expect_text("Your token has expired or was revoked.")


@pytest.mark.parametrize("is_same_person", [True, False])
def test_edit_survives_an_expired_login_only_for_the_same_person(open_tab, api, is_same_person):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/app", data={"a": "old"})
    rules = f'path "{mount}/*" {{ capabilities = ["read", "update"] }}'
    name = create_person(api, rules)
    token = log_in(api, name)["client_token"]
    tab = open_tab()
    tab.allow("status of 403")
    tab.log_in(token, f"{mount}/app?view=edit")
    value = tab.page.get_by_label("Value 1", exact=True)
    value.fill("typed")
    api.write("auth/token/revoke", token=token)
    tab.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    tab.expect_text("Your changes were not saved. Log in again")
    enter_token(tab, log_in(api, name if is_same_person else create_person(api, rules))["client_token"])
    if not is_same_person:
        tab.go(f"{mount}/app?view=edit")
    expect(value).to_have_value("typed" if is_same_person else "old")


def test_own_empty_folder_is_not_denied_and_nothing_leads_to_the_cubbyhole(tab, api):
    mount = api.mount("kv-v2")
    rules = f"""path "{mount}/data/shop/*" {{ capabilities = ["create", "read"] }}
        path "{mount}/metadata/shop/*" {{ capabilities = ["list"] }}"""
    tab.switch_token(log_in(api, create_person(api, rules))["client_token"])
    assert tab.page.get_by_role("link", name="cubbyhole").count() == 0
    tab.go(f"{mount}/")
    tab.expect_text("it can use these paths")
    expect(tab.page.locator("main .placeholder")).to_have_count(0)
    assert "Permission denied" not in tab.page.inner_text("main")
    tab.go(f"{mount}/shop")
    tab.expect_text("No secrets here yet")
    for route in ("cubbyhole/", "cubbyhole/?view=edit"):
        tab.go(route)
        tab.expect_text("erased when you log out")


def test_first_step_opens_the_form_for_a_versioned_mount(tab, api):
    tab.go(f"?namespace={api.create_namespace().namespace}")
    tab.page.get_by_role("link", name="Store a secret").click()
    expect(tab.page.get_by_label("Max lease TTL", exact=True)).to_be_visible()
    assert "type=kv-v2" in tab.page.url
