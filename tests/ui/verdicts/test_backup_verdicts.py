"""The backup page and the audit search of a real cluster say what the server and the CLI say."""

import re
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.clusters.ui_cluster import running_ui_cluster

PAGE = "sys/storage/raft/snapshot-auto/"
SCHEDULE = {"interval": "150m", "retain": 3, "storage_type": "local", "local_max_space": "1GB"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("verdicts")


@pytest.fixture(scope="module")
def cluster(browser, folder):
    with running_ui_cluster(folder) as started:
        yield started


@pytest.fixture
def api(cluster):
    return API(cluster.standbys()[0].address, cluster.token)


@pytest.fixture
def tab(open_tab, api):
    opened = open_tab(api.address)
    opened.allow("status of 50")
    opened.log_in(api.token)
    return opened


@pytest.fixture
def name(api):
    """The name of a new local schedule."""
    created = unique("daily")
    api.write(f"{PAGE}config/{created}", **SCHEDULE, path_prefix=created)
    yield created
    api.send("DELETE", f"{PAGE}config/{created}")


def find_row(tab, name):
    return tab.page.get_by_role("row").filter(has_text=name)


def wait_until_recoverable(cluster, api, name):
    def is_recoverable():
        status, response = api.send("GET", f"{PAGE}status/{name}?check=true")
        return status == 200 and response["data"]["recovery_result"] == "good"

    cluster.wait(is_recoverable, "the backup is recoverable")
    return api.read(f"{PAGE}status/{name}")


def test_backup_in_the_storage_directory_needs_attention_and_its_interval_is_exact(tab, cluster, api, name):
    wait_until_recoverable(cluster, api, name)
    tab.go(PAGE)
    expect(find_row(tab, name)).to_contain_text(re.compile("Needs attention.*would be lost with it"))
    expect(find_row(tab, name)).to_contain_text("Every 2 hours 30 minutes")


def test_snapshot_that_a_new_leader_cannot_see_or_replace_is_not_called_verified(tab, cluster, api, name):
    path = Path(wait_until_recoverable(cluster, api, name)["last_snapshot_url"].removeprefix("file://"))
    tab.go(PAGE)
    leader = cluster.leader()
    successor = next(node for node in cluster.standbys() if node.address != api.address)
    obstacles = [node.data / path.parent.relative_to(leader.data) for node in cluster.standbys()]
    for obstacle in obstacles:  # a file in place of the directory
        obstacle.parent.mkdir(exist_ok=True)
        obstacle.touch()
    cluster.activate(successor)
    path.unlink()
    expect(find_row(tab, name).locator(".badge").first).to_have_text(re.compile("Not (confirmed|recoverable)"))
    expect(tab.page.locator("section", has_text="Disaster recovery")).to_contain_text(re.compile(f"Not \\w+ {name}"))


def test_verified_snapshot_is_not_green_while_the_server_cannot_confirm_a_recovery(tab, cluster, api, name):
    problem = "the active node has not seen the latest snapshot"
    status = wait_until_recoverable(cluster, api, name) | {"result": "unknown", "problems": [problem]}
    assert status["verified_result"] == "good"
    tab.page.route(f"**/status/{name}", lambda route: route.fulfill(json={"data": status}))
    tab.go(PAGE)
    expect(find_row(tab, name)).to_contain_text(re.compile(f"Not confirmed.*{problem}"))


def test_verdict_has_the_time_of_its_check_and_a_repaired_defect_is_not_shown_as_current(tab, cluster, api, name):
    first_url = wait_until_recoverable(cluster, api, name)["last_snapshot_url"]
    Path(first_url.removeprefix("file://")).unlink()
    status = wait_until_recoverable(cluster, api, name)
    assert "is missing" in status["last_defect"]
    tab.go(PAGE)
    recovery = tab.page.locator("section", has_text="Disaster recovery")
    assert "is missing" not in tab.page.inner_text("main")
    expect(find_row(tab, name)).to_contain_text(f"has been repaired: the snapshot {first_url} was missing")
    expect(recovery).to_contain_text("has been repaired")
    expect(find_row(tab, name).locator("p", has_text="Checked").locator("time")).to_have_count(1)


def test_failed_retention_is_shown_once_and_beside_its_schedule(tab, cluster, api, name):
    status = wait_until_recoverable(cluster, api, name) | {"last_retention_error": "access denied"}
    response = {"data": status, "warnings": ["expired backups were not deleted: access denied"]}
    tab.page.route(f"**/status/{name}", lambda route: route.fulfill(json=response))
    tab.go(PAGE)
    expect(tab.page.locator("section", has_text="Disaster recovery")).to_contain_text("not deleted: access denied")
    expect(tab.page.get_by_text("access denied")).to_have_count(1)


def test_edit_of_a_schedule_keeps_a_colleagues_change_across_a_failover(tab, cluster, api, name):
    tab.go(PAGE)
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Snapshots to retain").fill("5")
    api.write(f"{PAGE}config/{name}", interval="6h", local_max_space="2GB")
    cluster.activate(next(node for node in cluster.standbys() if node.address != api.address))
    tab.click("Save schedule")
    tab.expect_status("Saved the schedule")
    config = api.read(f"{PAGE}config/{name}")
    assert (config["interval"], config["local_max_space"], config["retain"]) == (21_600, 2 * 10**9, 5)


@pytest.mark.parametrize(
    ("method", "message", "retain"),
    [("POST", "“Snapshots to retain” is now “9”", 9), ("DELETE", "was deleted in the meantime", None)],
)
def test_edit_of_a_schedule_is_rejected_if_it_would_undo_a_colleagues_change(tab, api, name, method, message, retain):
    tab.go(PAGE)
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Snapshots to retain").fill("5")
    api.send(method, f"{PAGE}config/{name}", {"retain": 9})
    tab.click("Save schedule")
    expect(tab.page.get_by_role("alert")).to_contain_text(message)
    assert (api.read(f"{PAGE}config/{name}") or {}).get("retain") == retain
    if retain:
        tab.click("Overwrite with my value")
        tab.expect_status("Saved the schedule")
        assert api.read(f"{PAGE}config/{name}")["retain"] == 5


def test_edit_of_a_destination_is_not_written_onto_a_colleagues_other_storage(tab, api, name):
    tab.go(PAGE)
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Space limit").fill("2GB")
    stored = api.read(f"{PAGE}config/{name}")
    url = f"**/config/{name}"
    tab.page.route(url, lambda route: route.fulfill(json={"data": stored | {"storage_type": "aws-s3"}}))
    tab.click("Save schedule")
    expect(tab.page.get_by_role("alert")).to_contain_text("got another storage in the meantime")
    tab.page.unroute(url)


def test_back_up_now_downloads_a_snapshot_or_updates_the_log_archive(tab, cluster, api, name):
    tab.go(PAGE)
    with tab.page.expect_download() as started:
        tab.click("Back up now")
    tab.expect_status(f"Downloaded and verified {started.value.suggested_filename}")

    api.write(f"{PAGE}config/{name}", archive_log=True)
    index = wait_until_recoverable(cluster, api, name)["archived_index"]
    tab.go(PAGE)
    tab.click("Back up now")
    tab.expect_status(f"Every write up to now is archived by {name}")
    assert api.read(f"{PAGE}status/{name}")["archived_index"] > index


def test_empty_file_is_called_empty_and_cannot_be_restored(tab):
    tab.go(PAGE)
    tab.page.locator("input[type=file]").set_input_files({"name": "a.snap", "mimeType": "", "buffer": b""})
    tab.expect_text("a.snap did not pass: the file is empty")
    expect(tab.page.get_by_role("button", name="Restore this snapshot")).to_have_count(0)


def test_nodes_that_share_an_audit_file_have_no_gap_where_a_chain_starts(tab, cluster, api, folder):
    log = folder / "shared.log"
    tab.go("sys/policies/acl/root")
    api.write("sys/audit/shared", type="file", options={"file_path": str(log)})
    for node in (cluster.leader(), *cluster.standbys()):  # each chain's records end before the next chain's
        path = f"sys/policies/acl/{node.name}"
        node.request("GET", path, token=api.token)
        cluster.wait(lambda path=path: log.read_text().count(path) >= 2, "the node has written its records")
    tab.go("sys/audit-find?path=sys/policies/*&hours=all")
    expect(tab.page.get_by_text("Searched the log of")).to_have_count(3)
    assert "a new hash chain starts" not in tab.page.locator("main").inner_text()
    tab.go("sys/audit-find?path=sys/policies&hours=all")
    tab.click("Search below it")
    tab.expect_text(f"sys/policies/acl/{cluster.leader().name}")
    api.send("DELETE", "sys/audit/shared")
