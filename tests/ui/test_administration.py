"""The pages for usage, audit, namespaces and sync, and their charts and CSV files."""

import csv
import io
import tempfile
import urllib.request
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.clients.browser import API, Tab, unique
from support.harness.clients.ui_commands import copy_as, run_command
from support.harness.polling import wait_for
from support.harness.usage import rule
from support.servers.server import running_dev

HOSTILE = '=1+1,"<img src=x onerror=alert(1)>'
DRAW_CHARTS = """async (name) => {
  const { h, render } = await import("/ui/render.js");
  const { Bar, TimeChart } = await import("/ui/components/chart.js");
  const root = document.createElement("div");
  const series = [{ name, values: [1234, null] }, { name: "zero", values: [0, 0] }];
  const charts = ["lines", "bars"].map((kind) => TimeChart({ label: name, kind, times: [0, 60000], series }));
  render([charts, Bar({ value: 0, max: 0, text: name })], root);
  const texts = (selector) => [...root.querySelectorAll(selector)].map((element) => element.textContent);
  return [texts("img"), texts("th:nth-child(2), .chart-bar"), texts("td:nth-child(2)"), /NaN/.test(root.innerHTML)];
}"""


@pytest.fixture(scope="module")
def clouds(browser):
    """A server of its own, because an audit device records every request, and sync needs a fake cloud."""
    with running_stores_for_servers(["azure-kv"]) as (environment, stores), running_dev(environment) as server:
        yield API(server.address, server.token), stores["azure-kv"]


@pytest.fixture
def admin(open_tab, clouds) -> Tab:
    tab = open_tab(clouds[0].address, bypass_csp=True)
    tab.log_in(clouds[0].token)
    return tab


def export_csv(tab):
    with tab.page.expect_download() as download:
        tab.click("Export CSV")
    return list(csv.DictReader(io.StringIO(Path(download.value.path()).read_text("utf-8-sig"))))


def find_row(tab, text):
    return tab.page.get_by_role("row").filter(has_text=text)


def confirm(tab, action, name):
    tab.click(action)
    tab.page.get_by_label("to confirm").fill(name)
    tab.click(action)


def test_charts_escape_html_in_names_and_list_their_values_in_a_table(tab):
    assert tab.page.evaluate(DRAW_CHARTS, HOSTILE) == [[], [HOSTILE] * 3, ["–", "1,234"] * 2, False]


def test_usage_and_audit_pages_show_a_denied_request_and_escape_its_path(admin, clouds, tmp_path):
    api, page = clouds[0], admin.page
    with tempfile.TemporaryDirectory() as directory:  # a dev server may write below it
        admin.go("sys/audit-find")
        admin.click("Set up a device")
        admin.click("Enable a device")
        page.get_by_label("File path").fill(f"{directory}/audit.log")
        admin.click("Enable")
        expect(find_row(admin, "audit.log")).to_contain_text("Up to date")
        api.write("sys/mounts/=1+1", type="kv")
        api.write("sys/policies/acl/intern", policy=rule("=1+1/open", "read"))
        token = api.write("auth/token/create", policies=["intern"], display_name="intern")["auth"]["client_token"]
        path = "=1+1/<img,src=x>"
        assert [API(api.address, token).send("GET", one)[0] for one in (path, "=1+1/open")] == [403, 404]

        admin.go("sys/usage/callers")
        page.get_by_role("link", name="intern").click()
        admin.expect_text("2 requests, 1 denied, 0 over quota")
        expect(page.get_by_role("table", name="Busiest mounts")).to_contain_text("=1+1/")
        expect(page.get_by_role("table", name="Busiest paths")).to_contain_text(path)
        expect(page.locator("main .chart")).to_have_count(0)  # it would be almost empty
        admin.check_accessibility()
        assert "intern" in run_command(api, tmp_path, copy_as(admin)[0])
        admin.click("Growth")
        expect(page.get_by_role("table", name="Growth")).to_contain_text("Tokens auth/token/")
        admin.click("Denials")
        expect(find_row(admin, path)).to_contain_text("intern")
        assert [row["Path"] for row in export_csv(admin)] == [f"'{path}"]
        admin.click("Explain")
        admin.expect_title("Explain access")
        expect(page.locator("main .notice.danger")).to_be_visible()  # the administrator's own token is allowed

        admin.go("sys/audit-find")
        admin.fill("Path", "secret/")
        admin.click("Search")
        expect(page.get_by_label("Path", exact=True).and_(page.locator("input"))).to_have_value("secret/*")
        admin.go("sys/audit-find")
        admin.fill("Caller", "INTERN")
        admin.click("Search")
        expect(page.locator("tbody tr")).to_have_count(2)
        admin.expect_text("it has no earlier records")
        page.get_by_label("Result").select_option("Denied")
        admin.click("Search")
        expect(page.locator("tbody tr")).to_have_count(1)
        expect(find_row(admin, path)).to_contain_text("Denied")
        assert [(row["path"], row["result"]) for row in export_csv(admin)] == [(f"'{path}", "Denied")]
        admin.check_accessibility()
        admin.click("Explain")
        admin.expect_title("Explain access")
        expect(page.locator("main .notice.danger")).to_be_visible()

        group = 'control_group = { factor "ops" { identity { group_names = ["ops"]\n approvals = 1 } } }'
        api.write("sys/policies/acl/intern", policy=f'path "=1+1/held" {{ capabilities = ["read"]\n {group} }}')
        headers = {"X-Vault-Token": token, "X-Strongroom-Reason": "4711"}
        urllib.request.urlopen(urllib.request.Request(f"{api.address}/v1/=1+1/held", headers=headers)).close()
        wait_for(lambda: '"4711"' in Path(directory, "audit.log").read_text())
        admin.go("sys/audit-find?path=*&result=Held")
        expect(find_row(admin, "=1+1/held")).to_contain_text("Reason: 4711")
        assert [(row["result"], row["reason"]) for row in export_csv(admin)] == [("Held", "4711")]
        admin.click("Devices")
        confirm(admin, "Disable", "file")
        admin.expect_text("No audit device is enabled")
    assert api.read("sys/audit") == {}


def test_namespace_is_created_gets_a_quota_and_is_locked_and_deleted(admin, clouds):
    api, page, parent = clouds[0], admin.page, unique("shop")
    api.write(f"sys/namespaces/{parent}", custom_metadata={"owner": HOSTILE})
    admin.go("sys/namespaces/")
    admin.click("Create a namespace")
    page.get_by_label("Name", exact=True).fill(parent)
    admin.click("Create")
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    admin.go(f"sys/namespaces/{parent}")
    admin.expect_text(HOSTILE)
    admin.go(f"sys/namespaces/?namespace={parent}")
    admin.click("Create a namespace")
    page.get_by_label("Name", exact=True).fill("eu")
    admin.click("Create")
    admin.expect_title("eu")
    api.write(f"{parent}/eu/sys/mounts/kv", type="kv")
    admin.go("sys/namespaces/")
    admin.click(f"Namespaces in {parent}")
    admin.click("eu")
    admin.click("Edit limits")
    page.get_by_label("Storage").fill("1.5")
    page.get_by_label("Secrets engines").fill("1")
    expect(page.get_by_role("dialog")).to_contain_text("at or above its limit of mounts")
    admin.click("Save")
    admin.expect_text("1 of 1")
    assert api.read(f"{parent}/sys/quotas/namespace/eu")["max_bytes"] == 3 << 19
    admin.click("Lock")
    admin.click("Lock")
    admin.expect_text("shown only once")
    assert api.send("GET", f"{parent}/eu/sys/mounts")[0] == 503
    admin.check_accessibility()
    admin.click("Unlock")
    admin.click("Unlock")
    admin.expect_status("Unlocked eu")
    assert api.send("GET", f"{parent}/eu/sys/mounts")[0] == 200
    confirm(admin, "Delete", "eu")
    admin.expect_text("No namespaces here")
    page.get_by_role("link", name="Usage").click()
    expect(page.get_by_role("table", name="Callers")).to_contain_text("token of an ancestor namespace")
    assert api.read(f"{parent}/sys/namespaces/eu") is None


def test_a_failed_sync_shows_its_error_and_succeeds_on_retry(admin, clouds):
    (api, store), page = clouds, admin.page
    api.write("secret/data/db", data={"password": "p"})
    store.create_foreign("db", "another team's")
    admin.go("sys/sync/destinations/")
    admin.click("Add a destination")
    admin.click("Azure Key Vault")
    page.locator("main form input").first.fill("shop")
    for name, value in store.settings.items():
        page.locator(f"#field-{name}").fill(value)
    admin.click("Create")
    admin.expect_text("No secret is synced here")
    api.write("sys/sync/destinations/azure-kv/shop", secret_name_template="{{ .SecretPath }}")
    admin.click("Sync a secret")
    page.get_by_label("Path of the secret").fill("secret/db")
    admin.click("Sync")
    expect(find_row(admin, "secret/db")).to_contain_text("Failed")
    [status] = api.read("sys/sync/destinations/azure-kv/shop/associations")["associated_secrets"].values()
    admin.expect_text(status["error"])
    assert store.settings["client_secret"] not in page.content()
    admin.check_accessibility()
    store.erase("db")
    admin.click("Retry")
    expect(find_row(admin, "secret/db")).to_contain_text("Synced")
    admin.go("sys/sync/destinations/")
    expect(find_row(admin, "shop")).to_contain_text("1 synced")
    admin.click("shop")
    store.cloud.is_down = True
    admin.click("Stop syncing")
    admin.click("Stop syncing")
    expect(find_row(admin, "secret/db")).to_contain_text("Removal failed")
    expect(page.get_by_role("button", name="Retry")).to_have_count(0)  # it would send the secret again
    admin.click("Delete")
    admin.click("Delete")
    admin.expect_text("No destinations")
    assert store.read_values() == {"db": '{"password":"p"}'}


def test_a_token_that_may_only_read_is_offered_no_changes(tab, api):
    name = unique("team")
    api.write(f"sys/namespaces/{name}")
    paths = ("namespaces/*", "usage/*", "sync/*", "audit", "ha-status")
    tab.switch_token(api.create_token("".join(rule(f"sys/{path}", "read", "list", "sudo") for path in paths)))
    for route in ("namespaces/", f"namespaces/{name}", "sync/destinations/", "audit", "ha-status", "usage/stale"):
        tab.go(f"sys/{route}")
        assert set(tab.page.locator("main button").all_inner_texts()) - {""} == {"Copy as"}, route
    api.send("DELETE", f"sys/namespaces/{name}")


def test_new_namespace_name_cannot_inject_the_path_of_another_endpoint(tab, api):
    other = api.create_namespace().namespace
    tab.go("sys/namespaces/")
    tab.click("Create a namespace")
    field = tab.page.get_by_role("dialog").get_by_label("Name")
    field.fill(f"api-lock/lock/{other}")
    tab.click("Create")
    assert field.evaluate("(input) => input.validity.patternMismatch")
    assert not api.read(f"sys/namespaces/{other}")["locked"]
    tab.click("Cancel")
