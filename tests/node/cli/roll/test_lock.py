"""A second `operator roll` of the same cluster is rejected while the first one runs."""

import os

import pytest
from support.samples.ha_status import describe_node

from strongroom_node.cli.roll import runner
from strongroom_node.cli.roll.cluster import LOCK_PATH
from strongroom_node.cli.roll.decision import Roll
from strongroom_node.cli.roll.members import RollFailed
from strongroom_node.cli.roll.runner import RollRunner

NEEDS_FLOCK = pytest.mark.skipif(os.environ.get("LAPTOP_PLATFORM") == "win32", reason="not applicable: needs flock")

COMMAND = ("operator", "roll", "-yes", "/bin/true", "{node}")


@pytest.fixture(autouse=True)
def cluster(vault):
    nodes = [describe_node(name, active_node=name == "a", api_address=vault.address) for name in "abc"]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    set_cluster_id(vault, "first")


def set_cluster_id(vault, cluster_id):
    vault.responses.pop(("GET", "sys/seal-status"), None)
    vault.add_response("GET", "sys/seal-status", {"cluster_id": cluster_id, "recovery_seal": True})


@NEEDS_FLOCK
@pytest.mark.parametrize(("cluster_id", "code"), [("first", 1), ("../second", 0)])
def test_roll_excludes_another_of_the_same_cluster_until_it_ends(strongroom, vault, monkeypatch, cluster_id, code):
    outcomes = []

    def start_second_roll(_runner):
        monkeypatch.setattr(RollRunner, "run", lambda _: None)
        set_cluster_id(vault, cluster_id)
        outcomes.append(strongroom(*COMMAND))

    monkeypatch.setattr(RollRunner, "run", start_second_roll)
    assert strongroom(*COMMAND).code == 0
    assert [(each.code, 'Another "operator roll"' in each.err) for each in outcomes] == [(code, bool(code))]
    assert strongroom(*COMMAND).code == 0


@NEEDS_FLOCK
def test_roll_warns_and_continues_without_a_writable_home_directory(strongroom, monkeypatch, tmp_path):
    monkeypatch.setattr(RollRunner, "run", lambda _: None)
    outcome = strongroom(*COMMAND, HOME=str(tmp_path / "missing"))
    assert (outcome.code, "Cannot lock" in outcome.err) == (0, True)


@pytest.fixture
def decisions(monkeypatch):
    """End a roll at its first decision, and count them."""
    calls = []

    def fail(*_):
        calls.append(None)
        raise RollFailed("decided")

    monkeypatch.setattr(Roll, "decide", fail)
    monkeypatch.setattr(runner, "POLL_INTERVAL_SECONDS", 0)
    return calls


@pytest.mark.parametrize(("status", "count", "message"), [(200, 1, "decided"), (400, 0, "lock the cluster: held.")])
def test_roll_takes_no_step_without_the_lock_of_the_cluster(strongroom, vault, decisions, status, count, message):
    vault.add_response("POST", LOCK_PATH, {"errors": ["no leader"]}, status=503)
    vault.add_response("POST", LOCK_PATH, {"errors": ["held"]}, status=status)
    vault.add_response("DELETE", LOCK_PATH, status=204)
    outcome = strongroom(*COMMAND)
    assert (outcome.code, len(decisions), message in outcome.err) == (1, count, True)
    assert [each.method for each in vault.requests if LOCK_PATH in each.path] == ["POST", "POST", "DELETE"]
    assert "may still be locked" not in outcome.err


def test_roll_reports_a_lock_that_it_cannot_release(strongroom, vault, decisions):
    vault.add_response("POST", LOCK_PATH, {})
    vault.add_response("DELETE", LOCK_PATH, status=503)
    assert '"vault delete sys/roll-lock" unlocks it' in strongroom(*COMMAND).err


@pytest.mark.parametrize("is_running", [True, False])
def test_roll_omits_the_lock_only_while_an_older_node_runs(strongroom, vault, decisions, is_running):
    nodes = [describe_node(name, active_node=name == "a", api_address=vault.address) for name in "abc"]
    nodes[2] |= {"instance_id": None, "disk_status": "ok" if is_running else None}
    del vault.responses["GET", "sys/ha-status"]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    vault.add_response("POST", LOCK_PATH, {})
    assert ("cannot lock the cluster" in strongroom(*COMMAND).out) is is_running
    assert any(LOCK_PATH in each.path for each in vault.requests) is not is_running
