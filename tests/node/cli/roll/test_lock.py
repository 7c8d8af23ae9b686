"""A second `operator roll` of the same cluster is rejected while the first one runs."""

import signal

import pytest
from support.samples.ha_status import describe_node

from strongroom_node.cli.roll import runner
from strongroom_node.cli.roll.cluster import LOCK_PATH, ClusterClient
from strongroom_node.cli.roll.decision import Action, Restart, Roll, Step
from strongroom_node.cli.roll.members import RollFailed

COMMAND = ("operator", "roll", "-yes", "/bin/true", "{node}")


@pytest.fixture(autouse=True)
def cluster(vault):
    nodes = [describe_node(name, active_node=name == "a", api_address=vault.address) for name in "abc"]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    vault.add_response("GET", "sys/seal-status", {"cluster_id": "first", "recovery_seal": True})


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
    assert list_lock_methods(vault) == ["POST", "POST", "DELETE"]
    assert "may still be locked" not in outcome.err


def test_roll_reports_a_lock_that_it_cannot_release(strongroom, vault, decisions):
    vault.add_response("POST", LOCK_PATH, {})
    vault.add_response("DELETE", LOCK_PATH, status=503)
    assert '"vault delete sys/roll-lock" unlocks it' in strongroom(*COMMAND).err


def list_lock_methods(vault):
    return [each.method for each in vault.requests if LOCK_PATH in each.path]


@pytest.fixture
def free_lock(vault, monkeypatch):
    vault.add_response("POST", LOCK_PATH, {})
    vault.add_response("DELETE", LOCK_PATH, status=204)
    monkeypatch.setattr(runner, "POLL_INTERVAL_SECONDS", 0)


def test_cluster_that_cannot_write_is_rolled_only_with_the_lock_disabled(strongroom, vault, decisions, monkeypatch):
    monkeypatch.setattr(Roll, "extend_deadline", lambda roll, now: setattr(roll, "_deadline", now - 1))
    vault.add_response("POST", LOCK_PATH, {"errors": ["too many writes"]}, status=503)
    assert "-lock=false omits (503 too many writes)" in strongroom(*COMMAND).err
    vault.requests.clear()
    strongroom(*COMMAND[:2], "-lock=false", *COMMAND[2:])
    assert (len(decisions), list_lock_methods(vault)) == (1, [])


def test_step_is_chosen_from_a_status_that_is_newer_than_the_lock(strongroom, vault, decisions, free_lock):
    strongroom(*COMMAND)
    assert vault.paths()[-3:-1] == [f"POST {LOCK_PATH}", "GET sys/ha-status"]


def test_lock_is_renewed_during_the_wait_for_key_holders(strongroom, vault, free_lock, monkeypatch):
    def wait_once(roll, members, now):
        if roll.restart:
            raise RollFailed("stopped")
        roll.restart = Restart("b", members, now)
        return Step(Action.WAIT)

    del vault.responses["GET", "sys/seal-status"]
    vault.add_response("GET", "sys/seal-status", {"t": 3, "n": 5})
    monkeypatch.setattr(ClusterClient, "is_sealed", lambda *_: True)
    monkeypatch.setattr(Roll, "decide", wait_once)
    assert "b is sealed" in strongroom(*COMMAND).out
    assert list_lock_methods(vault) == ["POST", "POST", "DELETE"]


@pytest.mark.parametrize("name", [name for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)])
def test_signal_releases_the_lock(strongroom, vault, free_lock, monkeypatch, name):
    number = getattr(signal, name)
    monkeypatch.setattr(Roll, "decide", lambda *_: signal.raise_signal(number))
    previous_handler = signal.signal(number, lambda *_: pytest.fail("the command did not handle the signal"))
    try:
        with pytest.raises(KeyboardInterrupt):
            strongroom(*COMMAND)
    finally:
        signal.signal(number, previous_handler)
    assert list_lock_methods(vault) == ["POST", "DELETE"]


@pytest.mark.parametrize(
    ("capabilities", "is_accepted"), [("root", True), ("read update delete sudo", True), ("read update sudo", False)]
)
def test_token_must_be_able_to_release_the_lock(strongroom, vault, decisions, free_lock, capabilities, is_accepted):
    granted = {f"sys/{name}": ["root"] for name in ("ha-status", "step-down", "metrics", "host-info")}
    vault.add_response("POST", "sys/capabilities-self", {"data": granted | {LOCK_PATH: capabilities.split()}})
    assert ("decided" if is_accepted else f"cannot use {LOCK_PATH}") in strongroom(*COMMAND).err


def test_no_step_is_taken_while_only_the_configured_address_fails(strongroom, vault, decisions, free_lock, monkeypatch):
    monkeypatch.setattr(Roll, "extend_deadline", lambda roll, now: setattr(roll, "_deadline", now - 1))
    monkeypatch.setattr(ClusterClient, "read_members", lambda _: {})
    vault.add_response("GET", "sys/ha-status", status=502)
    assert f"waiting for {vault.address} to respond (502" in strongroom(*COMMAND).err
    assert not decisions
