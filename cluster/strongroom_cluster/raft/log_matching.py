"""The AppendEntries consistency check on a follower. No I/O.

pysyncobj truncates everything after the previous entry, whether it matches or not, so a delayed message can remove
acknowledged entries. Here only a real conflict truncates (Raft paper, figure 2, AppendEntries, rules 3 and 4).
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_cluster.raft.messages import AppendEntries, LogEntry


@dataclass(frozen=True, slots=True)
class SyncObjFixes:
    """Fixes to pysyncobj that a test can disable, to verify that the simulator detects the bugs they prevent."""

    ignores_acks_from_other_terms: bool = True
    truncates_conflicts_only: bool = True


ALL_SYNCOBJ_FIXES: Final = SyncObjFixes()


class DeferredAck:
    """The AppendEntries response that is deferred until the received entries are durable."""

    def __init__(self) -> None:
        self.pending: tuple[str, int, int, int] | None = None  # leader, term, last index to acknowledge, round

    def defer(self, leader: str, term: int, match_index: int, round_number: int) -> None:
        """Defer the response to a round (one numbered set of AppendEntries), replacing any earlier deferred response.

        The response acknowledges all entries received from this leader in this term.
        """
        if self.pending is not None and self.pending[:2] == (leader, term):
            match_index = max(match_index, self.pending[2])
        self.pending = (leader, term, match_index, round_number)

    def drop(self) -> None:
        """Discard the deferred response, for example because it belongs to an earlier term."""
        self.pending = None


class MatchResult(NamedTuple):
    """The result of checking an `AppendEntries` against the log.

    `match_index` is the index up to which this log now matches the leader's, or None if the consistency check failed.
    `resend_index` is then the index to resend from. `entries` are the new entries that follow `previous_index`.
    """

    match_index: int | None
    resend_index: int = 0
    previous_index: int = 0
    previous_term: int = 0
    entries: tuple[LogEntry, ...] = ()
    truncates: bool = False


def match_entries(
    journal: RaftJournal, message: AppendEntries, *, truncates_conflicts_only: bool = True
) -> MatchResult:
    """Check a leader's `AppendEntries` against the log."""
    previous, term, entries = message.previous_index, message.previous_term, message.entries
    base = journal.base_index
    if previous < base:
        # Entries up to `base`, the oldest one in memory, are committed and so match. Only later entries can be new.
        last_index = previous + len(entries)
        if last_index <= base:
            return MatchResult(match_index=base)
        _, _, term = entries[base - previous - 1]
        entries = entries[base - previous :]
        previous = base
    if previous > journal.last_index:
        return MatchResult(match_index=None, resend_index=journal.last_index + 1)
    if journal.term_at(previous) != term:
        return MatchResult(match_index=None, resend_index=_find_term_start(journal, previous))
    if truncates_conflicts_only:
        matching_count = 0
        for _, entry_index, entry_term in entries:
            if journal.term_at(entry_index) != entry_term:
                break
            matching_count += 1
        if matching_count:
            _, previous, term = entries[matching_count - 1]
            entries = entries[matching_count:]
    match_index = entries[-1][1] if entries else previous  # an entry is (command, index, term)
    truncates = previous < journal.last_index and (bool(entries) or not truncates_conflicts_only)
    return MatchResult(match_index, 0, previous, term, entries, truncates)


def _find_term_start(journal: RaftJournal, index: int) -> int:
    """Return the first uncommitted index of a conflicting term, so that the leader can skip the term in one step."""
    term = journal.term_at(index)
    while index > journal.commit_index + 1 and journal.term_at(index - 1) == term:
        index -= 1
    return max(index, journal.commit_index + 1)
