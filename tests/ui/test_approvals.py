"""Requests that a control group holds: the requester's dialog on any page, and the approver's inbox."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.samples.ui.examples import MARKED_SECRET
from support.samples.ui.people import HOSTILE, create_control_group

PENDING = "sys/control-group/pending"


@pytest.fixture
def group(api):
    return create_control_group(api, '"update"')


def save_edit(tab, group):
    tab.switch_token(group.requester)
    tab.go(f"{group.mount}/app?view=edit")
    tab.page.get_by_label("Value 1", exact=True).fill("changed")
    for name in ("Review changes", "Save"):
        tab.click(name)
    expect(tab.page.get_by_role("dialog", name="Approval required")).to_be_visible()


def request_approval(tab):
    tab.click("Request approval")
    expect(tab.page.get_by_role("dialog", name="Waiting for approval")).to_contain_text("0 of 1")


def test_unconfirmed_withdrawn_or_denied_write_does_not_run_and_the_edit_is_kept(tab, api, group):
    approver, review = API(api.address, group.approver), tab.page.get_by_role("dialog", name="Review changes")
    save_edit(tab, group)
    assert approver.read(PENDING) == {"requests": []}  # the user has not confirmed it
    tab.page.keyboard.press("Escape")
    expect(review).to_contain_text("needs approval and has not run")

    tab.click("Save")
    request_approval(tab)
    tab.click("Withdraw")
    expect(tab.page.get_by_role("dialog")).to_have_count(1)
    assert approver.read(PENDING) == {"requests": []}

    tab.click("Save")
    request_approval(tab)
    approver.write("sys/control-group/deny", accessor=approver.read(PENDING)["requests"][0]["accessor"], reason=HOSTILE)
    expect(review).to_contain_text(f"denied the request: {HOSTILE}")
    assert api.read(f"{group.mount}/data/app")["data"] == {"password": MARKED_SECRET}
    tab.click("Cancel")
    tab.go("")  # discard the edit


def test_preview_creates_no_approval_request_and_leaving_the_page_withdraws_a_pending_request(tab, api):
    group = create_control_group(api, '"read"')
    approver = API(api.address, group.approver)
    tab.switch_token(group.requester)
    with tab.page.expect_response("**/metadata/app"):
        tab.go(f"{group.mount}/")
    tab.click("app")
    request_approval(tab)
    assert [request["request_path"] for request in approver.read(PENDING)["requests"]] == [f"{group.mount}/data/app"]
    with tab.page.expect_response("**/sys/control-group/deny"):
        tab.page.evaluate("location.hash = ''")
    tab.expect_title("Home")
    expect(tab.page.get_by_role("dialog")).to_have_count(0)
    assert approver.read(PENDING) == {"requests": []}


def test_approver_sees_the_keys_but_no_value_and_denies_with_a_reason(tab, api, group):
    requester = API(api.address, group.requester)
    requester.write(f"{group.mount}/data/app", data={HOSTILE: MARKED_SECRET}, options={"cas": 4711})
    tab.switch_token(group.approver)
    tab.go(PENDING)
    tab.click("Approve")
    expect(tab.page.get_by_role("dialog")).to_contain_text(f"data.{HOSTILE}Hidden from you")
    expect(tab.page.get_by_role("dialog")).to_contain_text("options.cas4711")
    assert MARKED_SECRET not in tab.page.content()
    tab.click("Cancel")
    tab.click("Deny")
    tab.page.get_by_label("Why you deny it").fill("Not today")
    tab.click("Deny")
    tab.expect_text("Not today")
    assert requester.read(PENDING)["requests"][0]["denial"]["reason"] == "Not today"
    expect(tab.page.get_by_role("link", name="to approve")).to_have_count(0)


def test_home_page_widgets_and_search_box_never_prompt_for_an_approval(tab, api):
    factor = 'factor "review" { identity { group_names = ["security"]\n approvals = 1 } }'
    rule = f'capabilities = ["read", "update", "list", "sudo"]\n control_group {{ {factor} }}'
    paths = ("sys/audit", "sys/usage/*", "sys/leases/count", "sys/sync/*", "pki/*", "secret/*")
    token = api.create_token("\n".join(f'path "{path}" {{ {rule} }}' for path in paths))
    tab.switch_token(token)
    tab.go("")
    tab.expect_text("No chart: This request needs approval")
    expect(tab.page.locator("main [aria-busy=true]")).to_have_count(0)  # a prompt would block a panel
    tab.page.keyboard.press("Control+k")
    with tab.page.expect_response("**/sys/search"):
        tab.page.keyboard.type("pki")
    expect(tab.page.get_by_role("option", name="pki/").first).to_be_visible()
    expect(tab.page.get_by_role("dialog")).to_have_count(0)
    tab.page.keyboard.press("Escape")
