import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.database.decision import (
    LEASE_SECONDS,
    RECONNECT_GRACE_SECONDS,
    LeaderRow,
    LocalCopyPosition,
    LogExtent,
    describe_divergence,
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


entries = st.lists(st.integers(1, 3), min_size=1, max_size=8).map(sorted)  # the term of each entry


@pytest.mark.integration
@given(entries, entries, st.integers(0, 8), st.integers(0, 8))
def test_local_copy_matches_only_if_its_last_entry_is_in_the_database(local_terms, database_terms, applied, first):
    """Logs with the same term at an index are identical up to that index, because each term has one leader."""
    applied = min(applied, len(local_terms))
    position = LocalCopyPosition(applied, local_terms[applied - 1] if applied else 0, "h")
    is_in_log = first < applied <= len(database_terms)
    extent = LogExtent("h", len(database_terms), database_terms[applied - 1] if is_in_log else None)
    reason = describe_divergence(position, extent, "/vault/data")
    matches = applied <= len(database_terms) and (
        not is_in_log or local_terms[applied - 1] == database_terms[applied - 1] or not applied
    )
    assert (not reason) == matches
    if reason:
        assert str(applied) in reason
        assert str(len(database_terms)) in reason
        assert "empty /vault/data" in reason


def test_local_copy_of_another_database_is_reported_as_diverged():
    assert "different database" in describe_divergence(LocalCopyPosition(3, 1, "h"), LogExtent("g", 9, 1), "/d")
    assert not describe_divergence(LocalCopyPosition(0, 0, ""), LogExtent("g", 9, None), "/d")
