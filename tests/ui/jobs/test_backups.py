"""Backups and drills. A drill changes the leader and a restore replaces all data, so they have a cluster of their own."""

import re
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect
from support.fakes.gcp.storage import running_gcs
from support.harness.clients.browser import API
from support.harness.clients.ui_user import User
from support.harness.clusters.cluster import running_cluster

from strongroom_cluster.archive.unpack import ArchiveKeysMismatch
from strongroom_node.backup.snapshots.restore_keys import explain_mismatch

SNAPSHOT = "sys/storage/raft/snapshot"
PAGE = f"{SNAPSHOT}-auto/"


@pytest.fixture
def cluster(browser, tmp_path):
    with running_cluster(tmp_path, extra="ui = true\n") as started:
        yield started


def test_operator_schedules_a_snapshot_sees_it_verified_and_runs_a_drill(open_tab, cluster):
    api = API(cluster.standbys()[0].address, cluster.token)
    user = User(open_tab(api.address, bypass_csp=True), api)
    user.tab.allow("status of 50")
    user.tab.log_in(api.token)
    with user.clicking_at_most(10):
        user.click("Backups and drills")
        user.click("Add a schedule")
        user.click("Save schedule")
        expect(user.page.get_by_role("row").filter(has_text="daily")).to_contain_text("Needs attention")
        user.click("Run a drill")
        user.click("Start the drill")
        outcome = user.page.locator(".notice").filter(has_text=re.compile("^(Passed|Failed)"))
        # A busy machine can cause a long gap, but never a lost write.
        expect(outcome).to_have_text(
            re.compile(r"^(Passed: all \d+ .*|Failed:( \w+ stopped for [^,]+, longer than 5 s\.)+)$")
        )
    assert api.read(f"{PAGE}status/daily")["verified_result"] == "good"
    drill = api.read("sys/drill")["latest"]
    assert (drill["state"], drill["mount"]) == ("completed", "")
    user.tab.expect_text(f"{drill['successor']} took over from {drill['node']}")
    user.page.get_by_text("Show as a table").click()
    expect(user.page.get_by_role("table", name="Requests per second")).to_contain_text("Writes")
    user.tab.check_accessibility()


@pytest.mark.parametrize("is_exact", [False, True])
def test_snapshot_is_restored_on_a_page_that_a_standby_serves(open_tab, cluster, is_exact):
    api = API(cluster.standbys()[0].address, cluster.token)
    token = cluster.root(cluster.leader(), "POST", "auth/token/create", {}).body["auth"]["client_token"]
    snapshot = cluster.root(cluster.leader(), "GET", "sys/storage/raft/snapshot").raw
    api.write("auth/token/revoke", token=token)
    api.write("sys/policies/acl/later<b>", policy="# not saved")
    tab = open_tab(api.address, bypass_csp=True)
    tab.allow("status of 50")
    tab.log_in(api.token, PAGE)
    tab.page.locator("input[type=file]").set_input_files({"name": "good.snap", "mimeType": "", "buffer": snapshot})
    tab.page.get_by_label("Restore exactly").set_checked(is_exact)
    tab.click("Restore this snapshot")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text("passwords work again" if is_exact else "logs nobody out")
    lists = [] if is_exact else ["Younger than the snapshot, and keptsys/policies/acl/later<b>"]
    expect(dialog.locator(".backups-outcome")).to_have_text(lists)
    tab.check_accessibility()
    tab.page.get_by_label("to confirm").fill("restore")
    tab.click("Restore")
    tab.expect_status("Restored good.snap")
    assert cluster.leader().request("GET", "auth/token/lookup-self", token=token).status == (200 if is_exact else 403)
    assert (api.read("sys/policies/acl/later<b>") is None) == is_exact
    expect(tab.page.get_by_role("button", name="Restore this snapshot")).to_have_count(0)  # the page has reloaded
    tab.expect_text("Snapshot files")
    expect(tab.page.locator("section", has_text="Latest restore").locator(".backups-outcome")).to_have_text(lists)
    expect(tab.page.get_by_text("A restore logs nobody out")).to_have_count(0)
    tab.check_accessibility()


def test_dry_run_rejects_a_snapshot_that_is_no_ancestor_and_explains_an_exact_restore(open_tab, browser, tmp_path):
    with running_cluster(tmp_path, 1, extra="ui = true\n") as cluster:
        node = cluster.leader()
        api = API(node.address, cluster.token)
        earlier = cluster.root(node, "GET", SNAPSHOT).raw
        api.write("sys/policies/acl/later", policy="# only in the later snapshot")
        later = cluster.root(node, "GET", SNAPSHOT).raw
        assert node.request("PUT", f"{SNAPSHOT}?exact=true", earlier, token=cluster.token).status == 204
        tab = open_tab(api.address)
        tab.allow("status of 50", "status of 400")
        tab.log_in(api.token, PAGE)
        tab.page.locator("input[type=file]").set_input_files({"name": "later.snap", "mimeType": "", "buffer": later})
        tab.click("Restore this snapshot")
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text(re.compile("does not descend.*-exact is Restore exactly. Revoked credentials"))
        expect(dialog).not_to_contain_text("curl")
        expect(dialog.get_by_role("button", name="Restore")).to_have_count(0)
        tab.click("Back")
        tab.page.get_by_label("Restore exactly").check()
        tab.click("Restore this snapshot")
        expect(dialog).to_contain_text("so it starts on hold")
        assert api.read("sys/policies/acl/later") is None
        tab.page.get_by_label("to confirm").fill("restore")
        tab.click("Restore")
        tab.expect_status("so it is on hold")
        assert api.read("sys/policies/acl/later")


def test_restore_without_a_dry_run_is_offered_and_a_long_report_is_exported(open_tab, browser, tmp_path):
    with running_cluster(tmp_path, 1, extra="ui = true\n") as cluster:
        api = API(cluster.leader().address, cluster.token)
        snapshot = cluster.root(cluster.leader(), "GET", SNAPSHOT).raw
        tab = open_tab(api.address)
        tab.allow("status of 400")
        old_error = {"errors": ["failed to decode JSON input: expected an object"]}  # that of 0.10.0
        tab.page.route("**/raft/snapshot-preview", lambda route: route.fulfill(status=400, json=old_error))
        report = {"restored_at": "2026-01-02T03:04:05Z", "snapshot_created": ""}
        report["kept"] = [f"kv{number}/" for number in range(103)]
        tab.page.route("**/raft/snapshot-report", lambda route: route.fulfill(json={"data": report}))
        tab.log_in(api.token, PAGE)
        tab.expect_text("and 3 more in the CSV file")
        with tab.page.expect_download() as download:
            tab.click("Export CSV")
        assert "kv102/" in download.value.path().read_text()
        tab.page.locator("input[type=file]").set_input_files({"name": "good.snap", "mimeType": "", "buffer": snapshot})
        tab.click("Restore this snapshot")
        expect(tab.page.get_by_role("dialog")).to_contain_text("There is no dry run to show")
        expect(tab.page.get_by_label("to confirm")).to_be_visible()


def test_restore_that_needs_force_offers_it(open_tab, cluster):
    api = API(cluster.standbys()[0].address, cluster.token)
    token = cluster.root(cluster.leader(), "POST", "auth/token/create", {}).body["auth"]["client_token"]
    snapshot = cluster.root(cluster.leader(), "GET", "sys/storage/raft/snapshot").raw
    api.write("auth/token/revoke", token=token)
    tab = open_tab(api.address)
    tab.allow("status of 50", "status of 400")
    rejection = {"errors": [explain_mismatch(ArchiveKeysMismatch(is_unwrapped=True), has_auto_unseal=True)]}
    tab.page.route("**/raft/snapshot-preview", lambda route: route.fulfill(status=400, json=rejection))
    tab.log_in(api.token, PAGE)
    tab.page.locator("input[type=file]").set_input_files({"name": "good.snap", "mimeType": "", "buffer": snapshot})
    tab.click("Restore this snapshot")
    tab.expect_text("was not restored: the snapshot belongs to another cluster")
    tab.click("Restore with its own keys")
    tab.page.get_by_label("to confirm").fill("restore")
    tab.click("Restore")
    tab.expect_status("Restored good.snap")
    assert cluster.leader().request("GET", "auth/token/lookup-self", token=token).status == 403


def test_schedule_with_a_bucket_is_added_after_its_test_fails_once_and_is_edited(open_tab, cluster):
    api = API(cluster.standbys()[0].address, cluster.token)
    user = User(open_tab(api.address, bypass_csp=True), api)
    user.tab.allow("status of 400", "status of 404")
    user.tab.log_in(api.token, PAGE)
    with running_gcs() as gcs:
        user.click("Add a schedule")
        user.choose("Storage", "Google Cloud Storage")
        user.type("Bucket", "missing")
        user.type("Endpoint", gcs.address)
        user.click("Save schedule")
        expect(user.page.get_by_role("dialog")).to_contain_text("the bucket does not exist")
        user.tab.check_accessibility()
        user.type("Bucket", bucket := gcs.create_bucket())
        user.click("Save schedule")
        row = user.page.get_by_role("row").filter(has_text="daily")
        expect(row).to_contain_text("Verified")
        expect(row).to_contain_text(f"gs://{bucket}/snapshots/")
    config = api.read(f"{PAGE}config/daily")
    user.click("Edit daily")  # while the bucket is down
    user.type("Snapshots to retain", "2")
    user.click("Save schedule")
    user.tab.expect_status("Saved the schedule")
    assert api.read(f"{PAGE}config/daily") == {**config, "retain": 2}


def test_schedule_is_edited_and_deleted_and_stopping_a_drill_removes_its_temporary_mount(open_tab, cluster):
    api = API(cluster.standbys()[0].address, cluster.token)
    schedule = {"interval": 5400, "retain": 3, "storage_type": "local", "path_prefix": "a", "local_max_space": 2**30}
    schedule["file_prefix"] = "nightly"  # the form does not show it
    api.write(f"{PAGE}config/often", **schedule)
    user = User(open_tab(api.address, bypass_csp=True), api)
    user.tab.allow("status of 50", "status of 404")
    user.tab.log_in(api.token, PAGE)
    user.click("Edit often")
    user.type("Snapshots to retain", "2")
    user.click("Save schedule")
    user.tab.expect_status("Saved the schedule")
    assert api.read(f"{PAGE}config/often") == {**schedule, "retain": 2, "archive_log": False, "archive_interval": 5}
    user.click("Delete often")
    user.click("Delete")
    user.tab.expect_text("No snapshots are scheduled")
    user.click("Run a drill")
    user.choose("Fault", "Silence, as of a frozen host")
    user.type("Seconds of silence", "30")
    user.tab.check_accessibility()
    user.click("Start the drill")
    expect(user.page.locator("[aria-current=step]")).to_contain_text("Fault")
    user.click("Home")
    user.click("Stop")

    def is_removed():
        status, response = api.send("GET", "sys/drill")
        return status == 200 and not response["data"]["latest"]["mount"]

    cluster.wait(is_removed, "the temporary mount is removed")
    assert api.read("sys/drill")["latest"]["seconds"] == 30


def test_page_shows_the_recoverable_period_the_seals_and_the_last_recovery_drill(open_tab, browser, tmp_path):
    with running_cluster(tmp_path, 1, extra="ui = true\n") as cluster:
        api = API(cluster.leader().address, cluster.token)
        tab = open_tab(api.address, bypass_csp=True)
        tab.log_in(api.token, PAGE)
        section = tab.page.locator("section", has_text="Disaster recovery")
        expect(section).to_contain_text(re.compile("depends on one key.*Healthy static.*Last recovery drillNone"))

        schedule = {"interval": "24h", "storage_type": "local", "path_prefix": "a", "local_max_space": "1GB"}
        api.write(f"{PAGE}config/daily", **schedule, archive_log=True)
        cluster.wait(lambda: api.read(f"{PAGE}status/daily")["verified_result"], "the first snapshot exists")
        result = {"schedule": "daily", "loss_window_seconds": 5.04, "recovery_seconds": 12.3}
        result |= {"recovered_with": ['seal "main"'], "problems": ['seal "<b>hsm": cannot decrypt']}
        api.write("sys/drill/recovery", id=api.write("sys/drill/recovery/marker")["data"]["id"], **result)
        assert any("the recovery drill of" in problem for problem in api.read(f"{PAGE}status/daily")["problems"])
        drills = api.read("sys/drill/recovery")
        drills["schedules"] |= {"new": None, "offsite": drills["latest"] | {"passed": True, "problems": []}}
        tab.page.route("**/v1/sys/drill/recovery", lambda route: route.fulfill(json={"data": drills}))
        status = api.send("GET", "sys/seal-backend-status")[1]
        status["backends"].append(status["backends"][0] | {"name": "hsm", "healthy": False})
        tab.page.route("**/v1/sys/seal-backend-status", lambda route: route.fulfill(json=status))
        tab.go("")
        for title, state in (("Depend on more than one key", "Done"), ("Run a recovery drill", "To do")):
            item = tab.page.locator(".home-checklist li", has_text=title)
            expect(item.locator(".home-check")).to_have_attribute("aria-label", state)
        tab.go(PAGE)
        for text in (
            "Not confirmed daily: ",
            "Unhealthy hsm",
            "Failed daily",
            "None new",
            "Passed offsite",
            "Loss window 5.0 s",
            "<b>hsm",
            "/snapshots/a'",
        ):
            expect(section).to_contain_text(text)
        expect(section).not_to_contain_text("depends on one key")
        bars = section.get_by_role("img", name="Recoverable").locator("span")
        expect(bars).to_have_count(1)

        times = [(datetime.now(UTC) - timedelta(days=days)).isoformat() for days in (8, 4, 3, 1)]
        broken = api.read(f"{PAGE}status/daily") | {"result": "bad", "problems": ["a segment is missing"]}
        broken["recoverable_periods"] = [{"from": times[0], "to": times[1]}, {"from": times[2], "to": times[3]}]
        tab.page.route("**/v1/**/status/daily", lambda route: route.fulfill(json={"data": broken}))
        tab.go("")
        tab.go(PAGE)
        expect(section).to_contain_text(re.compile("Not recoverable daily.*2 separate periods"))
        tab.expect_text("a segment is missing")
        first, second = (bar.bounding_box() for bar in bars.all())
        assert second["width"] == pytest.approx(first["width"] / 2, abs=2)
        assert second["x"] - first["x"] == pytest.approx(first["width"] * 5 / 4, abs=2)
        tab.check_accessibility()
