"""The token page."""

import uuid

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.samples.ui.people import create_person


def test_token_is_created_found_looked_up_and_revoked(open_tab, api):
    tenant, name = api.create_namespace(), unique("deploy")
    tenant.write_many(["auth/token/create"] * 60, policies=["other"])  # more than one step of the list
    tab = open_tab(bypass_csp=True)
    tab.allow("status of 403")
    tab.log_in(api.token, f"auth/token/?namespace={tenant.namespace}")
    tab.expect_text("Showing the first 50 tokens")
    tab.click("Create")
    tab.fill("Name", name)
    tab.click("Create")
    tab.click("Reveal token")
    token = tab.page.locator("dd pre").inner_text()
    holder = API(api.address, token, tenant.namespace)
    assert holder.read("auth/token/lookup-self")["policies"] == ["default"]  # not the creator's
    tab.click("Done")
    tab.click("Leave")

    tab.fill("Name, policy or login path", name.upper())
    tab.click("Find")
    tab.expect_text("Showing 1 of 61 tokens")
    tab.check_accessibility()
    tab.click("Look up")
    for value in ("hvs.unknown", token):
        tab.page.get_by_label("Token or accessor").fill(value)
        tab.click("Look up")
        if value != token:
            expect(tab.page.get_by_role("dialog")).to_contain_text("There is no such token")
    tab.expect_title(f"token-{name}")
    assert token not in tab.page.url + tab.page.content()
    tab.click("Revoke")
    tab.page.get_by_label("to confirm").fill("revoke")
    tab.click("Revoke")
    tab.expect_status(f"Revoked token-{name}")
    assert holder.send("GET", "auth/token/lookup-self")[0] == 403


def test_token_that_looks_like_an_accessor_is_not_sent_as_one(open_tab, api):
    value = str(uuid.uuid4())  # the form of Vault's old tokens, and of their accessors
    api.write("auth/token/create", id=value, display_name="old", policies=["default"])
    accessor = API(api.address, value).read("auth/token/lookup-self")["accessor"]
    tab = open_tab()
    tab.allow("status of 403")
    sent = []
    tab.page.on("request", lambda request: sent.append((request.url, request.post_data or "")))
    tab.log_in(api.token, "auth/token/")
    for text in (value, accessor):
        tab.click("Look up")
        tab.page.get_by_label("Token or accessor").fill(text)
        tab.click("Look up")
        tab.expect_title("token-old")
        tab.page.go_back()
    assert {url.rpartition("/")[2] for url, body in sent if value in body} == {"lookup"}


def test_form_shows_the_policies_that_the_token_inherits_through_the_entity(open_tab, api):
    entity_id, token = create_person(api, unique("ann"), 'path "auth/token/create*" { capabilities = ["update"] }')
    tab = open_tab()
    tab.allow("status of 403")
    tab.log_in(token)
    api.write("identity/group", name=unique("admins"), member_entity_ids=[entity_id], policies=["administrator"])
    tab.go("auth/token/?view=create")
    inherited = tab.page.get_by_role("main").get_by_text("administrator", exact=True)
    expect(inherited).to_be_visible()
    tab.page.get_by_label("orphan").check()
    expect(inherited).to_have_count(0)
    tab.page.get_by_label("orphan").uncheck()
    tab.fill("Name", "deploy")
    tab.click("Create")
    tab.click("Reveal token")
    expect(inherited.first).to_be_visible()
    holder = API(api.address, tab.page.locator("dd pre").inner_text())
    assert holder.read("auth/token/lookup-self")["identity_policies"] == ["administrator"]
