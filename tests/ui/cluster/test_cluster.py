"""The pages that need real clusters: unseal, cluster, backups and the audit logs of several nodes."""

import re
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clients.ui_commands import copy_as, run_command
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import running_database_cluster
from support.harness.clusters.sites import running_sites
from support.harness.clusters.ui_cluster import running_ui_cluster, submit_share, unseal_together, wait_for_new_leader
from support.servers.databases.postgres import running_postgres

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_RELEASE

SCHEDULE = {"interval": "24h", "storage_type": "local", "path_prefix": "daily", "local_max_space": "1GB"}
HEALTHY = re.compile("^(Healthy|Loop stalls|Slow requests)$")  # a busy machine causes the last two


@pytest.fixture(scope="module")
def cluster(browser, tmp_path_factory):
    with running_ui_cluster(tmp_path_factory.mktemp("cluster")) as started:
        yield started


def find_row(tab, node):
    return tab.page.get_by_role("row").filter(has_text=node.address)


def expect_healthy_nodes(tab, count):
    expect(tab.page.get_by_role("cell", name=HEALTHY)).to_have_count(count)
    expect(tab.page.locator(".problems [data-code^=node_]")).to_have_count(0)


def watch_failover(open_tab, cluster, summary, **options):
    """Kill the leader while a standby's cluster page is open. Return the tab and the killed node."""
    leader = cluster.leader()
    tab = open_tab(cluster.standbys()[0].address, **options)
    tab.allow("status of 50")
    tab.log_in(cluster.token, "sys/ha-status")
    tab.expect_text(summary)
    expect_healthy_nodes(tab, 3)
    leader_id = find_row(tab, leader).locator("strong").inner_text()
    cluster.kill(leader)
    wait_for_new_leader(tab, leader.name)
    expect(find_row(tab, leader)).to_contain_text("Unreachable")
    expect(find_row(tab, cluster.leader())).to_contain_text("Leader")
    expect(tab.page.locator("[data-code=node_unreachable]")).to_contain_text(f"Node {leader_id}")
    expect(tab.page.locator(".topbar .health")).to_have_attribute("title", re.compile("down or unreachable"))
    return tab, leader


def test_cluster_page_shows_a_failover_and_three_browsers_unseal_the_old_leader(open_tab, cluster):
    watcher, node = watch_failover(open_tab, cluster, "Failure tolerance: 1 of 3 nodes can fail", bypass_csp=True)
    watcher.expect_text("if one more node fails: 2 of 3 voters healthy")
    watcher.expect_text("Failure tolerance: no node can fail")
    watcher.expect_text(f"Safe to stop now, one at a time: {node.name}")
    watcher.expect_text(f"Rollback: possible to {PREVIOUS_RELEASE} (storage format {LATEST_FORMAT})")
    watcher.check_accessibility()
    cluster.start(node)
    tabs = [open_tab(node.address, bypass_csp=not number) for number in range(3)]
    for tab in tabs:
        tab.load()
    first = tabs[0]
    first.allow("status of 400")
    submit_share(first, "not a share")
    expect(first.page.get_by_role("alert")).to_contain_text("valid")
    submit_share(first, cluster.shares[0])
    first.expect_text("Share received")
    submit_share(first, cluster.shares[0])
    first.expect_text("counts only once")
    first.check_accessibility()
    assert cluster.shares[0] not in first.page.content()
    tabs[1].expect_text("1 of 3 shares")
    node.request("PUT", "sys/unseal", {"reset": True})
    tabs[1].expect_text("All shares must be entered again")
    unseal_together(tabs, cluster.shares)
    watcher.expect_text("Failure tolerance: 1 of 3 nodes can fail")
    expect_healthy_nodes(watcher, 3)


def test_failing_audit_file_of_a_standby_and_a_lost_quorum_are_named(open_tab, tmp_path):
    with running_ui_cluster(tmp_path) as nodes:
        leader = nodes.leader()
        survivor, other = nodes.standbys()
        log = tmp_path / "audit.log"
        API(leader.address, nodes.token).write("sys/audit/main", type="file", options={"file_path": str(log)})
        API(other.address, nodes.token).read("sys/audit")  # an idle standby opens a new device late
        tab = open_tab(survivor.address, bypass_csp=True)
        tab.allow("status of 50")
        tab.log_in(nodes.token, "sys/audit")
        states = tab.page.locator(".audit-delivery li")
        expect(states).to_have_text([f"{node.name}Up to date" for node in nodes])
        log.unlink()
        log.mkdir()
        expect(states.filter(has_text=other.name)).to_contain_text("Failing for")
        problem = tab.page.locator("[data-code=audit_device_failing]", has_text=f"Node {other.name}")
        expect(problem).to_contain_text("is not a regular file")
        tab.check_accessibility()

        tab.go("sys/ha-status")
        expect(find_row(tab, other)).to_contain_text("Audit device failing")
        nodes.kill(leader)
        nodes.kill(other)
        expect(tab.page.locator(".problems li").first).to_contain_text(re.compile("1 of 3 voters reachable.*Start and"))
        expect(tab.page.locator(".topbar .health")).to_have_text("Critical")
        expect(find_row(tab, survivor)).to_contain_text("Running, no leader")
        expect(tab.page.get_by_role("cell", name="Unreachable")).to_have_count(2)
        tab.check_accessibility()
        tab.page.close()


def test_cluster_page_shows_a_failover_with_postgresql(open_tab, tmp_path):
    with running_postgres() as database, running_database_cluster(tmp_path, database.url, extra="ui = true") as nodes:
        api = API(nodes.leader().address, nodes.token)
        nodes.wait(lambda: len(api.read("sys/ha-status")["nodes"]) == len(nodes.nodes), "all nodes are listed")
        hosts = [urlsplit(node["api_address"]).netloc for node in api.read("sys/ha-status")["nodes"]]
        summary = f"Safe to stop now, one at a time: {', '.join(hosts)}"
        tab, _ = watch_failover(open_tab, nodes, summary)
        expect(tab.page.get_by_role("cell", name=HEALTHY)).to_have_count(2)
        tab.expect_text(summary)
        tab.go("sys/storage/raft/snapshot-auto/")
        tab.expect_text("No snapshots are scheduled")
        tab.page.close()


def test_snapshots_and_audit_entries_are_shown_and_their_copied_commands_work(open_tab, cluster, tmp_path):
    api = API(cluster.standbys()[0].address, cluster.token)
    api.write("sys/storage/raft/snapshot-auto/config/daily", **SCHEDULE)
    api.write("sys/audit/file", type="file", options={"file_path": f"{cluster.folder}/audit.log"})
    api.write("sys/mounts/secret", type="kv-v2")
    api.write("secret/data/db", data={"a": "1"})
    stranger = api.write("auth/token/create", policies=["default"], display_name="stranger")["auth"]["client_token"]
    assert cluster.standbys()[1].request("GET", "secret/data/db", token=stranger).status == 403
    cluster.wait(lambda: api.read("sys/storage/raft/snapshot-auto/status/daily")["last_snapshot_url"], "a snapshot")
    cluster.wait(lambda: "stranger" in str(api.write("sys/audit-find", path="secret/db")), "the audit entry")
    tab = open_tab(api.address, bypass_csp=True)
    tab.log_in(api.token, "secret/db")
    tab.click("Audit")
    expect(tab.page.get_by_role("row").filter(has_text="token-stranger")).to_contain_text("Denied")
    tab.expect_text("Searched the log of n2")
    routes = {
        "sys/audit-find?path=secret/db": "token-stranger",
        "sys/ha-status": cluster["n2"].address,
    }
    for route, text in routes.items():
        tab.go(route)
        tab.expect_text(text)
        if route != "sys/ha-status":
            tab.check_accessibility()
        *commands, rule = copy_as(tab)
        token = api.create_token(rule)
        for command in commands:
            assert text in run_command(api, tmp_path, command, token)

    tab.go("sys/storage/raft/snapshot-auto/")
    tab.expect_text("daily/vault-snapshot")
    tab.check_accessibility()
    cli, curl, rule = copy_as(tab)
    assert cli == "strongroom operator backup status daily"
    token = api.create_token(rule)
    assert "daily/vault-snapshot" in run_command(api, tmp_path, curl, token)
    # The exit code is a warning, because these snapshots are inside the storage directory.
    assert "daily/vault-snapshot" in run_command(api, tmp_path, cli, token, exit_code=3)
    assert sorted(run_command(api, tmp_path, cli.replace("status", "status -output-policy")).splitlines()) == sorted(
        rule.splitlines()
    )
    cli, curl, rule = copy_as(tab, "List the schedules")
    assert cli == "strongroom operator backup list"
    for command in (cli, curl):
        assert "daily" in run_command(api, tmp_path, command, api.create_token(rule))


def test_the_cluster_page_shows_both_sites(open_tab, tmp_path):
    east, west = (Cluster(tmp_path / name, 1, extra="ui = true\n") for name in ("east", "west"))
    with running_sites(east, west) as sites:
        sites.link()
        tab = open_tab(east.leader().address)
        tab.log_in(sites.token, "sys/ha-status")
        rows = tab.page.get_by_role("table", name="Sites").get_by_role("row")
        expect(rows.filter(has_text="This site")).to_contain_text(re.compile("Primary.*running"))
        expect(rows.filter(has_text="west")).to_contain_text(re.compile("Secondary.*(?<!dis)connected"))
        sites.set_partitioned(True)
        expect(rows.filter(has_text="west")).to_contain_text("disconnected")


def test_an_operator_steps_the_leader_down_removes_a_node_and_seals_one(open_tab, tmp_path):
    with running_ui_cluster(tmp_path) as nodes:
        first = nodes.leader()
        tab = open_tab(first.address, bypass_csp=True)
        tab.allow("status of 50")
        tab.log_in(nodes.token, "sys/ha-status")
        tab.expect_text("Failure tolerance: 1 of 3 nodes can fail")
        tab.click("Step down")
        tab.click("Step down")
        second = nodes[wait_for_new_leader(tab, first.name)]
        latest = tab.page.get_by_role("table", name="Changes of leader").locator("tbody tr").first
        expect(latest).to_contain_text(second.name + first.name)
        expect(tab.page.get_by_role("figure")).to_have_count(0)
        tab.page.get_by_text("Requests, latency and lag").click()
        expect(tab.page.get_by_role("figure")).to_have_count(3)
        [third] = [node for node in nodes if node not in (first, second)]
        find_row(tab, third).get_by_role("button", name="Remove").click()
        expect(tab.page.get_by_role("dialog")).to_contain_text("Afterwards, a quorum needs 2 of 2 voters")
        tab.page.get_by_label("to confirm").fill(third.name)
        tab.click("Remove")
        tab.expect_text("Failure tolerance: no node can fail")
        servers = API(second.address, nodes.token).read("sys/storage/raft/configuration")["config"]["servers"]
        assert {server["node_id"] for server in servers} == {first.name, second.name}
        tab.click("Seal this node")
        expect(tab.page.get_by_role("dialog")).to_contain_text(re.compile(f"Seal {first.name}.*Expect an outage"))
        tab.click("Seal")
        expect(tab.page.get_by_label("Unseal key share")).to_be_visible()
        assert [node.request("GET", "sys/seal-status").body["sealed"] for node in (first, second)] == [True, False]
        tab.page.close()


def test_killed_standby_has_no_lag(open_tab, tmp_path):
    with running_ui_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        tab = open_tab(cluster.leader().address)
        tab.log_in(cluster.token, "sys/ha-status")
        expect(find_row(tab, standby)).to_contain_text("in sync")
        cluster.kill(standby)
        expect(find_row(tab, standby)).to_contain_text("Unreachable")
        assert not re.search("in sync|entr", find_row(tab, standby).inner_text())
        tab.page.close()
