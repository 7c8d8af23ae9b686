"""The active node derives each node's disk status and lag from its echoes."""

import msgspec
import pytest
from msgspec.structs import replace
from support.harness.raft_node import running_raft_node

from strongroom_cluster.health.slowness import Pace
from strongroom_node.ha.node_records import NodeRecord, decode_echo
from strongroom_node.ha.node_status import STATUS_AGE_SECONDS_MAX, NodeStatus, StatusTracker, encode_echo
from strongroom_node.ha.peers.report import PeerReport

RECORD = NodeRecord(hostname="b")


class ActiveNode:
    def __init__(self):
        self.time, self.index = 0.0, 10
        self.tracker = StatusTracker(
            "a", lambda: NodeStatus(applied_index=self.index, disk_status="ok"), lambda: self.time
        )

    def advance(self, seconds, entries):
        self.time, self.index = self.time + seconds, self.index + entries
        self.tracker.sample_applied_index()


def test_echo_heartbeat_with_a_status_still_decodes_as_a_node_record():
    assert decode_echo(encode_echo(RECORD, NodeStatus(applied_index=1))) == RECORD


@pytest.mark.parametrize(
    "payload", [msgspec.msgpack.encode(RECORD), b"\xc1", msgspec.msgpack.encode({"disk_status": "?"})]
)
def test_status_is_unknown_if_the_echo_has_none_or_is_invalid(payload):
    node = ActiveNode()
    node.tracker.record_echo("b", payload)
    assert set(node.tracker.describe("b").values()) == {None}


def test_writes_since_the_last_standby_report_count_as_lag_only_once_that_report_is_stale():
    node = ActiveNode()
    node.tracker.record_echo(
        "b",
        encode_echo(
            RECORD, NodeStatus(applied_index=10, conditions=("disk_low",), disk_status="low", disk_free_bytes=5)
        ),
    )
    node.advance(1, 7)
    assert node.tracker.describe("b") == {
        "conditions": ["disk_low"],
        "disk_status": "low",
        "disk_free_bytes": 5,
        "lag_entries": 0,
        "lag_seconds": 0,
    }
    node.advance(STATUS_AGE_SECONDS_MAX, 1)
    assert node.tracker.describe("b") == {
        "conditions": None,
        "disk_status": None,
        "disk_free_bytes": None,
        "lag_entries": 8,
        "lag_seconds": STATUS_AGE_SECONDS_MAX,
    }


def test_lag_in_seconds_is_measured_from_the_first_missing_entry():
    node = ActiveNode()
    for _ in range(5):
        node.advance(2, 10)
    status = node.tracker.describe("b", replicated_index=35)
    assert (status["lag_entries"], status["lag_seconds"]) == (25, 4.0)
    assert node.tracker.describe("a")["lag_entries"] == 0


def test_echo_uses_the_field_names_that_earlier_releases_read():
    record = NodeRecord(trusted_ca="new", issuing_ca="old")
    echo = encode_echo(record, NodeStatus())
    fields = msgspec.msgpack.decode(echo)
    assert (fields["trusts"], fields["shows"]) == ("new", "old")
    assert decode_echo(echo) == record


def test_all_readers_get_the_conditions_of_the_latest_message():
    node = ActiveNode()
    tracker = node.tracker
    tracker.record_echo("b", encode_echo(RECORD, NodeStatus(applied_index=10, conditions=())))
    node.advance(1, 5)
    tracker.record_report("b", PeerReport(0, None, False, ("audit_failing",), applied_index=14, pace=Pace()))
    assert tracker.describe("b")["conditions"] == ["audit_failing"]
    assert tracker.find_peer_conditions("b") == tracker.list_peer_reports()["b"].conditions == {"audit_failing"}
    node.advance(STATUS_AGE_SECONDS_MAX, 0)
    assert (tracker.find_peer_conditions("b"), tracker.describe("b")["lag_entries"]) == (set(), 1)


async def test_echo_in_a_query_is_accepted_only_if_it_needs_no_write(tmp_path):
    async with running_raft_node(tmp_path) as node:
        member = node.cluster
        record = member.node_records.find(member.node_id)

        def accept(node_id, **changes):
            return member.accept_echo(node_id, encode_echo(replace(record, **changes), NodeStatus()))

        await member.node_records.store_record("removed", record)
        assert accept(member.node_id)
        assert not accept(member.node_id, hostname="other")
        assert not accept("removed")
        assert not member.accept_echo(member.node_id, b"\xc1")
        member.node_records.reset_echo_times()
        assert not accept(member.node_id)
