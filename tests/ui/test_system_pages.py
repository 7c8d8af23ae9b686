"""The pages of the takeover, the plugin catalog and webhooks."""

import json

import pytest
from playwright.sync_api import expect
from support.fakes.plugin import install_fake_plugin
from support.harness.clients.browser import API
from support.harness.clients.ui_commands import copy_as, run_command
from support.harness.clusters.cluster import running_cluster
from support.samples.ui.showcase import build_takeover
from support.servers.webhook_receiver import CREDENTIAL, is_signed_with

HOSTILE_PATH = "=cmd|<img src=x>/"


@pytest.fixture(scope="module")
def plugin_directory(tmp_path_factory):
    return tmp_path_factory.mktemp("binaries")


@pytest.fixture(scope="module")
def node_api(browser, plugin_directory, tmp_path_factory):
    extra = f'ui = true\nplugin_directory = "{plugin_directory}"\n'
    with running_cluster(tmp_path_factory.mktemp("node"), 1, extra=extra) as cluster:
        yield API(cluster.leader().address, cluster.token)


def test_takeover_page_is_offered_only_after_a_takeover_and_activates_after_confirmation(tab, open_tab, api):
    tab.go("sys/takeover")
    tab.expect_text("No takeover created this cluster")
    expect(tab.page.locator(".sidebar a", has_text="Takeover")).to_have_count(0)
    takeover = build_takeover(HOSTILE_PATH)

    def activate(route):
        takeover.update(state="active", activated_at="2026-01-03T03:04:05Z")
        route.fulfill(status=204)

    tab = open_tab(bypass_csp=True)
    tab.page.route("**/v1/sys/takeover", lambda route: route.fulfill(json={"data": takeover}))
    tab.page.route("**/v1/sys/takeover/activate", activate)
    tab.log_in(api.token)
    tab.page.get_by_text("Administration").click()
    tab.page.get_by_role("link", name="Takeover").click()
    tab.expect_text(HOSTILE_PATH)
    tab.expect_text("and 5 more in the CSV file")
    tab.check_accessibility()
    with tab.page.expect_download() as download:
        tab.click("Export CSV")
    lines = download.value.path().read_text().splitlines()
    assert len(lines) == 27
    assert lines[1].lstrip('"').startswith(f"'{HOSTILE_PATH}")
    tab.click("Activate the cluster")
    expect(tab.page.locator("dialog")).to_contain_text("revokes 15 leases")
    tab.click("Activate")
    expect(tab.page.get_by_role("alert")).to_be_visible()
    assert takeover["state"] == "held"
    tab.page.get_by_label("to confirm").fill("activate")
    tab.click("Activate")
    tab.expect_text("Activated")
    expect(tab.page.get_by_role("button", name="Activate the cluster")).to_have_count(0)


def test_takeover_page_shows_the_report_of_a_recovery(open_tab, api, tmp_path):
    time = "2026-01-02T03:04:05Z"
    report = {
        "origin": "recovery", "state": "held", "converted_at": time, "activated_at": None,
        "source": {"snapshot": "s3://bucket/a.snap"}, "recovered": {"time": time}, "later": {"time": time},
        "revoked": {"tokens": 2, "certificates": 1}, "warnings": ["an earlier snapshot was used"],
        "rotated_credentials": [{"path": "database/config/pg"}], "missing_keys": [], "unrevoked_leases": [],
        "later_changes": [{"path": HOSTILE_PATH, "operation": "deleted"}],
        "credentials": {"kept": ["auth/userpass/users/later"], "changed": []},
    }  # fmt: skip
    tab = open_tab(bypass_csp=True)
    tab.page.route("**/v1/sys/takeover", lambda route: route.fulfill(json={"data": report}))
    tab.log_in(api.token)
    tab.go("sys/takeover")
    for text in (HOSTILE_PATH, "database/config/pg", "2 tokens, 1 certificate", "an earlier snapshot was used"):
        tab.expect_text(text)
    expect(tab.page.locator(".backups-outcome")).to_have_text("Created later, and keptauth/userpass/users/later")
    tab.check_accessibility()
    cli, _, _ = copy_as(tab, "Activate the cluster")
    assert cli == "strongroom operator activate -yes"
    assert "/v1/sys/takeover/activate" in run_command(api, tmp_path, f"{cli} -output-curl-string")
    tab.click("Activate the cluster")
    expect(tab.page.locator("dialog")).to_contain_text("Stop the old cluster for good")


def test_backups_page_says_how_to_back_up_a_storage_without_snapshots(tab):
    tab.go("sys/storage/raft/snapshot-auto/")
    tab.expect_text("stop the server and copy its directory")


def test_plugin_is_registered_from_its_file_pinned_and_deregistered_by_version(open_tab, node_api, plugin_directory):
    binary = install_fake_plugin(plugin_directory, "vault-plugin-secrets-acme")
    path = "sys/plugins/catalog/secret/acme"
    tab = open_tab(node_api.address, bypass_csp=True)
    tab.log_in(node_api.token, "sys/plugins/catalog")
    tab.click("Register a plugin")
    tab.page.locator("input[type=file]").set_input_files(plugin_directory / binary.command)
    expect(tab.page.get_by_label("SHA-256")).to_have_value(binary.sha256)
    tab.page.get_by_text("Version, arguments").click()
    tab.page.get_by_label("Arguments").fill("secret")
    tab.page.get_by_label("Environment").fill("PLUGIN_VERSION=v1.0.0")
    tab.check_accessibility()
    tab.click("Register")
    tab.expect_status("Registered acme")
    node_api.write("sys/mounts/acme-prod", type="acme")
    node_api.write(path, command=binary.command, sha256=binary.sha256, args=["secret"], version="v1.1.0")
    tab.go("sys/plugins/catalog")
    old_row, new_row = (tab.page.get_by_role("row").filter(has_text=version) for version in ("v1.0.0", "v1.1.0"))
    expect(old_row).to_contain_text("acme-prod/")
    tab.click("Pin acme v1.1.0")
    tab.click("Pin")
    expect(new_row).to_contain_text("acme-prod/")
    assert node_api.read("sys/plugins/pins/secret/acme")["version"] == "v1.1.0"
    expect(tab.page.get_by_role("button", name="Deregister acme v1.1.0")).to_have_count(0)
    tab.check_accessibility()
    tab.click("Deregister acme v1.0.0")
    tab.click("Deregister")
    expect(old_row).to_have_count(0)
    assert [bool(node_api.read(f"{path}?version={version}")) for version in ("v1.0.0", "v1.1.0")] == [False, True]


def test_webhook_signs_with_the_secret_that_is_shown_and_keeps_its_url_when_edited(open_tab, node_api, receiver):
    tab = open_tab(node_api.address, bypass_csp=True)
    tab.log_in(node_api.token, "sys/events/webhooks/")
    tab.click("Add a webhook")
    for label, text in {"Name": "siem", "URL": receiver.url, "Events": "control-group/*"}.items():
        tab.page.get_by_label(label, exact=True).fill(text)
    assert CREDENTIAL not in tab.page.content()
    tab.click("Save webhook")
    tab.click("Reveal signing secret")
    secret = tab.page.locator("dd pre").inner_text()
    tab.check_accessibility()
    tab.click("Copy signing secret")
    tab.click("Edit siem")
    tab.page.get_by_label("Events").fill("control-group/*, <b>/*")
    tab.click("Save webhook")
    tab.expect_text("<b>/*")
    tab.click("Send a test")
    tab.expect_status("siem accepted the test event")
    assert json.loads(receiver.requests[-1].body)["type"] == "webhook/test"
    assert is_signed_with(receiver.requests[-1], secret)
    tab.click("Rotate the secret of siem")
    tab.page.get_by_label("Overlap").fill("0")
    tab.click("Rotate")
    receiver.status = 500
    tab.click("Send a test")
    tab.expect_status("did not accept")
    assert not is_signed_with(receiver.requests[-1], secret)
