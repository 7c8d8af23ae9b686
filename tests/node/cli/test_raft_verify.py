"""`operator raft verify` against a fake server."""

from strongroom_node.cli.commands import raft_verify


def test_verify_gives_up_at_its_timeout(vault, strongroom, monkeypatch):
    monkeypatch.setattr(raft_verify, "POLL_INTERVAL_SECONDS", 0)
    status = {"index": 1, "nodes": {}, "in_progress": True, "progress": {}}
    vault.add_response("POST", raft_verify.VERIFY_PATH, {"data": {"after_index": 1}})
    vault.add_response("GET", raft_verify.VERIFY_PATH, {"data": status})
    outcome = strongroom("operator", "raft", "verify", "-timeout=1ms")
    assert (outcome.code != 0, "did not complete in time" in outcome.err) == (True, True)
