"""One person asks for approval, and another one approves."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect
from support.samples.ui.examples import MARKED_SECRET
from support.samples.ui.people import HOSTILE, create_control_group, create_person


def test_request_is_approved_in_three_clicks_from_home_and_the_requesters_page_then_loads_the_secret(
    open_user, job_api
):
    group = create_control_group(job_api, '"read"')
    requester = open_user(group.requester)
    requester.click(group.mount)
    requester.click("app")
    requester.type("Reason", f"Störung 42 {HOSTILE}")
    requester.click("Request approval")
    expect(requester.page.get_by_role("dialog")).to_contain_text("0 of 1 from security")

    approver = open_user(group.approver, bypass_csp=True)
    with approver.clicking_at_most(3):
        approver.click("1 to approve")
        for text in ("Ann Lee", f"wants to read {group.mount}/data/app", f"Störung 42 {HOSTILE}"):
            approver.tab.expect_text(text)
        approver.tab.check_accessibility()
        approver.click("Approve")
        expect(approver.page.get_by_role("dialog")).to_contain_text("Ann Lee")
        approver.click("Approve")

    requester.tab.expect_title("app")
    requester.click("Reveal password")
    requester.tab.expect_text(MARKED_SECRET)
    approver.tab.expect_text("Nothing waits for you")


def test_approved_write_in_a_namespace_is_saved_once(open_user, job_api):
    team = job_api.create_namespace()
    group = create_control_group(team, '"update"')
    requester = open_user(group.requester)
    for name in (group.mount, "app", "Edit"):
        requester.click(name)
    requester.type("Value 1", "changed")
    for name in ("Review changes", "Save", "Request approval"):
        requester.click(name)
    expect(requester.page.get_by_role("dialog", name="Waiting for approval")).to_contain_text("0 of 1")
    approver = replace(team, token=group.approver)
    [request] = approver.read("sys/control-group/pending")["requests"]
    approver.write("sys/control-group/authorize", accessor=request["accessor"])
    requester.tab.expect_status("Saved version 2")
    secret = team.read(f"{group.mount}/data/app")
    assert (secret["data"], secret["metadata"]["version"]) == ({"password": "changed"}, 2)


@pytest.mark.guarantee(label="G52")
def test_approver_sees_the_line_breaks_and_invisible_characters_of_a_policy(open_user, job_api):
    team = job_api.create_namespace()
    approver_id, approver_token = create_person(
        team, "bo", 'path "sys/control-group/*" { capabilities = ["update", "read"] }'
    )
    team.write("identity/group", name="security", member_entity_ids=[approver_id])
    factor = 'factor "review" { identity { group_names = ["security"]\n approvals = 1 } }'
    rule = f'path "sys/policies/acl/*" {{ capabilities = ["create", "update"]\n control_group {{ {factor} }} }}'
    requester = replace(team, token=create_person(team, "ann", rule)[1])
    requester.write("sys/policies/acl/a", policy='# removed:\npath "*" { capabilities = ["sudo"] } # \u202e://:@')
    approver = open_user(approver_token)
    approver.click("1 to approve")
    approver.click("Approve")
    shown = approver.page.get_by_role("dialog").get_by_text("# removed").inner_text()
    assert shown == '# removed:\npath "*" { capabilities = ["sudo"] } # \\u{202e}://:@'
