"""The list of what is connected."""

from playwright.sync_api import expect
from support.harness.inline_auth import set_up_jwt


def test_connect_page_lists_the_mounts_that_are_set_up_as_far_as_the_token_may_read_them(dev_guide):
    api, tab = dev_guide.api, dev_guide.tab
    set_up_jwt(lambda path, body: api.write(path, **body), "# nothing")
    for path, kind in (("staff", "ldap"), ("unused", "ldap"), ("apps", "approle"), ("empty", "approle")):
        api.write(f"sys/auth/{path}", type=kind)
    api.write("sys/mounts/passwords", type="ldap")
    api.write("auth/staff/config", url="ldaps://ldap.example.com", userdn="dc=example")
    api.write("auth/apps/role/shop")
    dev_guide.open("")
    rows = tab.page.get_by_role("table", name="Connected").locator("tbody tr")
    expect(rows.locator("code")).to_have_text(["auth/staff/", "auth/apps/", "auth/jwt/"])
    expect(rows).to_contain_text(["ldaps://ldap.example.com", "1 role: shop", "JWT"])
    dev_guide.check_page("connected")
    tab.click("Add a role or team to auth/staff/")
    tab.expect_text("auth/staff/ is connected already")

    tab.switch_token(api.create_token('path "auth/staff/users/*" { capabilities = ["read"] }'))
    dev_guide.reopen("")
    expect(rows).to_contain_text(["Not visible to your token"])
