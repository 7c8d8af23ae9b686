"""Deadlines that enforce a minimum transfer rate."""

from strongroom_node.http.wire.transfer_rate import BYTES_PER_SECOND_MIN, GRACE_SECONDS, TransferRate


def test_idle_deadline_is_reset_by_activity():
    rate = TransferRate(100.0, 30.0)
    assert rate.deadline(100.0) == 130.0
    assert rate.deadline(125.0) == 155.0


def test_deadline_enforces_a_minimum_average_rate_since_the_transfer_started():
    rate = TransferRate(100.0, 30.0)
    assert rate.deadline(150.0) == 100.0 + GRACE_SECONDS  # one byte per minute barely extends it
    rate.record_bytes(1)
    assert rate.deadline(159.0) < 100.0 + GRACE_SECONDS + 1
    rate.record_bytes(BYTES_PER_SECOND_MIN * 1000)
    assert rate.deadline(500.0) == 530.0
    assert rate.deadline(1150.0) < 1161.0


def test_paused_time_does_not_count_toward_the_transfer_deadline():
    rate = TransferRate(100.0, 30.0)
    rate.pause(110.0)
    rate.pause(120.0)
    assert rate.deadline(500.0) == 0.0
    rate.resume(510.0)
    rate.resume(600.0)
    assert rate.deadline(510.0) == 540.0
    assert rate.deadline(550.0) == 100.0 + 400.0 + GRACE_SECONDS


def test_minimum_transfer_rate_is_enforced_even_without_an_idle_timeout():
    assert TransferRate(100.0, 0.0).deadline(100.0) == 100.0 + GRACE_SECONDS
