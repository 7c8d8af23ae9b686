"""The policy editor replaces a path's level, and its review starts with what a change takes away."""

from dataclasses import replace

from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule
from support.samples.ui.people import create_person

APPROVAL = 'control_group = { factor "two" { identity { group_names = ["security"]\napprovals = 1 } } }'


def add_rule(tab, path, level):
    tab.fill("Path", path)
    tab.page.get_by_role("combobox", name="Access").select_option(level)
    tab.click("Add rule")


def test_review_of_a_deny_rule_has_the_warnings_and_every_caller_on_its_first_screen(open_tab, api):
    name, mount = unique("team"), api.mount("kv")
    path, text = f"sys/policies/acl/{name}", rule(f"{mount}/*", "read")
    api.write(path, policy=text)
    people = {person: create_person(api, person, rule("a", "read")) for person in map(unique, ("ann", "bob", "cy"))}
    api.write("identity/group", policies=[name], member_entity_ids=[entity for entity, _ in people.values()])
    busy, *others = (replace(api, token=token) for _, token in people.values())
    for number in range(42):
        busy.read(f"{mount}/prod/{number % 21}")
    for client in others:
        client.read(f"{mount}/prod/db")
    tab = open_tab(viewport={"width": 1280, "height": 800})
    tab.log_in(api.token, f"{path}?view=edit")
    add_rule(tab, f"{mount}/prod/", "Deny")
    api.write(path, policy=text + rule("theirs", "read"))
    tab.click("Review changes")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog.get_by_role("table").locator("tbody tr")).to_have_count(3)
    dialog.evaluate("(element) => element.scrollTo(0, 0)")
    for shown in ("changed while you edited it", "would be denied", "and 18 more", *people):
        expect(dialog.get_by_text(shown)).to_be_in_viewport()


def test_rule_for_a_path_that_has_one_replaces_its_level(tab, api):
    name, mount = unique("team"), api.mount("kv-v2")
    tab.go("sys/policies/acl/?view=edit")
    tab.fill("Name", name)
    add_rule(tab, f"{mount}/shop/", "Read and write")
    tab.click("Create")
    tab.expect_title(name)
    holder = replace(api, token=api.write("auth/token/create", policies=[name])["auth"]["client_token"])
    holder.write(f"{mount}/data/shop/db", data={"a": "1"})
    tab.click("Edit")
    add_rule(tab, f"{mount}/shop/", "Read")
    tab.click("Review changes")
    expect(tab.page.get_by_role("dialog")).to_contain_text("would be denied.")
    tab.click("Save")
    tab.expect_title(name)
    assert holder.send("POST", f"{mount}/data/shop/db", {"data": {}})[0] == 403
    assert holder.read(f"{mount}/data/shop/db")["data"] == {"a": "1"}


def test_review_shows_a_lost_approval_even_if_no_request_was_counted(tab, api):
    name, mount = unique("team"), api.mount("kv-v2")
    api.write(f"sys/policies/acl/{name}", policy=rule(f"{mount}/data/prod/*", "read", extra=APPROVAL))
    tab.go(f"sys/policies/acl/{name}?view=edit")
    add_rule(tab, f"{mount}/prod/db", "Read")
    tab.click("Review changes")
    expect(tab.page.locator("dialog .notice").first).to_have_text(
        f"This policy would no longer require approval for {mount}/data/prod/db."
    )
    tab.click("Cancel")


def test_name_of_a_new_policy_shows_who_names_it_already(tab, api):
    name = unique("reports")
    api.write("identity/group", name=f"{name}-staff", policies=[name])
    tab.go("sys/policies/acl/?view=edit")
    tab.fill("Name", name)
    tab.page.keyboard.press("Tab")
    tab.expect_text(f"get its rules at once: {name}-staff (group)")
