import dataclasses

import pytest

from strongroom_cluster.database.decision import (
    LEASE_SECONDS,
    RECONNECT_GRACE_SECONDS,
    LeaderRow,
    is_leadership_free,
)

HELD_ROW = LeaderRow(term=7, holder="a", address="a:1", seconds_since_renewal=0.5, is_connected=True, last_index=9)


def test_leadership_cannot_be_acquired_while_the_lease_is_renewed():
    assert not is_leadership_free(HELD_ROW, 0.0)


@pytest.mark.parametrize("silence", [LEASE_SECONDS + 0.1, -LEASE_SECONDS - 0.1])
def test_leader_lease_expires_after_a_forward_or_backward_clock_jump(silence):
    assert is_leadership_free(dataclasses.replace(HELD_ROW, seconds_since_renewal=silence), 0.0)


def test_disconnected_leader_has_a_grace_period_to_reconnect():
    disconnected = dataclasses.replace(HELD_ROW, is_connected=False)
    assert not is_leadership_free(disconnected, RECONNECT_GRACE_SECONDS / 2)
    assert is_leadership_free(disconnected, RECONNECT_GRACE_SECONDS)


def test_released_leadership_can_be_acquired():
    assert is_leadership_free(dataclasses.replace(HELD_ROW, holder="", is_connected=False), 0.0)
