"""Add people and groups, and require MFA of them."""

import re
import time

from playwright.sync_api import expect
from support.fakes.authenticator import Authenticator
from support.harness.clients.browser import is_full_run
from support.samples.ui.people import HOSTILE

POOR_LABEL = re.compile(r"[{_]|^Submit$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def check_labels(user):
    labels = user.page.locator("main :is(h1, h2, th, label, dt, .button, .crumbs)").all_text_contents()
    assert not [label for label in [*labels, user.page.title()] if POOR_LABEL.search(label)]


def pick(user, label, name):
    user.type(label, name)
    user.click(re.compile(f"^{re.escape(name)}"), within=user.page.get_by_role("listbox"))


def test_person_in_a_group_that_requires_totp_enrolls_and_logs_in(open_user, job_api):
    team = job_api.create_namespace()
    team.write("sys/auth/userpass", type="userpass")
    team.write("sys/policies/acl/shop", policy="# shop")
    user = open_user(team.create_token('path "*" { capabilities = ["create", "read", "update", "delete", "list"] }'))
    with user.clicking_at_most(20):
        user.click("Groups")
        user.click("Create a group")
        user.type("Name", "staff")
        pick(user, "Policies", "shop")
        user.click("Create group")
        user.tab.expect_title("staff")
        check_labels(user)

        user.click("People")
        user.click("Add a person")
        for label, text in {"Name": HOSTILE, "Username": "ann", "Password": "ann-pw"}.items():
            user.type(label, text)
        pick(user, "Groups", "staff")
        user.click("Add person")
        user.tab.expect_title(HOSTILE)
        expect(user.page.get_by_role("table", name="Policies")).to_contain_text("shopGroup staff")
        check_labels(user)

        user.click("MFA")
        user.click("Require MFA")
        user.type("Name", "staff")
        pick(user, "Groups", "staff")
        user.click("Check who is affected")
        user.tab.expect_text("1 person cannot log in until enrolled")
        user.click(f"Enroll {HOSTILE}")
        user.click("Reveal setup key")
        key = user.page.locator("dialog pre").inner_text()
        app = Authenticator(f"otpauth://totp/a?secret={key}&issuer=a&period=30&digits=6&algorithm=SHA1", time.time)
        user.type("Passcode from the app", app.passcode())
        user.click("Test and finish")
        user.tab.expect_text("All of them are enrolled")
        check_labels(user)
        user.click("Require MFA")
        expect(user.page.get_by_role("table", name="Enforcements")).to_contain_text("staffstaffauthenticator")

        user.click("Log out")
        user.choose("Method", "Username and password")
        user.type("Username", "ann")
        user.type("Password", "ann-pw")
        user.page.keyboard.press("Enter")
        user.type("Passcode (authenticator)", app.passcode(steps=1))
        user.page.keyboard.press("Enter")
        expect(user.page.get_by_role("banner")).to_contain_text("ann")
    assert team.write("auth/userpass/login/ann", password="ann-pw")["auth"]["mfa_requirement"]
    entity = team.write("identity/lookup/entity", name=HOSTILE)["data"]
    assert team.read("identity/group/name/staff")["member_entity_ids"] == [entity["id"]]


def test_long_entity_and_group_member_lists_are_paginated_and_can_be_filtered(open_user, job_api):
    count, team = 10_000 if is_full_run() else 120, job_api.create_namespace()
    team.write_many([f"identity/entity/name/person-{number}" for number in range(count)])
    last = f"person-{count - 1}"
    last_id = team.read(f"identity/entity/name/{last}")["id"]
    others = [key for key in team.send("LIST", "identity/entity/id")[1]["data"]["keys"] if key != last_id]
    team.write("identity/group", name="staff", member_entity_ids=others)
    user = open_user(team.create_token('path "identity/*" { capabilities = ["read", "update", "list"] }'))
    names = user.page.locator("main tbody a")

    user.click("People")
    expect(names).to_have_count(50)
    user.type("Filter people", last)
    expect(names).to_have_text([last])

    for name in ("Groups", "staff", "Add members"):
        user.click(name)
    pick(user, "People", last)
    user.click("Add")
    user.tab.expect_text(f"{count:,} members")
    expect(names).to_have_count(50)
    user.type("Filter members", last)
    expect(names).to_have_text([last])
    assert {*team.read("identity/group/name/staff")["member_entity_ids"]} == {*others, last_id}
