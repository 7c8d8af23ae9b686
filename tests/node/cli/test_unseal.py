"""`operator unseal` on a node that no share can unseal."""

from support.fakes.vault import FakeVault

SEAL = {"type": "shamir", "initialized": True, "sealed": True, "t": 2, "n": 3, "nonce": "x", "version": "1"}


def test_unseal_error_of_a_removed_node_does_not_report_wrong_shares(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 1, "removed_from_cluster": True})
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 0, "removed_from_cluster": True})
    reason = "this node was removed from its cluster; to rejoin, it needs an empty storage directory"
    vault.add_response("PUT", "sys/unseal", {"errors": [reason]}, status=400)
    outcome = strongroom("operator", "unseal", "a")
    assert outcome.code == 2
    assert outcome.err.strip().endswith(reason)
