"""A secret's tabs show who shared it and who opened the link, and its sender can withdraw an open one."""

from playwright.sync_api import expect
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.clients.browser import API
from support.harness.clients.threaded_node import running_threaded_node


def create_link(tab):
    tab.go("secret/wifi")
    tab.click("Share")
    with tab.page.expect_response(
        lambda response: response.request.method == "POST" and "share" in response.url
    ) as sent:
        tab.click("Create and copy link")
    tab.click("Done")
    return sent.value.json()["wrap_info"]["token"]


def test_opened_and_withdrawn_links_appear_in_the_tabs_of_the_secret(open_tab, tmp_path):
    with running_threaded_node(run_audited_node(tmp_path)) as node:
        node.write("secret/data/wifi", data={"password": "s3cret"})
        tab = open_tab(node.address)
        tab.log_in("root", "secret/wifi")
        opened = create_link(tab)
        create_link(tab)
        API(node.address, opened).write("sys/wrapping/unwrap")
        node.run(wait_for_entries(node.node, tmp_path))
        for route in ("sys/audit-find?path=secret/wifi&hours=all", "secret/wifi?view=access"):
            tab.go(route)
            tab.expect_text("Shared by token at ")
            tab.expect_text("opened from 127.0.0.1")
        open_links = tab.page.get_by_role("table", name="Your open links")
        expect(open_links.locator("tbody tr")).to_have_count(1)
        tab.click("Withdraw")
        expect(open_links).to_have_count(0)
        assert node.read("sys/wrapping/share") == {"shares": []}
        tab.page.context.close()
