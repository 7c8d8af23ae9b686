"""The policy editor completes paths, and shows errors and likely mistakes at their line."""

from playwright.sync_api import expect
from support.harness.clients.browser import unique

VALID_RULE = 'path "a" {\n  capabilities = ["read"]\n}\n'


def test_editor_shows_errors_at_their_line_and_warns_before_saving_a_wrong_kv_path(open_tab, api):
    name, tab = unique("mistake"), open_tab(bypass_csp=True)
    tab.allow("status of 400")
    tab.log_in(api.token, "sys/policies/acl/?view=edit")
    tab.fill("Name", name)
    for mistake, message in [
        ('path "b" {\n  capabilities = ["reed"]\n}', 'Line 5: path "b": invalid capability "reed"'),
        ('path "b" {\n\n  capability = ["read"]\n}', 'Line 6: path "b": invalid key "capability"'),
        ('path "b" {\n  capabilities = ["read" "list"]\n}', "Line 5: "),
    ]:
        tab.fill("Rules", VALID_RULE + mistake)
        tab.click("Create")
        expect(tab.page.get_by_role("alert")).to_contain_text(message)
    tab.fill("Rules", VALID_RULE + 'path "secret/<b>team/*" { capabilities = ["read"] }')
    tab.fill("Path", "pki/issue/")
    expect(tab.page.get_by_role("group", name="Suggestions")).to_have_text("web")
    tab.check_accessibility()
    tab.click("Create")
    expect(tab.page.get_by_role("dialog")).to_contain_text("Line 4: This rule matches nothing")
    expect(tab.page.get_by_role("dialog")).to_contain_text("secret/data/<b>team/*")
    assert api.read(f"sys/policies/acl/{name}") is None


def test_autocomplete_omits_secret_names_that_would_be_wildcards_in_a_policy_path(tab, api):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{name}" for name in ("*", "%2B/db", "a%22b", "shop/db")], data={"a": "1"})
    tab.go("sys/policies/acl/?view=edit")
    options = tab.page.get_by_role("listbox", name="Completions").get_by_role("option")
    tab.fill("Rules", f'path "{mount}/da')
    for completion in ("data/", "data/shop/", "data/shop/db"):
        expect(options).to_have_text([f"{mount}/{completion}"])
        tab.page.keyboard.press("Enter")
    tab.page.keyboard.type('" { capabilities = ["re')
    expect(options).to_have_text(["read"])
    tab.page.keyboard.press("Tab")
    expect(tab.page.get_by_label("Rules")).to_have_value(f'path "{mount}/data/shop/db" {{ capabilities = ["read')
