"""The rules that distinguish a member from a copy of its machine."""

import pytest
from msgspec.structs import replace

from strongroom_cluster.network.identity import (
    LINK_SILENCE_SECONDS_MAX,
    ClusterView,
    IdentityReport,
    PeerState,
    Verdict,
    combine_verdicts,
    judge_process,
)

OWNER = IdentityReport(fingerprints=frozenset({"new"}), view=ClusterView())
DIALING_OWNER = replace(OWNER, is_dialing=True)
OTHER = IdentityReport(view=ClusterView())
DISCONNECTED = PeerState(durable_index=10, has_heartbeats=True)
CONNECTED = replace(DISCONNECTED, link_fingerprint="old")
SELF_CONNECTED = replace(DISCONNECTED, link_fingerprint="new")
RAFT = {"is_raft_link": True}


@pytest.mark.parametrize(
    ("report", "state", "details", "verdict"),
    [
        pytest.param(OWNER, DISCONNECTED, RAFT, "confirmed", id="restarted"),
        pytest.param(DIALING_OWNER, CONNECTED, RAFT, "confirmed", id="half-open connection"),
        pytest.param(OWNER, CONNECTED, {}, "confirmed", id="renewed certificate"),
        pytest.param(OWNER, DISCONNECTED, {"last_index": 9}, "confirmed", id="restored in place"),
        pytest.param(OTHER, DISCONNECTED, {}, "duplicate", id="copy"),
        pytest.param(OWNER, SELF_CONNECTED, RAFT, "duplicate", id="copy of the memory"),
        pytest.param(None, DISCONNECTED, {"last_index": 10}, "uncontested", id="moved"),
        pytest.param(None, DISCONNECTED, {"last_index": 9}, "outdated", id="copy of a stopped node"),
        pytest.param(None, CONNECTED, {"last_index": 10}, "connected", id="copy of a paused node"),
        pytest.param(None, CONNECTED, RAFT, "connected", id="older copy of a paused node"),
        pytest.param(None, CONNECTED, {}, "uncontested", id="moved, with a renewed certificate"),
        pytest.param(None, SELF_CONNECTED, RAFT, "uncontested", id="moved, dials again"),
        pytest.param(None, SELF_CONNECTED, {"last_index": 9}, "uncontested", id="moved, and has caught up since"),
        pytest.param(None, replace(CONNECTED, has_heartbeats=False), RAFT, "uncontested", id="needed for a quorum"),
        pytest.param(
            None, replace(CONNECTED, link_silence_seconds=LINK_SILENCE_SECONDS_MAX), RAFT, "uncontested", id="silent"
        ),
    ],
)
def test_process_is_rejected_only_with_evidence_of_another(report, state, details, verdict):
    assert judge_process("new", report, state, **details) == verdict


@pytest.mark.parametrize(
    ("own_address_report", "verdicts", "verdict"),
    [
        (None, [], "uncontested"),
        (IdentityReport(is_own_query=True), ["uncontested"], "uncontested"),
        (IdentityReport(is_own_query=True), ["duplicate"], "duplicate"),
        (OTHER, [], "duplicate"),
        (OTHER, ["duplicate", "confirmed"], "confirmed"),
        (OWNER, ["confirmed"], "duplicate"),
        (None, ["uncontested", "connected"], "connected"),
        (None, ["connected", "outdated"], "outdated"),
    ],
)
def test_one_objection_keeps_a_node_out_unless_a_member_confirms_it(own_address_report, verdicts, verdict):
    assert combine_verdicts(own_address_report, list(map(Verdict, verdicts))) == verdict
