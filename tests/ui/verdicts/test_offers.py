"""A page offers what its user can use, and explains what is absent."""

from playwright.sync_api import expect
from support.harness.clients.browser import unique


def test_share_preselects_no_key_of_several(tab, api):
    mount = api.mount("kv")
    api.write(f"{mount}/db", user="u", password="p")
    tab.go(f"{mount}/db")
    tab.click("Share")
    expect(tab.page.get_by_role("group", name="Keys").get_by_role("checkbox", checked=False)).to_have_count(2)


def test_version_settings_are_offered_only_to_a_token_that_may_read_them(tab, api):
    mount = api.mount("kv-v2")
    for path, count in ((f"{mount}/config", 1), (f"{mount}/data/*", 0)):
        rules = [f'path "{each}" {{ capabilities = ["read"] }}' for each in (path, f"sys/mounts/{mount}/tune")]
        tab.switch_token(api.create_token("\n".join(rules)))
        tab.go(f"sys/mounts/{mount}/tune")
        assert tab.page.get_by_role("link", name="Version settings").count() == count


def test_own_page_without_edit_says_why(tab, api):
    name = unique("admin")
    api.write(f"sys/policies/acl/{name}", policy='path "identity/*" { capabilities = ["read", "list"] }')
    api.write(f"auth/userpass/users/{name}", password="pw", token_policies=[name])
    auth = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]
    tab.switch_token(auth["client_token"])
    tab.go(f"identity/entity/id/{auth['entity_id']}")
    tab.expect_text("your policies do not let you edit yourself")


def test_deleting_a_person_deletes_their_own_policy_unless_it_has_another_holder(tab, api):
    name = unique("bob")
    entity = api.write("identity/entity", name=name)["data"]["id"]
    policies = [f"only-{name}-{entity[:8]}", f"only-shared-{entity[:8]}", f"only-{name}"]
    api.write_many([f"sys/policies/acl/{policy}" for policy in policies], policy="# none")
    api.write(f"identity/entity/id/{entity}", policies=policies)
    api.write("identity/group", name=name, policies=policies[1:2])
    tab.go(f"identity/entity/id/{entity}")
    tab.click("Delete")
    expect(tab.page.get_by_role("dialog")).to_contain_text(f"their own policy {policies[0]}")
    tab.page.get_by_label("to confirm").fill(name)
    tab.click("Delete")
    tab.expect_status("Deleted")
    assert [bool(api.read(f"sys/policies/acl/{policy}")) for policy in policies] == [False, True, True]


def test_copy_buttons_of_a_comparison_are_visible_without_the_pointer(tab, api):
    mount = api.mount("kv-v2")
    for stage in ("dev", "prod"):
        api.write(f"{mount}/data/{stage}/db", data={"host": stage})
    tab.go(f"{mount}/?view=compare")
    tab.page.mouse.move(0, 0)
    expect(tab.page.locator(".kv-compare .kv-cell .button.square").last).to_have_css("opacity", "1")
