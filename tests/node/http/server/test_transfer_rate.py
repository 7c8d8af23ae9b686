"""How slow a transfer may be."""

from strongroom_node.http.server.transfer_rate import BYTES_PER_SECOND_MIN, GRACE_SECONDS, TransferRate


def test_nothing_may_move_for_a_while_only():
    pace = TransferRate(100.0, 30.0)
    assert pace.deadline(100.0) == 130.0
    assert pace.deadline(125.0) == 155.0


def test_the_average_counts_from_the_beginning():
    pace = TransferRate(100.0, 30.0)
    assert pace.deadline(150.0) == 100.0 + GRACE_SECONDS  # one byte a minute gains next to nothing
    pace.record_bytes(1)
    assert pace.deadline(159.0) < 100.0 + GRACE_SECONDS + 1
    pace.record_bytes(BYTES_PER_SECOND_MIN * 1000)
    assert pace.deadline(500.0) == 530.0
    assert pace.deadline(1150.0) < 1161.0


def test_waiting_for_this_side_does_not_count():
    pace = TransferRate(100.0, 30.0)
    pace.pause(110.0)
    pace.pause(120.0)
    assert pace.deadline(500.0) == 0.0
    pace.resume(510.0)
    pace.resume(600.0)
    assert pace.deadline(510.0) == 540.0
    assert pace.deadline(550.0) == 100.0 + 400.0 + GRACE_SECONDS


def test_without_a_bound_for_nothing_the_average_still_counts():
    assert TransferRate(100.0, 0.0).deadline(100.0) == 100.0 + GRACE_SECONDS
