"""Reach a secret from the home page."""

from support.harness.clients.browser import API


def create_reader(api: API, *rules: tuple[str, str]) -> tuple[str, str]:
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{name}" for name in ("prod/shop/db", "prod/hr/pay")], data={"password": "1"})
    policy = "\n".join(f'path "{mount}/{path}" {{ capabilities = ["{capability}"] }}' for path, capability in rules)
    return mount, api.create_token(policy)


def test_token_with_only_a_plus_wildcard_rule_can_open_its_secret_from_the_home_page(open_user, job_api):
    mount, token = create_reader(job_api, ("data/+/shop/*", "read"))
    user = open_user(token)
    with user.clicking_at_most(2):
        user.type(f"Folder after {mount}/", "prod")
        user.type("Name after /shop/", "db")
        user.click("Open")
    user.tab.expect_title("db")
    user.tab.expect_text("password")

    mount, token = create_reader(job_api, ("data/+/shop/*", "read"), ("metadata/+/shop/*", "list"))
    user.tab.switch_token(token)
    user.tab.expect_text(f"{mount}/prod/shop/db")
    assert "hr/pay" not in user.page.inner_text("main")
    user.page.get_by_role("link", name=f"{mount}/prod/shop/db").click()
    user.tab.expect_text("password")
