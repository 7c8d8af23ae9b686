"""The messages and rules that distinguish a member from a copy of its machine. No I/O.

See docs/design/consensus.md#node-identity.

Each process generates its own keys, so a certificate's fingerprint identifies a process. The member is the process that
responds at the member's stored address. A connection carries one query and one report, each a line of JSON.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import Final

import msgspec

PROTOCOL: Final = "strongroom-identity/1"
"""The ALPN name on the cluster port."""

DUPLICATE_EVENT: Final = "several nodes have the same ID; stop the copy"

LINK_SILENCE_SECONDS_MAX: Final = 30.0
"""How long a silent connection counts as a paused member. TCP closes a dead one in seconds, but a proxy may not."""


class Verdict(StrEnum):
    """A member's opinion of a process that uses another member's ID."""

    CONFIRMED = "confirmed"
    UNCONTESTED = "uncontested"
    CONNECTED = "connected"
    OUTDATED = "outdated"
    DUPLICATE = "duplicate"

    @property
    def is_accepted(self) -> bool:
        """Return whether the process may act as the member."""
        return self in {Verdict.CONFIRMED, Verdict.UNCONTESTED}

    @property
    def is_copy(self) -> bool:
        """Return whether the process is a copy. After `CONNECTED`, it may still turn out to be the member."""
        return self in {Verdict.OUTDATED, Verdict.DUPLICATE}


REASONS: Final = {
    Verdict.CONNECTED: "another process is still connected with this ID",
    Verdict.OUTDATED: "the node is not at the member's address, and lacks entries that the member has acknowledged",
    Verdict.DUPLICATE: "another process with this ID has responded at the member's address",
}


class LogPosition(msgspec.Struct, frozen=True):
    """The last entry that a node has applied from a database's log, which the database may since have lost."""

    history_id: str
    index: int
    term: int
    highest_term: int = 0  # that the node has seen in the leader row
    leading_term: int = 0  # in which the node may still acknowledge a write, or 0


class DatabaseUse(msgspec.Struct, frozen=True):
    """The database that a node uses. Unlike a position, any node with the cluster's CA gets this."""

    history_id: str
    server_id: str  # empty unless the node is connected to it, and has just read a verified log there
    term: int  # in the leader row of the latest verified log


class IdentityQuery(msgspec.Struct, frozen=True):
    """A query for which of these certificates the receiver owns. `last_index` requests a verdict on the sender.

    `nonce` lets a process recognize its own query, even if a copy of its memory has the same certificate.
    """

    nonce: str = ""
    fingerprints: tuple[str, ...] = ()
    last_index: int | None = None
    position: LogPosition | None = None  # requests the receiver's position in return


class ClusterView(msgspec.Struct, frozen=True):
    """A node's voters and generation, and its leader if it is in contact with one."""

    leader: str = ""
    voters: frozenset[str] = frozenset()
    generation: int = 0


class IdentityReport(msgspec.Struct, frozen=True):
    """The response. `is_dialing` means that the responder waits for the sender to accept a Raft connection."""

    is_own_query: bool = False
    fingerprints: frozenset[str] = frozenset()
    is_dialing: bool = False
    verdict: Verdict = Verdict.UNCONTESTED
    view: ClusterView = ClusterView()
    position: LogPosition | None = None
    database: DatabaseUse | None = None


class PeerState(msgspec.Struct, frozen=True):
    """What a Raft node knows about a member: its connection, and the last committed entry that it has on disk."""

    link_fingerprint: str = ""
    link_silence_seconds: float = 0.0
    is_dialed: bool = False  # whether this node waits for the member to accept a connection
    durable_index: int = 0
    has_heartbeats: bool = False  # whether one of the two is the leader; an idle connection may be half open


def judge_process(
    fingerprint: str,
    report: IdentityReport | None,
    state: PeerState,
    *,
    is_raft_link: bool = False,
    last_index: int | None = None,
    is_known_copy: bool = False,
) -> Verdict:
    """Decide whether the process with a certificate is the member. `report` came from the member's stored address.

    `is_raft_link` means that the process opened a Raft connection. `last_index` is the reported end of its log.
    `is_known_copy` means that another process responded at that address when this one last dialed for Raft.
    """
    if report is not None:
        # A copy of a virtual machine's memory has the member's certificate, but the member did not dial.
        is_unsolicited = is_raft_link and state.link_fingerprint and not report.is_dialing
        return Verdict.CONFIRMED if fingerprint in report.fingerprints and not is_unsolicited else Verdict.DUPLICATE
    if is_known_copy:  # it would otherwise take over at the member's next restart
        return Verdict.DUPLICATE
    if state.link_fingerprint == fingerprint:  # it may have acknowledged more entries since it sent its query
        return Verdict.UNCONTESTED
    if last_index is not None and last_index < state.durable_index:
        return Verdict.OUTDATED
    # Without a quorum, waiting would be an outage. Other protocols may use a later certificate than the Raft link.
    may_wait = state.has_heartbeats and (is_raft_link or last_index is not None)
    if state.link_fingerprint and may_wait and state.link_silence_seconds < LINK_SILENCE_SECONDS_MAX:
        return Verdict.CONNECTED
    return Verdict.UNCONTESTED


def combine_verdicts(own_address_report: IdentityReport | None, verdicts: Collection[Verdict]) -> Verdict:
    """Decide whether this node is the member, from the report at its stored address and the others' verdicts.

    One confirmation is enough, because this node's own configuration may be outdated. It proves nothing if the other
    process has this node's certificate too.
    """
    other = None if own_address_report is None or own_address_report.is_own_query else own_address_report
    shares_certificate = other is not None and bool(other.fingerprints)
    if Verdict.CONFIRMED in verdicts and not shares_certificate:
        return Verdict.CONFIRMED
    if other is not None:
        return Verdict.DUPLICATE
    objections = (Verdict.DUPLICATE, Verdict.OUTDATED, Verdict.CONNECTED)
    return next((verdict for verdict in objections if verdict in verdicts), Verdict.UNCONTESTED)
