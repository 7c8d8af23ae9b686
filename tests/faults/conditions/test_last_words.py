"""The first line of `operator health` names what a silent or restarting node last knew, on real clusters."""

import signal
import time

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.polling import wait_for
from support.harness.problems import MACHINE_CODES
from support.servers.transit_server import running_transit_server

from strongroom_node.ha.peers.exchange import INTERVAL_SECONDS
from strongroom_node.problems import commands

pytestmark = pytest.mark.slow

IGNORED = MACHINE_CODES | {"no_audit_device", "backup_missing"}
TRANSIT_SEAL = """
seal "transit" {{
  address    = "{address}"
  token      = "{token}"
  mount_path = "transit/"
  key_name   = "unseal"
}}
"""


@pytest.fixture(params=["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def cluster(request, tmp_path):
    with (
        running_storage(request.param) as storage,
        running_cluster(tmp_path, storage=storage, tls="required", environment=PATIENT) as running,
    ):
        wait_for(lambda: len(running.root(running.leader(), "GET", "sys/ha-status").body["nodes"]) == 3)
        yield running


def wait_for_first_line(cluster, node, code, text):
    entries = []

    def is_listed():
        time.sleep(0.3)
        response = node.request("GET", "sys/problems", token=cluster.token)
        problems = response.data["problems"] if response.status == 200 else []
        entries[:] = [each for each in problems if each["code"] not in IGNORED]
        return entries and entries[0]["code"] == code and text in entries[0]["summary"]

    wait_for(is_listed, lambda: entries, 60)
    return entries[0]


def test_failed_reload_of_a_former_leader_is_quoted_after_it_stops_and_after_another_election(cluster):
    former = cluster.leader()
    file = former.folder / "server.hcl"
    file.write_text(file.read_text() + "\nsecret_of_the_file {")
    former.process.send_signal(signal.SIGHUP)
    wait_for_first_line(cluster, former, "reload_failed", "its configuration")
    cluster.stop(former)
    for node in reversed(cluster.running()):
        cluster.activate(node)
        entry = wait_for_first_line(cluster, node, "node_unreachable", "could not reload its configuration")
        assert '"configuration was not reloaded"' in entry["summary"]
        assert "It shut down" in entry["summary"]
        assert "secret_of_the_file" not in entry["summary"]
        assert b"reload" not in node.request("GET", "sys/problems/public").raw


@pytest.mark.parametrize(
    ("stop", "count", "ending"), [("kill", 3, "did not end cleanly"), ("stop", 5, "ended cleanly")]
)
def test_node_that_keeps_restarting_is_listed_while_it_is_up_and_while_it_leads(cluster, stop, count, ending):
    node = cluster.standbys()[0]
    for _ in range(count):
        assert b"node_restarting" not in cluster.root(cluster.leader(), "GET", "sys/problems").raw
        getattr(cluster, stop)(node)
        cluster.start(node)
        cluster.wait(lambda: node.request("GET", "sys/problems", token=cluster.token).status == 200, "its return")
    wait_for_first_line(
        cluster, node, "node_restarting", f"{count} times within ten minutes, and its previous run {ending}"
    )
    cluster.activate(node)
    wait_for_first_line(cluster, node, "node_restarting", ending)


def test_node_that_keeps_being_killed_has_its_restarts_in_the_first_entry_of_every_call(cluster):
    leader = cluster.leader()
    node = cluster.standbys()[0]
    for count in range(1, 5):
        cluster.kill(node)
        if count > 3:
            entry = wait_for_first_line(cluster, leader, "node_unreachable", "restarted 3 times")
            assert entry["remedy"].startswith(commands.READ_LOG)
        cluster.start(node)
        deadline = time.monotonic() + 3 * INTERVAL_SECONDS
        while count > 3 and time.monotonic() < deadline:
            problems = cluster.root(leader, "GET", "sys/problems").data["problems"]
            first = next(each for each in problems if each["code"] not in IGNORED)
            assert ("restarted" in first["summary"], "MTU" in str(first)) == (True, False), problems
        cluster.wait(lambda: node.request("GET", "sys/problems", token=cluster.token).status == 200, "its return")
        time.sleep(2 * INTERVAL_SECONDS)  # its peers count a run by its reports


def test_node_whose_kms_is_down_is_explained_by_the_active_node_and_by_itself(tmp_path):
    with running_transit_server("strongroom") as kms:
        kms.make_key("unseal")
        seal = TRANSIT_SEAL.format(address=kms.address, token=kms.make_token("unseal", period="1h"))
        template = seal.replace("{", "{{").replace("}", "}}")
        with running_cluster(tmp_path, seal=template, tls="required", environment=PATIENT) as cluster:
            leader = cluster["n1"]  # the first node has no retry_join, and so no CA
            node = cluster["n2"]
            cluster.activate(leader)
            cluster.stop(node)
            entry = wait_for_first_line(cluster, leader, "node_unreachable", "It shut down")
            assert entry["remedy"].startswith(commands.SHOW_SERVICE)
            kms.stop()
            cluster.start(node)
            summary = "The node is sealed: auto-unseal fails: cannot connect: connection refused"
            # The first entry may be that the other nodes' seal fails too.
            wait_for(lambda: time.sleep(0.3) or summary.encode() in cluster.root(leader, "GET", "sys/problems").raw)
            assert node.request("GET", "sys/problems/public").data["problems"][0]["summary"] == summary
            assert b"refused" not in leader.request("GET", "sys/problems/public").raw


def test_resolved_problem_is_not_quoted_and_a_paused_node_gets_no_advice_on_the_mtu(cluster):
    node = cluster.standbys()[0]
    leader = cluster.leader()
    file = node.folder / "server.hcl"
    text = file.read_text()
    file.write_text(text + "\nincomplete {")
    node.process.send_signal(signal.SIGHUP)
    wait_for_first_line(cluster, leader, "reload_failed", "its configuration")
    file.write_text(text)
    node.process.send_signal(signal.SIGHUP)
    wait_for(lambda: time.sleep(0.3) or b"reload_failed" not in cluster.root(leader, "GET", "sys/problems").raw)
    time.sleep(3 * INTERVAL_SECONDS)  # the node's periodic report lags behind `sys/problems`
    cluster.pause(node)
    summary = wait_for_first_line(cluster, leader, "node_unreachable", "")["summary"]
    cluster.resume(node)
    assert "last problem" not in summary
    assert "MTU" not in summary
