"""The key/value pages: browsing, editing, history, and use by keyboard."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique

MARKUP = "<img src=x onerror=alert(1)> & 100% #?"
DESCRIBE_FOCUS = """() => {
  const element = document.activeElement;
  const { outlineStyle, outlineWidth } = getComputedStyle(element);
  const name = element.getAttribute("aria-label") ?? element.innerText;
  return [name.trim(), element === document.body || (outlineStyle !== "none" && outlineWidth !== "0px")];
}"""


def tab_to(tab, name, key="Tab"):
    """Press Tab until a control has the focus, which must be visible on every control on the way."""
    for _ in range(60):
        tab.page.keyboard.press(key)
        focused, is_visible = tab.page.evaluate(DESCRIBE_FOCUS)
        assert is_visible, focused
        if focused == name:
            return
    pytest.fail(f"the keyboard does not reach {name}")


def test_search_reveal_compare_restore_and_logout_work_by_keyboard_alone(open_tab, api):
    name = unique("keyboard")
    path = f"{api.mount('kv-v2')}/data/{name}"
    for value in ("old-value", "new-value"):
        api.write(path, data={"password": value})
    tab = open_tab()
    keyboard, main = tab.page.keyboard, tab.page.locator("main")

    def activate(control, key="Tab"):
        tab_to(tab, control, key)
        keyboard.press("Enter")

    tab.load()
    expect(tab.page.get_by_label("Token")).to_be_focused()
    keyboard.type(f"{api.token}\n")
    tab.expect_title("Home")
    keyboard.type(f"/{path.replace('/data/', '/')}\n")
    tab.expect_title(name)
    expect(main).not_to_contain_text("new-value")
    activate("Reveal password")
    expect(main).to_contain_text("new-value")
    activate("History", "Shift+Tab")
    expect(tab.page.get_by_label("From")).to_be_visible()
    activate("Reveal values")  # the page starts with this comparison, so only the masking shows that a new one is done
    expect(main).to_contain_text("old-value")
    activate("Compare", "Shift+Tab")
    expect(main).not_to_contain_text("old-value")
    expect(main).to_contain_text("1 key differs")
    activate("Reveal values")
    expect(main.locator(".diff pre")).to_have_text(["old-value", "new-value"])
    activate("Restore version 1")
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    keyboard.press("Escape")
    expect(tab.page.get_by_label("Restore version 1", exact=True)).to_be_focused()
    keyboard.press("Enter")
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    activate("Restore")
    tab.expect_status("Saved version 3")
    assert api.read(path)["data"] == {"password": "old-value"}
    expect(main).to_contain_text("1 key, written")
    activate("Log out", "Shift+Tab")
    expect(tab.page.get_by_label("Token")).to_be_focused()


@pytest.mark.guarantee(label="G50")
@pytest.mark.parametrize("kind", ["kv-v1", "kv-v2"])
def test_names_and_values_are_not_rendered_as_html_and_a_new_secret_overwrites_nothing(tab, api, kind):
    mount = api.mount(kind)
    tab.allow("status of 400")
    for _ in range(2):
        tab.go(f"{mount}/")
        tab.click("Create secret")
        tab.page.get_by_label("Path", exact=True).and_(tab.page.locator("input")).fill(f"a/{MARKUP}")
        tab.page.get_by_label("Key 1").fill(MARKUP)
        tab.page.get_by_label("Value 1", exact=True).fill(f"{MARKUP}\nline 2")
        tab.click("Create")
        expect(tab.page.locator("main [role=alert], main dl")).to_be_visible()
    expect(tab.page.get_by_role("alert")).to_contain_text("already exists")
    expect(tab.page.get_by_label("Key 1")).to_have_value(MARKUP)
    tab.click("Cancel")
    tab.page.get_by_role("button", name="Discard").click()
    tab.click("a/")
    tab.click(MARKUP)
    tab.expect_title(MARKUP)
    tab.click(f"Reveal {MARKUP}")
    assert tab.page.inner_text("main dd pre") == f"{MARKUP}\nline 2"
    assert tab.page.locator("img").count() == 0


def test_an_edit_preserves_other_values_and_a_concurrent_change(tab, api):
    mount = api.mount("kv-v2")
    data = {"a": "1", "id": 12345678901234567891, "nested": {"on": True}, "pem": "x\r\ny\r\n", "__proto__": "p"}
    api.write(f"{mount}/data/app", data=data)
    tab.go(f"{mount}/app?view=edit")
    tab.page.get_by_label("Value 1", exact=True).fill("2")
    tab.click("Review changes")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog.locator(".diff")).to_have_text("achanged")
    api.write(f"{mount}/data/app", data={**data, "theirs": "x"})
    tab.click("Save")
    tab.expect_status("Saved version 3")
    assert api.read(f"{mount}/data/app")["data"] == {**data, "a": "2", "theirs": "x"}


def test_json_number_literals_are_preserved_exactly_through_an_edit_an_undo_and_a_diff(tab, api):
    mount = api.mount("kv-v2")
    numbers = '"n":2.0,"nested":[1E3,-0.0],"rate":0.123456789012345678901,"v":1.10'

    def send(method, **options):
        url, headers = f"{api.address}/v1/{mount}/data/app", {"X-Vault-Token": api.token}
        return tab.page.request.fetch(url, method=method, headers=headers, **options).text()

    send("POST", data=f'{{"data":{{"a":"1",{numbers}}}}}'.encode())
    tab.go(f"{mount}/app?view=edit")
    tab.page.get_by_label("Value 1", exact=True).fill("2")
    for name in ("Edit as JSON", "Review changes", "Save"):
        tab.click(name)
    tab.expect_title("app")
    assert f'"a":"2",{numbers}' in send("GET")
    tab.click("Reveal v")
    assert tab.page.inner_text("main dd pre") == "1.10"
    tab.page.get_by_role("button", name="Undo").click()
    tab.expect_status("Undone.")
    assert f'"a":"1",{numbers}' in send("GET")
    tab.go(f"{mount}/app?view=edit")
    tab.page.get_by_label("Value 5", exact=True).fill("1.1")
    tab.click("Review changes")
    expect(tab.page.get_by_role("dialog").locator(".diff")).to_have_text("vchanged")


def test_a_revealed_value_is_masked_again(open_tab, api):
    tab = open_tab()
    tab.page.clock.install()
    tab.log_in(api.token, "secret/team/db")
    value = tab.page.get_by_text("db.internal")
    for conceal in (
        lambda: tab.page.clock.fast_forward(30_000),
        lambda: tab.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))"),
    ):
        tab.click("Reveal host")
        expect(value).to_be_visible()
        conceal()
        assert value.count() == 0


def test_destroying_a_version_requires_typing_the_secret_name(tab, api):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/app", data={"a": "1"})
    tab.go(f"{mount}/app?view=history")
    tab.click("Destroy version 1")
    tab.click("Destroy")
    expect(tab.page.get_by_role("alert")).to_contain_text("This is not")
    assert api.read(f"{mount}/data/app")
    tab.page.keyboard.press("Shift+Tab")
    tab.page.keyboard.type("app\n")
    tab.expect_status("Destroyed version 1")
    assert api.read(f"{mount}/metadata/app")["versions"]["1"]["destroyed"]


def test_a_readable_folder_is_reachable_without_listing_its_parents(tab, api):
    tab.switch_token(api.create_token('path "secret/metadata/team/staging/*" { capabilities = ["list"] }'))
    tab.go("secret/")
    tab.click("secret/team/staging/")
    tab.expect_title("staging")
    expect(tab.page.locator("main tbody")).to_have_text("db")


def test_secrets_that_a_segment_wildcard_grants_are_reachable_from_the_mount(tab, api):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{name}" for name in ("dev/shop/db", "prod/shop/db", "prod/hr/pay")], data={"a": "1"})
    policy = f"""path "{mount}/data/+/shop/*" {{ capabilities = ["read"] }}
        path "{mount}/metadata/+/shop/*" {{ capabilities = ["list"] }}"""
    tab.switch_token(api.create_token(policy))
    tab.go(f"{mount}/")
    expect(tab.page.locator("main tbody a")).to_have_text([f"{mount}/dev/shop/db", f"{mount}/prod/shop/db"])
    tab.click(f"{mount}/prod/shop/db")
    tab.expect_text("1 key")


def test_unlistable_folder_in_a_namespace_links_to_the_paths_that_the_policies_grant(tab, api):
    name = unique("team")
    api.write(f"sys/namespaces/{name}")
    api.write(f"{name}/sys/mounts/apps", type="kv-v2")
    api.write(f"{name}/sys/policies/acl/db", policy='path "apps/data/prod/db" { capabilities = ["read"] }')
    tab.switch_token(api.write(f"{name}/auth/token/create", policies=["db"])["auth"]["client_token"])
    tab.go(f"apps/?namespace={name}")
    assert tab.page.locator("main tbody a").all_inner_texts() == ["apps/prod/db"]


def test_large_folder_is_paginated_and_its_filter_drops_no_keystroke(tab, api):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/metadata/service-{number:04}" for number in range(2000)], max_versions=1)
    with tab.page.expect_response(f"**/{mount}/metadata/?*") as first:
        tab.go(f"{mount}/")
    assert len(first.value.json()["data"]["keys"]) == 200
    rows = tab.page.locator("main tbody tr")
    expect(rows).to_have_count(200)
    with tab.page.expect_request("**/?after=service-0199&limit=200&list=true"):
        tab.click("Show more")
    expect(rows).to_have_count(400)

    held = []

    def hold(route):
        held.append(route)

    tab.page.route(f"**/{mount}/metadata/?*", hold, times=1)
    field = tab.page.get_by_label("Filter", exact=True)
    with tab.page.expect_request(f"**/{mount}/metadata/?*"):
        field.press_sequentially("service-19", delay=50)
    expect(field).to_have_value("service-19")  # while the response is outstanding
    held[0].continue_()
    field.press_sequentially("87", delay=50)
    expect(rows).to_have_text(["service-1987"])
    expect(field).to_be_focused()
