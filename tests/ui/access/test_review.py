"""The access review of a folder."""

import csv

from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.harness.usage import rule


def test_folder_lists_names_as_text_and_downloads_every_page(tab, api):
    mount, policy = api.mount("kv-v2"), unique("pay")
    rules = [rule(f"{mount}/data/pay/{number}", "read") for number in range(1000)]
    api.write(f"sys/policies/acl/{policy}", policy="".join(rules))
    name = unique("=1<img src=x>")
    api.write("identity/entity", name=name, policies=[policy])
    api.write(f"{mount}/data/pay/db", data={"key": "value"})
    tab.go(f"{mount}/pay/")
    tab.click("Access")
    table = tab.page.get_by_role("table", name="Access")
    expect(table.get_by_role("row").nth(1)).to_contain_text(name)
    tab.fill("Filter", "root")
    expect(table).not_to_contain_text(name)
    with tab.page.expect_download() as download:
        tab.click("Download CSV")
    rows = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
    assert [row["identity"] for row in rows].count("'" + name) == 1000
    assert "root" in {row["capabilities"] for row in rows}
    assert "incomplete" not in download.value.suggested_filename


def test_incomplete_report_says_so_on_the_page_and_in_its_file_name(tab, api):
    mount = api.mount("kv-v2")
    tab.switch_token(api.create_token(rule("sys/policies/review", "update", "sudo") + rule(f"{mount}/*", "list")))
    tab.go(f"{mount}/?view=access")
    tab.expect_text("This report is incomplete.")
    with tab.page.expect_download() as download:
        tab.click("Download CSV")
    assert download.value.suggested_filename.endswith("-incomplete.csv")
