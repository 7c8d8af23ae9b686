"""Queues of pending read index requests, and the leader's replication progress for each follower."""

from strongroom_cluster.network.pipelining import RoundTripMeter
from strongroom_cluster.raft.progress import FollowerProgress, OutgoingSnapshot
from strongroom_cluster.raft.replication.read_queues import FollowerReads, LeaderReads
from strongroom_cluster.tls.rejections import RejectionLog


def test_heartbeat_round_completes_only_the_leader_reads_queued_before_it() -> None:
    reads, results = LeaderReads(), []
    for name in "ab":
        reads.add(lambda index, name=name: results.append((name, index)), 10)
    assert reads.needs_round
    reads.assign_round(7, 3)
    reads.add(lambda index: results.append(("c", index)), 10)
    reads.complete_ready_reads(2, 99)
    assert not results
    reads.complete_ready_reads(3, 6)
    assert not results  # not applied here
    reads.complete_ready_reads(3, 7)
    assert results == [("a", 7), ("b", 7)]
    reads.assign_round(9, 4)
    reads.complete_ready_reads(4, 9)
    assert results[-1] == ("c", 9)
    reads.add(lambda index: results.append(("d", index)), 10)
    reads.expire(9.9)
    assert len(results) == 3
    reads.expire(10)
    assert results[-1] == ("d", None)
    assert not reads.needs_round


def test_follower_has_one_read_request_in_flight() -> None:
    reads, results = FollowerReads(100, RoundTripMeter(float)), []
    reads.add(results.append, 10)
    assert reads.start_request_if_due(0, 1) == 101
    reads.add(results.append, 10)
    assert reads.start_request_if_due(0.5, 1) == 0
    reads.on_read_reply(100, 5)  # a reply from before a restart
    reads.on_read_reply(101, 0)  # the contacted node is not the leader
    assert reads.start_request_if_due(0.9, 1) == 0
    assert reads.start_request_if_due(1.0, 1) == 102
    reads.on_read_reply(102, 6)
    reads.on_read_reply(101, 4)  # too late
    reads.complete_ready_reads(5)
    assert not results
    reads.complete_ready_reads(6)
    assert results == [6, 6]
    reads.add(results.append, 10)
    reads.start_request_if_due(2, 1)
    reads.schedule_retry()
    assert reads.start_request_if_due(2, 1) == 104
    reads.expire(11)
    assert results[-1] is None
    assert reads.is_idle


def test_follower_progress_is_monotonic_and_ignores_stale_rejections() -> None:
    peer = FollowerProgress(10)
    peer.record_sent(19, 100)
    peer.on_accepted(15, 3)
    assert (peer.match_index, peer.next_index) == (14, 20)
    assert not peer.on_rejected(12, 3, 9) or peer.next_index == 15
    peer.record_sent(19, 100)
    assert not peer.on_rejected(16, 9, 9)  # sent before the restart
    assert peer.on_rejected(16, 10, 12)
    assert peer.next_index == 16
    peer.on_accepted(20, 98)
    assert not peer.on_rejected(3, 98, 99)  # a stale rejection of an acknowledged entry


def test_next_index_is_lowered_if_the_follower_lost_acknowledged_entries() -> None:
    peer = FollowerProgress(10)
    peer.record_sent(19, 100)
    peer.on_accepted(20, 4)
    assert peer.on_rejected(12, 5, 7)
    assert (peer.match_index, peer.next_index) == (11, 12)
    assert not peer.on_rejected(12, 6, 8)  # a response to an earlier message


def test_flow_control_window_bounds_the_bytes_in_flight() -> None:
    peer = FollowerProgress(1)
    while peer.may_send:
        peer.record_sent(peer.next_index, 1 << 20)
    assert peer.next_index == 9
    peer.on_accepted(3, 1)
    assert peer.may_send
    peer.restart(2)
    assert peer.may_send


class FakeSnapshotReader:
    index = term = 1

    def read(self, offset: int, size: int) -> tuple[bytes, bool]:
        return bytes(size), False

    def close(self) -> None:
        pass


def test_snapshot_transfer_advances_only_on_a_new_acknowledgement() -> None:
    outgoing = OutgoingSnapshot(FakeSnapshotReader(), sent_bytes=300, acked_bytes=100)
    assert not outgoing.acknowledge(100)
    assert not outgoing.acknowledge(0)
    assert not outgoing.acknowledge(400)
    assert outgoing.acknowledge(200)
    outgoing.acknowledge(0)
    for number in range(1, 4):
        outgoing.rewind_if_lost(number, acked_round=number - 1, current_time=number)
    assert (outgoing.sent_bytes, outgoing.acked_bytes) == (0, 0)


def test_connection_rejections_are_counted_and_their_logging_is_rate_limited() -> None:
    rejections = RejectionLog()
    assert sum(rejections.count_rejection(5.0) for _ in range(100)) == 10
    assert rejections.count_rejection(15.1)
    assert rejections.count == 101


def test_leader_read_is_not_completed_without_a_heartbeat_round() -> None:
    reads, results = LeaderReads(), []
    reads.add(results.append, 10)
    reads.complete_ready_reads(99, 99)
    assert not results


def test_follower_read_is_not_completed_by_the_reply_to_an_earlier_request() -> None:
    reads, early, late = FollowerReads(100, RoundTripMeter(float)), [], []
    reads.add(early.append, 10)
    number = reads.start_request_if_due(0, 1)
    reads.add(late.append, 10)
    reads.on_read_reply(number + 1, 4)
    reads.on_read_reply(number, 5)
    reads.complete_ready_reads(99)
    assert (early, late) == ([5], [])


def test_late_reply_completes_only_the_reads_that_arrived_before_its_request() -> None:
    reads, early, late = FollowerReads(100, RoundTripMeter(float)), [], []
    reads.add(early.append, 10)
    first_number = reads.start_request_if_due(0, 1)
    reads.add(late.append, 10)
    reads.start_request_if_due(1, 1)
    reads.on_read_reply(first_number, 5)
    reads.complete_ready_reads(99)
    assert (early, late) == ([5], [])


def test_chunks_are_resent_only_after_a_later_round_is_acknowledged_and_with_backoff() -> None:
    outgoing = OutgoingSnapshot(FakeSnapshotReader())
    for first_round, delay in ((1000, 0.3), (2000, 0.6)):
        outgoing.sent_bytes = 300
        for number in range(first_round, first_round + 100):
            outgoing.rewind_if_lost(number, acked_round=first_round, current_time=number)
        outgoing.rewind_if_lost(number + 1, first_round + 1, number + delay - 0.01)
        assert outgoing.sent_bytes == 300
        outgoing.rewind_if_lost(number + 2, first_round + 1, number + delay + 0.01)
        assert outgoing.sent_bytes == 0
