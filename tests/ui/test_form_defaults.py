"""A new record's form shows the values that saving it stores."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique


@pytest.fixture
def mount(api):
    name = unique("ssh")
    api.write(f"sys/mounts/{name}", type="ssh")
    return name


def test_untouched_ssh_role_is_valid(tab, api, mount):
    tab.go(f"{mount}/roles/?view=all")
    tab.page.locator("main").get_by_role("link", name="Create").first.click()
    expect(tab.page.locator("#field-allow_user_certificates")).to_be_checked()
    tab.page.locator("main form input").first.fill("ops")
    tab.click("Create")
    tab.expect_status("Created ops")
    assert api.read(f"{mount}/roles/ops")["allow_user_certificates"] is True


def test_default_follows_other_fields_and_unticking_it_is_sent(tab, mount):
    tab.allow("status of 400")  # the read of a CA that is not configured
    tab.go(f"{mount}/config/ca?view=edit")
    checkbox = tab.page.locator("input[id$='-generate_signing_key']")
    public_key = tab.page.locator("textarea[id$='-public_key']")
    expect(checkbox).to_be_checked()
    public_key.fill("ssh-ed25519 AAAA")
    expect(checkbox).not_to_be_checked()
    public_key.fill("")
    expect(checkbox).to_be_checked()
    checkbox.uncheck()
    tab.page.route(
        f"**/v1/{mount}/config/ca",
        lambda route: route.fulfill(json={}) if route.request.post_data else route.fallback(),
    )
    with tab.page.expect_request(lambda request: request.method == "POST" and request.url.endswith("/ca")) as sent:
        tab.page.locator("main form [type=submit]").click()
    assert sent.value.post_data_json == {"generate_signing_key": False}
