"""Log matching: how a follower reconciles `AppendEntries` with its own log."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sim.disk import SimDisk

from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.log_matching import match_entries
from strongroom_cluster.raft.messages import AppendEntries

LOG = [1, 1, 2, 2, 2]  # terms of entries 1 to 5


def build_journal(terms: list[int], commit: int = 0) -> RaftJournal:
    disk = SimDisk(lambda _where: None)
    log = RaftJournal(disk, disk)
    for index, term in enumerate(terms, 1):
        log.add(b"\x00x", index, term)
    log.setRaftCommitIndex(commit)
    return log


def build_append_entries(previous: int, previous_term: int, terms: list[int]) -> AppendEntries:
    entries = tuple((b"\x00x", previous + step, term) for step, term in enumerate(terms, 1))
    return AppendEntries(9, 0, previous, previous_term, entries, 1)


def test_matching_entries_are_not_truncated() -> None:
    result = match_entries(build_journal(LOG), build_append_entries(1, 1, [1, 2]))
    assert (result.match_index, result.entries, result.truncates) == (3, (), False)
    result = match_entries(build_journal(LOG), build_append_entries(2, 1, [2, 2, 2, 3]))
    assert (result.match_index, [entry[1] for entry in result.entries], result.truncates) == (6, [6], False)


def test_conflicting_entry_truncates_the_log() -> None:
    result = match_entries(build_journal(LOG), build_append_entries(2, 1, [2, 3]))
    assert (result.match_index, result.previous_index, [entry[1] for entry in result.entries]) == (4, 3, [4])
    assert result.truncates


def test_gap_or_term_mismatch_is_rejected_with_a_retry_index() -> None:
    assert match_entries(build_journal(LOG), build_append_entries(9, 2, [2]))[:2] == (None, 6)
    assert match_entries(build_journal(LOG), build_append_entries(5, 3, [3]))[:2] == (None, 3)
    assert match_entries(build_journal(LOG, commit=4), build_append_entries(5, 3, [3]))[:2] == (None, 5)


def test_entries_covered_by_a_snapshot_count_as_matching() -> None:
    log = build_journal(LOG, commit=5)
    log.deleteEntriesTo(3)
    assert match_entries(log, build_append_entries(0, 0, [1, 1, 2])).match_index == 3
    result = match_entries(log, build_append_entries(1, 1, [1, 2, 2, 2, 3]))
    assert (result.match_index, [entry[1] for entry in result.entries]) == (6, [6])


@pytest.mark.integration
@given(
    st.lists(st.integers(1, 3), max_size=6),
    st.lists(st.integers(1, 3), max_size=6),
    st.integers(0, 6),
    st.integers(0, 6),
)
def test_follower_log_matches_the_leader_up_to_the_match_index(follower_terms, leader_terms, start, count) -> None:
    follower_terms, leader_terms = sorted(follower_terms), sorted(leader_terms)
    start = min(start, len(leader_terms))
    log = build_journal(follower_terms)
    terms = leader_terms[start : start + count]
    result = match_entries(log, build_append_entries(start, leader_terms[start - 1] if start else 0, terms))
    if result.match_index is None:
        return
    if result.truncates:
        log.deleteEntriesFrom(result.previous_index + 1 - log.base_index)
    for data, index, term in result.entries:
        log.add(data, index, term)
    assert result.match_index == start + len(terms)
    stored_terms = [log.term_at(index) for index in range(start + 1, result.match_index + 1)]
    assert stored_terms == terms
