"""Read indexes: who is answered when, with what."""

from strongroom_cluster.raft.read_index.queues import FollowerReads, LeaderReads
from strongroom_cluster.raft.replication.progress import FollowerProgress, OutgoingSnapshot
from strongroom_cluster.tls.rejections import RejectionLog


def test_one_round_serves_all_that_waited_before_it() -> None:
    reads, got = LeaderReads(), []
    for name in "ab":
        reads.add(lambda index, name=name: got.append((name, index)), 10)
    assert reads.needs_round
    reads.assign_round(7, 3)
    reads.add(lambda index: got.append(("c", index)), 10)
    reads.complete_ready(2, 99)
    assert not got
    reads.complete_ready(3, 6)
    assert not got  # not applied here
    reads.complete_ready(3, 7)
    assert got == [("a", 7), ("b", 7)]
    reads.assign_round(9, 4)
    reads.complete_ready(4, 9)
    assert got[-1] == ("c", 9)
    reads.add(lambda index: got.append(("d", index)), 10)
    reads.expire(9.9)
    assert len(got) == 3
    reads.expire(10)
    assert got[-1] == ("d", None)
    assert not reads.needs_round


def test_a_follower_asks_one_question_at_a_time() -> None:
    reads, got = FollowerReads(100), []
    reads.add(got.append, 10)
    assert reads.next_request_number(0, 1) == 101
    reads.add(got.append, 10)
    assert reads.next_request_number(0.5, 1) == 0
    reads.on_read_reply(100, 5)  # of an earlier life
    reads.on_read_reply(101, 0)  # whom it asked does not lead
    assert reads.next_request_number(0.9, 1) == 0
    assert reads.next_request_number(1.0, 1) == 102
    reads.on_read_reply(101, 4)  # too late
    reads.on_read_reply(102, 6)
    reads.complete_ready(5)
    assert not got
    reads.complete_ready(6)
    assert got == [6, 6]
    reads.add(got.append, 10)
    reads.next_request_number(2, 1)
    reads.schedule_retry()
    assert reads.next_request_number(2, 1) == 104
    reads.expire(11)
    assert got[-1] is None
    assert reads.is_idle


def test_progress_never_goes_back_on_success_and_ignores_old_refusals() -> None:
    peer = FollowerProgress(10)
    peer.record_sent(19, 100)
    peer.on_accepted(15, 3)
    assert (peer.acked, peer.next_index) == (14, 20)
    assert not peer.on_rejected(12, 3, 9) or peer.next_index == 15
    peer.record_sent(19, 100)
    assert not peer.on_rejected(16, 9, 9)  # sent before the restart
    assert peer.on_rejected(16, 10, 12)
    assert peer.next_index == 16
    peer.on_accepted(20, 98)
    assert not peer.on_rejected(3, 98, 99)  # acknowledged: an answer that came late


def test_a_follower_that_lost_what_it_had_acknowledged_gets_it_again() -> None:
    peer = FollowerProgress(10)
    peer.record_sent(19, 100)
    peer.on_accepted(20, 4)
    assert peer.on_rejected(12, 5, 7)
    assert (peer.acked, peer.next_index) == (11, 12)
    assert not peer.on_rejected(12, 6, 8)  # an answer to what was sent before


def test_the_window_bounds_what_is_on_the_way() -> None:
    peer = FollowerProgress(1)
    while peer.may_send:
        peer.record_sent(peer.next_index, 1 << 20)
    assert peer.next_index == 9
    peer.on_accepted(3, 1)
    assert peer.may_send
    peer.restart(2)
    assert peer.may_send


class Piece:
    index = term = 1

    def read(self, offset: int, size: int) -> tuple[bytes, bool]:
        return bytes(size), False

    def close(self) -> None:
        pass


def test_a_snapshot_goes_on_only_with_news() -> None:
    outgoing = OutgoingSnapshot(Piece(), sent=300, confirmed=100)
    assert not outgoing.acknowledge(100)
    assert not outgoing.acknowledge(0)
    assert not outgoing.acknowledge(400)
    assert outgoing.acknowledge(200)
    outgoing.acknowledge(0)
    for _ in range(8):
        outgoing.count_round()
    assert (outgoing.sent, outgoing.confirmed) == (0, 0)


def test_refusals_are_counted_and_seldom_logged() -> None:
    refusals = RejectionLog()
    assert sum(refusals.count_rejection(5.0) for _ in range(100)) == 10
    assert refusals.count_rejection(15.1)
    assert refusals.count == 101
