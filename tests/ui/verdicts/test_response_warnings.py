"""The warnings of a response appear once, whichever page sent the request."""

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.samples.ui.people import create_control_group

SEND = "async (request) => { await (await import('/ui/api.js')).send(request); }"


def find_warnings(tab):
    return tab.page.get_by_role("status").locator(".warnings p")


def test_renaming_a_group_that_a_colleague_has_just_given_a_member_shows_the_warning(tab, api):
    name = unique("approvers")
    group = api.write("identity/group", name=name)["data"]["id"]
    tab.go(f"identity/group/id/{group}?view=edit")
    colleague = API(api.address, api.create_token('path "identity/*" { capabilities = ["update"] }'))
    entity = colleague.write("identity/entity", name=unique("ann"))["data"]["id"]
    colleague.write(f"identity/group/id/{group}", member_entity_ids=[entity])
    tab.fill("Name", f"{name}-new")
    tab.page.locator("main [type=submit]").click()
    expect(find_warnings(tab)).to_contain_text([f'former name "{name}"'])
    tab.expect_title(f"{name}-new")
    expect(find_warnings(tab)).to_have_count(1)
    tab.go("sys/policies/acl/default")
    tab.go("sys/policies/acl/root")
    expect(find_warnings(tab)).to_have_count(0)


def test_removing_a_member_and_deleting_the_group_show_no_warning_about_the_pages_requests(tab, api):
    name = unique("team")
    members = [api.write("identity/entity", name=f"{name}-{number}")["data"]["id"] for number in range(2)]
    group = api.write("identity/group", name=name, member_entity_ids=members)["data"]["id"]
    tab.go(f"identity/group/id/{group}")
    tab.click(f"Remove {name}-0")
    tab.click("Remove")
    tab.expect_status("Removed")
    assert find_warnings(tab).count() == 0
    tab.click("Delete")
    tab.page.get_by_label("to confirm").fill(name)
    tab.click("Delete")
    tab.expect_status("Deleted")
    assert find_warnings(tab).count() == 0


def test_guide_that_removes_its_own_mount_shows_no_warning_of_the_trash(tab, api):
    tab.allow("status of 400")
    tab.go(f"sys/connect/oidc?mount={unique('sso')}")
    for label, text in {"Issuer URL": f"{api.address}/v1/none", "Client ID": "a", "Client secret": "b"}.items():
        tab.fill(label, text)
    tab.click("Continue")
    tab.expect_text("The issuer cannot be used")
    assert find_warnings(tab).count() == 0


def test_warning_that_two_responses_have_is_shown_once(tab):
    tab.page.evaluate(SEND, {"method": "POST", "path": "auth/token/create", "body": {"policies": ["missing"]}})
    tab.page.evaluate(SEND, {"method": "POST", "path": "auth/token/create", "body": {"policies": ["missing"]}})
    expect(tab.page.get_by_text('"missing" does not exist')).to_have_count(1)


def test_poll_shows_no_warning_and_a_repeated_read_brings_back_no_dismissed_one(tab):
    request = {"method": "GET", "path": "sys/key-status", "query": {"misspelled": "1"}}
    tab.page.route("**/v1/sys/key-status?*", lambda route: route.fulfill(json={"warnings": ["late"]}), times=3)
    tab.page.evaluate(SEND, request | {"isPreview": True})
    assert find_warnings(tab).count() == 0
    tab.page.evaluate(SEND, request)
    expect(find_warnings(tab)).to_have_text(["late"])
    tab.page.get_by_label("Dismiss the warnings").click()
    tab.page.evaluate(SEND, request)
    assert find_warnings(tab).count() == 0


def test_warning_of_a_login_is_shown_on_the_first_page(open_tab, api):
    mount = unique("people")
    api.write(f"sys/auth/{mount}", type="userpass", config={"max_lease_ttl": "1h"})
    api.write(f"auth/{mount}/users/ann", password="ann-pw", token_ttl="2h")
    tab = open_tab()
    tab.load("?with=userpass")
    for label, text in {"Username": "ann", "Password": "ann-pw", "Mount path": mount}.items():
        tab.fill(label, text)
    tab.click("Log in")
    tab.expect_title("Home")
    expect(find_warnings(tab)).to_contain_text(["capped"])


def test_request_that_waits_for_approval_shows_no_warning_meant_for_api_clients(tab, api):
    group = create_control_group(api, '"read"')
    tab.switch_token(group.requester)
    tab.go(f"{group.mount}/")
    tab.click("app")
    tab.click("Request approval")
    expect(tab.page.get_by_role("dialog", name="Waiting for approval")).to_contain_text("0 of 1")
    assert find_warnings(tab).count() == 0
    tab.click("Withdraw")
