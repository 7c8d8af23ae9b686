"""A link has the current values, and its sender can withdraw it whatever became of its source."""

from playwright.sync_api import expect
from support.harness.clients.browser import API


def create_link(tab):
    """Submit the form, and return the link's token."""
    with tab.page.expect_response(
        lambda response: response.request.method == "POST" and "/wrapping/" in response.url
    ) as sent:
        tab.click("Create and copy link")
    return sent.value.json()["wrap_info"]["token"]


def test_link_has_the_value_from_after_a_rotation(tab, api):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/wifi", data={"password": "old"})
    tab.go(f"{mount}/wifi")
    tab.click("Share")
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    api.write(f"{mount}/data/wifi", data={"password": "rotated"})
    assert API(api.address, create_link(tab)).write("sys/wrapping/unwrap")["data"] == {"password": "rotated"}


def test_links_to_a_typed_value_and_a_removed_secret_are_listed_and_withdrawn(tab, open_tab, api):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/wifi", data={"password": "s3cret"})
    tab.switch_token(api.create_token(f'path "{mount}/*" {{ capabilities = ["read"] }}'))
    tab.go(f"{mount}/wifi")
    tab.click("Share")
    tokens = [create_link(tab)]
    tab.click("Done")
    api.send("DELETE", f"{mount}/metadata/wifi")
    tab.go("sys/wrapping/wrap")
    tab.fill("Value", "typed")
    tokens.append(create_link(tab))
    tab.click("Share another value")
    rows = tab.page.get_by_role("table", name="Your open links").locator("tbody tr")
    expect(rows).to_contain_text([f"{mount}/data/wifi", "None recorded"])
    for count in (1, 0):
        tab.click("Withdraw")
        expect(rows).to_have_count(count)
    assert [API(api.address, token).send("POST", "sys/wrapping/unwrap")[0] for token in tokens] == [400, 400]

    recipient = open_tab()
    recipient.allow("status of 400")
    recipient.page.goto(f"{api.address}/ui/vault/share#?token={tokens[0]}")
    recipient.expect_text("was withdrawn")
