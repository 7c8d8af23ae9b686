"""The seal status tables of `status` and `operator unseal`."""

import pytest
from support.fakes.vault import FakeVault

SEALED = {
    "type": "shamir",
    "initialized": True,
    "sealed": True,
    "t": 3,
    "n": 5,
    "progress": 1,
    "nonce": "b485769a",
    "version": "1.15.2",
    "build_date": "2023-11-06T11:33:28Z",
    "migration": False,
    "recovery_seal": False,
    "storage_type": "raft",
}
UNSEALED = {**SEALED, "sealed": False, "progress": 0, "nonce": "", "cluster_name": "vault-cluster-83431480"} | {
    "cluster_id": "cb5929ce"
}
LEADER = {
    "ha_enabled": True,
    "is_self": True,
    "active_time": "2026-11-23T19:29:56.07926187Z",
    "leader_address": "http://127.0.0.1:8200",
    "leader_cluster_address": "https://127.0.0.1:8201",
    "performance_standby": False,
    "performance_standby_last_remote_wal": 0,
    "raft_committed_index": 29,
    "raft_applied_index": 29,
}
SEALED_TABLE = """\
Key                Value
---                -----
Seal Type          shamir
Initialized        true
Sealed             true
Total Shares       5
Threshold          3
Unseal Progress    1/3
Unseal Nonce       b485769a
Version            1.15.2
Build Date         2023-11-06T11:33:28Z
Storage Type       raft
HA Enabled         true
"""
UNSEALED_TABLE = """\
Key                     Value
---                     -----
Seal Type               shamir
Initialized             true
Sealed                  false
Total Shares            5
Threshold               3
Version                 1.15.2
Build Date              2023-11-06T11:33:28Z
Storage Type            raft
Cluster Name            vault-cluster-83431480
Cluster ID              cb5929ce
HA Enabled              true
HA Cluster              https://127.0.0.1:8201
HA Mode                 active
Active Since            2026-11-23T19:29:56.07926187Z
Raft Committed Index    29
Raft Applied Index      29
"""


def test_sealed_status_prints_the_unseal_progress_and_exits_with_2(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", SEALED)
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    outcome = strongroom("status")
    assert (outcome.code, outcome.out, outcome.err) == (2, SEALED_TABLE, "")


def test_unsealed_status_prints_the_cluster_and_ha_rows(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", UNSEALED)
    vault.add_response("GET", "sys/leader", LEADER)
    outcome = strongroom("status")
    assert (outcome.code, outcome.out) == (0, UNSEALED_TABLE)


def test_standby_status_prints_the_active_node_address(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", UNSEALED)
    vault.add_response("GET", "sys/leader", {**LEADER, "is_self": False, "active_time": "0001-01-01T00:00:00Z"})
    out = strongroom("status").out
    assert "HA Mode                 standby\nActive Node Address     http://127.0.0.1:8200\n" in out
    assert "Active Since" not in out


def test_secondary_status_prints_the_replication_mode(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", UNSEALED)
    vault.add_response("GET", "sys/leader", {**LEADER, "replication_dr_mode": "secondary"})
    outcome = strongroom("status")
    assert (outcome.code, outcome.out) == (0, UNSEALED_TABLE + "DR Replication Mode     secondary\n")


def test_auto_unseal_status_prints_the_recovery_seal(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**UNSEALED, "type": "awskms", "recovery_seal": True})
    vault.add_response("GET", "sys/leader", {"ha_enabled": False})
    out = strongroom("status").out
    assert "Seal Type                awskms\nRecovery Seal Type       shamir\n" in out
    assert "Total Recovery Shares    5\n" in out


def test_json_status_includes_the_recovery_seal_type(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**UNSEALED, "recovery_seal": True, "recovery_seal_type": "shamir"})
    vault.add_response("GET", "sys/leader", {"ha_enabled": False})
    assert '"recovery_seal": true,\n  "recovery_seal_type": "shamir",' in strongroom("status", "-format=json").out


def test_unavailable_seal_is_printed_with_its_retry_delay(strongroom, vault: FakeVault) -> None:
    unavailable = {"reason": "cannot connect: connection refused", "retry_seconds": 8}
    vault.add_response(
        "GET", "sys/seal-status", {**SEALED, "type": "transit", "recovery_seal": True, "seal_unavailable": unavailable}
    )
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    outcome = strongroom("status")
    assert outcome.code == 2
    assert "Seal Unavailable            cannot connect: connection refused\n" in outcome.out
    assert "Seal Retry In               8s\nVersion" in outcome.out
    assert '"seal_unavailable": {\n    "reason"' in strongroom("status", "-format=json").out


def test_pending_seal_migration_is_printed(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEALED, "migration": True, "seal_unavailable": "odd"})
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    assert "Seal Migration in Progress    true\nVersion" in strongroom("status").out


def test_removal_from_the_cluster_is_printed(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEALED, "removed_from_cluster": True})
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    assert "Storage Type            raft\nRemoved From Cluster    true\nHA Enabled" in strongroom("status").out
    assert '"removed_from_cluster": true' in strongroom("status", "-format=json").out


def test_json_status_omits_empty_fields(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEALED, "cluster_name": ""})
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    outcome = strongroom("status", "-format=json")
    assert outcome.code == 2
    assert outcome.out.startswith('{\n  "type": "shamir",\n  "initialized": true,\n  "sealed": true,\n  "t": 3,\n')
    assert "cluster_name" not in outcome.out
    assert outcome.out.endswith('  "storage_type": "raft",\n  "ha_enabled": true\n}\n')


def test_unreachable_server_exits_with_1(strongroom) -> None:
    outcome = strongroom("status", VAULT_ADDR="http://127.0.0.1:1")
    assert outcome.code == 1
    assert outcome.err == (
        'Error checking seal status: Get "http://127.0.0.1:1/v1/sys/seal-status": '
        "dial tcp 127.0.0.1:1: connect: connection refused\n"
    )


def test_unseal_sends_the_key_or_a_reset(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/unseal", SEALED)
    vault.add_response("GET", "sys/leader", {"errors": ["Vault is sealed"]}, status=503)
    outcome = strongroom("operator", "unseal", "a2V5")
    assert (outcome.code, outcome.out) == (0, SEALED_TABLE)
    strongroom("operator", "unseal", "-reset")
    assert [request.json for request in vault.requests if request.method == "PUT"] == [
        {"key": "a2V5", "reset": False, "migrate": False},
        {"reset": True},
    ]


def test_unseal_key_from_a_pipe_is_rejected(strongroom, vault: FakeVault) -> None:
    outcome = strongroom("operator", "unseal", stdin=b"a2V5\n")
    assert outcome.code == 1
    assert "you should run the unseal command from a terminal" in outcome.err.lower().replace("\n", " ")
    assert strongroom("operator", "unseal", "-non-interactive").code == 1
    assert vault.requests == []


def test_seal_and_step_down_print_success(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/seal", status=204)
    vault.add_response("PUT", "sys/step-down", status=204)
    assert strongroom("operator", "seal").out == "Success! Vault is sealed.\n"
    assert strongroom("operator", "step-down").out == f"Success! Stepped down: {vault.address}\n"


@pytest.mark.parametrize("is_self", [True, False])
@pytest.mark.parametrize(
    ("api_address", "expected"),
    [
        ("https://two:8200", "https://two:8200"),
        ("https://balancer", "https://balancer (cluster address https://two:8201)"),
    ],
)
def test_step_down_prints_the_address_of_the_former_active_node(
    strongroom, vault: FakeVault, is_self, api_address, expected
) -> None:
    vault.add_response("PUT", "sys/step-down", status=204)
    addresses = {"leader_address": api_address, "leader_cluster_address": "https://two:8201"}
    vault.add_response("GET", "sys/leader", {**LEADER, "is_self": is_self, **addresses})
    assert strongroom("operator", "step-down").out == f"Success! Stepped down: {expected}\n"
    assert 'path "sys/step-down"' in strongroom("operator", "step-down", "-output-policy").out


@pytest.mark.parametrize(("reachable", "is_lost"), [(0, True), (2, True), (3, False)])
def test_status_reports_a_lost_quorum_and_keeps_its_exit_code(strongroom, vault: FakeVault, reachable, is_lost):
    vault.add_response("GET", "sys/seal-status", {"sealed": False})
    vault.add_response("GET", "sys/leader", {"ha_enabled": True, "raft_voters": 4, "raft_reachable_voters": reachable})
    outcome = strongroom("status")
    assert (outcome.code, "lost" in outcome.out) == (0, is_lost)
    assert f"{reachable} of 4 (a quorum needs 3)" in outcome.out
    assert strongroom("status", "-field=raft_reachable_voters").out == str(reachable)
