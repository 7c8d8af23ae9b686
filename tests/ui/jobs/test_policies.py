"""Build a policy, and see whom a change would lock out."""

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique


def test_narrowing_a_policy_in_the_builder_lists_the_callers_it_would_deny_before_saving(user):
    api, name = user.api, unique("shop")
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{path}" for path in ("shop/db", "shop/api/key", "shopping/db")], data={"a": "1"})
    api.write(f"auth/token/roles/{name}", allowed_policies=name)
    user.tab.go("")
    with user.clicking_at_most(8):
        user.click("Policies")
        user.click("Create policy")
        user.type("Name", name)
        user.type("Path", f"{mount}/sh")
        user.click("shop/")
        user.click("Add rule")
        user.click("Create")
        user.tab.expect_title(name)
        expect(user.page.get_by_role("table", name="Holders")).to_contain_text(f"{name}Role of auth/token/")

        caller = API(api.address, api.write(f"auth/token/create/{name}")["auth"]["client_token"])
        assert caller.read(f"{mount}/data/shop/db")["data"] == {"a": "1"}
        assert caller.read(f"{mount}/metadata/shop/?list=true")["keys"] == ["api/", "db"]
        assert caller.send("GET", f"{mount}/data/shopping/db")[0] == 403
        assert caller.send("POST", f"{mount}/data/shop/db", {"data": {}})[0] == 403

        text = api.read(f"sys/policies/acl/{name}")["policy"]
        user.click("Edit")
        user.type("Rules", text.replace("/data/shop/", "/data/shop/api/"))
        user.click("Review changes")
        row = user.page.get_by_role("table", name="Affected requests").locator("tbody tr")
        expect(row).to_have_count(1)
        for cell in (f"role {name}", f"read {mount}/data/shop/db", "Denied"):
            expect(row).to_contain_text(cell)
        assert api.read(f"sys/policies/acl/{name}")["policy"] == text
        user.click("Save")
        user.tab.expect_title(name)
    assert caller.send("GET", f"{mount}/data/shop/db")[0] == 403
