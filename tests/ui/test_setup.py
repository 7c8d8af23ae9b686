"""A new node, from its initialization to a restored snapshot."""

import functools
from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clusters.cluster import SHAMIR, STATIC_SEAL, Cluster
from support.harness.clusters.ui_cluster import submit_share

INITIALIZE = """
initialize "administrator" {{
  request "token" {{
    operation = "update"
    path      = "auth/token/create-orphan"
    data      = {{ id = "administrator", policies = ["root"] }}
  }}
}}
"""


def download(tab, button):
    with tab.page.expect_download() as started:
        tab.click(button)
    return started.value.path()


@pytest.fixture
def start_node(browser, open_tab, tmp_path):
    """Start a node that is not initialized, and return a tab that shows it, and its cluster."""
    with ExitStack() as stack:

        def start(seal):
            cluster = stack.enter_context(closing(Cluster(tmp_path, 1, seal, extra="ui = true\n")))
            cluster.start(cluster["n0"])
            tab = open_tab(cluster["n0"].address, bypass_csp=True)
            stack.callback(tab.page.close)
            tab.load()
            return tab, cluster

        yield start


def test_downloaded_shares_unseal_a_new_node_after_the_unseal_progress_is_reset(start_node):
    tab, cluster = start_node(SHAMIR)
    tab.fill("Key shares", "3")
    tab.fill("Threshold", "2")
    tab.click("Initialize")
    shares = [download(tab, f"Download share {number}").read_text().strip() for number in (1, 2, 3)]
    assert not any(share in tab.page.content() for share in shares)
    tab.check_accessibility()
    tab.click("Continue to unseal")
    expect(tab.page.locator("dialog")).to_contain_text("You have not copied")
    tab.click("Cancel")
    token = download(tab, "Download root token").read_text().strip()
    tab.click("Continue to unseal")
    submit_share(tab, shares[0])
    tab.click("Start over")
    tab.click("Discard the shares")
    tab.expect_text("0 of 2 shares")
    submit_share(tab, shares[1])
    tab.expect_text("1 of 2 shares")
    submit_share(tab, shares[2])
    tab.expect_text("This node is now unsealed")
    assert API(cluster.leader().address, token).read("auth/token/lookup-self")["policies"] == ["root"]


def test_init_keys_stay_visible_after_auto_unseal_and_a_downloaded_snapshot_is_restored(start_node):
    tab, cluster = start_node(STATIC_SEAL)
    tab.click("Initialize")
    tab.expect_text("Save the keys")  # also a step's label, which shows before init ends
    expect(tab.page.get_by_role("button", name="Download root token")).to_be_visible()
    assert not tab.page.evaluate("import('/ui/session.js').then((module) => module.refreshSeal())")["sealed"]
    api = API(cluster.leader().address, download(tab, "Download root token").read_text().strip())
    assert api.send("GET", "sys/seal-status")[1]["recovery_unseal"]
    tab.click("Continue to log in")
    tab.click("Continue")
    expect(tab.page.get_by_label("Token", exact=True)).to_be_visible()
    api.write("sys/policies/acl/before", policy="# saved")
    tab.log_in(api.token, "sys/storage/raft/snapshot-auto/")
    snapshot = download(tab, "Download a snapshot").read_bytes()
    for name in ("before", "after"):
        api.write(f"sys/policies/acl/{name}", policy="# not saved")

    def choose(name, content):
        tab.page.locator("input[type=file]").set_input_files({"name": name, "mimeType": "", "buffer": content})

    choose("<b>cut.snap", snapshot[:-100])
    tab.expect_text("<b>cut.snap did not pass")
    expect(tab.page.get_by_role("button", name="Restore this")).to_have_count(0)
    choose("good.snap", snapshot)
    tab.expect_text("good.snap can be restored")
    tab.check_accessibility()
    tab.click("Restore this snapshot")
    tab.page.get_by_label("to confirm").fill("restore")
    tab.click("Restore")
    tab.expect_status("Restored good.snap")
    assert api.read("sys/policies/acl/before")["policy"] == "# saved"
    assert api.read("sys/policies/acl/after")["policy"] == "# not saved"


def test_recovery_keys_unseal_a_node_whose_seal_has_failed(start_node):
    tab, cluster = start_node(STATIC_SEAL)
    tab.page.goto("about:blank")  # requests to the stopped node would count as problems
    node = cluster["n0"]
    body = {"recovery_shares": 2, "recovery_threshold": 2, "recovery_unseal": True}
    shares = node.request("PUT", "sys/init", body=body).body["recovery_keys"]
    cluster.wait(lambda: cluster.health(node) == 200, "the node is active")
    cluster.stop(node)
    cluster.seal = STATIC_SEAL.format(key="00" * 32)
    cluster.start(node)
    tab.load()
    tab.expect_text("the recovery keys can unseal this node")
    tab.check_accessibility()
    submit_share(tab, shares[0])
    tab.expect_text("1 of 2 shares")
    submit_share(tab, shares[1])
    tab.expect_text("This node is now unsealed")


def cut_request(route, *, sends_keys):
    if sends_keys and "keys" not in route.request.post_data_json:
        route.fallback()
        return
    if not sends_keys:
        route.fetch()
    route.abort()


def test_home_page_leads_to_the_first_recovery_keys(start_node):
    tab, cluster = start_node(STATIC_SEAL + INITIALIZE)
    node = cluster.leader()
    tab.page.goto("about:blank")
    tab.log_in("administrator")
    tab.expect_text("Production checklist")
    expect(tab.page.locator(".home-checklist li:not(.ok):not(:has(a))")).to_have_count(0)
    tab.page.locator("[data-code=no_recovery_keys]").get_by_role("link", name="Create recovery keys").click()
    tab.fill("Key shares", "3")
    tab.fill("Threshold", "2")
    tab.check_accessibility()
    tab.allow("Failed to load resource")
    for sends_keys in (False, True):  # lose the response with the keys, and then the request that verifies them
        tab.page.route("**/v1/sys/rotate/recovery/init", functools.partial(cut_request, sends_keys=sends_keys))
        tab.click("Create recovery keys")
        expect(tab.page.locator("form .notice.danger")).to_be_visible()
        if sends_keys:
            tab.expect_text("has not confirmed yet")
        tab.page.unroute_all()
        assert node.request("GET", "sys/seal-status").body["n"] == 0
    tab.click("Activate the keys")
    expect(tab.page.locator("main form")).to_have_count(0)
    shares = [download(tab, f"Download share {number}").read_text().strip() for number in (1, 2, 3)]
    assert not any(share in tab.page.content() for share in shares)
    tab.go("")
    tab.expect_text("no snapshots are scheduled")
    expect(tab.page.locator(".problems")).not_to_contain_text("recovery keys")
    tab.go("sys/rotate/recovery/init")
    tab.expect_text("Replacing them needs 2 of the 3 shares")
    tab.page.goto("about:blank")
    assert node.request("GET", "sys/seal-status").body["recovery_unseal"]
    API(node.address, "administrator").write("sys/seal")
    assert [node.request("PUT", "sys/unseal", {"key": share}).body["sealed"] for share in shares[:2]] == [True, False]
