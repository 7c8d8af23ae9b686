"""Navigation and sessions."""

from playwright.sync_api import expect
from support.harness.clients.browser import unique


def test_all_sections_of_the_sidebar_are_visible_with_fifty_mounts(open_user, job_api):
    prefix = unique("crowded")
    paths = [f"sys/mounts/{prefix}-{number}" for number in range(50)]
    job_api.write_many(paths, type="kv")
    user = open_user(job_api.token)
    sidebar = user.page.get_by_role("navigation", name="Main")
    for section in ("Secrets", "Access", "Operations", "Administration"):
        expect(sidebar.get_by_text(section, exact=True)).to_be_in_viewport(ratio=1)
    assert sidebar.evaluate("(element) => element.scrollHeight") == 720
    for route, title in (("sys/", "Tools"), ("", "Home")):
        user.tab.go(route)
        expect(sidebar.get_by_role("link", name=title)).to_be_in_viewport(ratio=1)

    user.click("All engines")
    user.click(f"Pin {prefix}-49/ to the sidebar")
    expect(sidebar.get_by_role("link", name=f"{prefix}-49")).to_be_visible()
    for path in paths:
        job_api.send("DELETE", path)


def test_a_reload_keeps_the_page_the_login_and_the_theme(open_user, job_api):
    mount = unique("staff")
    job_api.write(f"sys/auth/{mount}", type="userpass")
    job_api.write(f"auth/{mount}/users/ann", password="ann-pw")
    user = open_user(None)
    user.tab.load()
    user.choose("Method", "Username and password")
    for label, text in {"Username": "ann", "Password": "ann-pw", "Mount path": mount}.items():
        user.type(label, text)
    user.click("Log in")
    user.click("Share a value")
    user.page.get_by_role("banner").get_by_role("button", name="ann").click()
    user.choose("Theme", "Dark")
    user.page.reload()
    user.tab.expect_title("Share a value")
    assert user.page.evaluate("getComputedStyle(document.documentElement).colorScheme") == "dark"
