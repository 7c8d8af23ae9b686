import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.database.decision import (
    LEASE_SECONDS,
    RECONNECT_GRACE_SECONDS,
    CopyPosition,
    LeaderRow,
    LogExtent,
    describe_divergence,
    is_leadership_free,
)

LED = LeaderRow(term=7, holder="a", address="a:1", silence_seconds=0.5, is_connected=True, last_index=9)


def test_a_leader_that_renews_keeps_the_lead():
    assert not is_leadership_free(LED, 0.0)


@pytest.mark.parametrize("silence", [LEASE_SECONDS + 0.1, -LEASE_SECONDS - 0.1])
def test_a_silent_leader_loses_it_whichever_way_the_clock_was_set(silence):
    assert is_leadership_free(dataclasses.replace(LED, silence_seconds=silence), 0.0)


def test_a_leader_without_a_session_has_a_moment_to_come_back():
    gone = dataclasses.replace(LED, is_connected=False)
    assert not is_leadership_free(gone, RECONNECT_GRACE_SECONDS / 2)
    assert is_leadership_free(gone, RECONNECT_GRACE_SECONDS)


def test_a_lead_that_was_given_up_is_free():
    assert is_leadership_free(dataclasses.replace(LED, holder="", is_connected=False), 0.0)


entries = st.lists(st.integers(1, 3), min_size=1, max_size=8).map(sorted)  # the term of each entry


@pytest.mark.integration
@given(entries, entries, st.integers(0, 8), st.integers(0, 8))
def test_a_copy_fits_exactly_if_its_last_entry_is_the_databases(ours, theirs, applied, first):
    """Logs with one term at an index are the same up to there: terms are unique to one leader."""
    applied = min(applied, len(ours))
    place = CopyPosition(applied, ours[applied - 1] if applied else 0, "h")
    is_there = first < applied <= len(theirs)
    extent = LogExtent("h", len(theirs), theirs[applied - 1] if is_there else None)
    reason = describe_divergence(place, extent, "/vault/data")
    fits = applied <= len(theirs) and (not is_there or ours[applied - 1] == theirs[applied - 1] or not applied)
    assert (not reason) == fits
    if reason:
        assert str(applied) in reason
        assert str(len(theirs)) in reason
        assert "empty /vault/data" in reason


def test_a_copy_of_another_database_never_fits():
    assert "different database" in describe_divergence(CopyPosition(3, 1, "h"), LogExtent("g", 9, 1), "/d")
    assert not describe_divergence(CopyPosition(0, 0, ""), LogExtent("g", 9, None), "/d")
