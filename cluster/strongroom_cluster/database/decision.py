"""Decide whether leadership is available. No I/O."""

from dataclasses import dataclass, replace
from typing import Final

from strongroom_cluster.formats import OLDEST_FORMAT
from strongroom_cluster.stalls.notices import STALL_SECONDS_MAX

LEASE_SECONDS: Final = 3.0
"""The leader's lease duration, by the database's clock. A crash is detected sooner, because the session closes."""

RECONNECT_GRACE_SECONDS: Final = 0.1

STALL_NOTICE_TTL_SECONDS: Final = 0.5
"""How long a `StallNotice` extends the leader's lease.

This is ten times the interval between notices, so that the leader has time to renew its lease after the stall.
"""

RENEW_INTERVAL_SECONDS: Final = 1.0
"""The leader renews its lease after this long without an append: a third of the lease duration."""

STALLED_LEASE_SECONDS_MAX: Final = RENEW_INTERVAL_SECONDS + STALL_SECONDS_MAX + STALL_NOTICE_TTL_SECONDS
"""The age of a lease at which notices no longer extend it: the longest stall, starting just as a renewal is due."""


@dataclass(frozen=True, slots=True)
class LeaderRow:
    """The leader row and the last log index, from one query. `holder` is empty if the leader has stepped down."""

    term: int
    holder: str
    address: str  # host:port of the holder's cluster port
    seconds_since_renewal: float  # since the last renewal, by the database's clock; negative if the clock was set back
    is_connected: bool  # the holder's session exists
    last_index: int
    format: int = OLDEST_FORMAT  # the latest format that all nodes can read
    renewed_at: float = 0.0  # in Unix seconds, by the database's clock
    table_id: int = 0  # the same on a replica, but not in a restored log table; 0 if the database has no such ID
    survives_failover: bool = False  # whether every commit waits for all replicas that could be promoted

    @property
    def has_leader(self) -> bool:
        """Return whether the holder is connected to this server, and renews its lease."""
        return bool(self.holder) and self.is_connected and abs(self.seconds_since_renewal) <= LEASE_SECONDS


@dataclass(frozen=True, slots=True)
class StallNotice:
    """A notification that a node's event loop is blocked, with the monotonic time of its arrival."""

    sender: str = ""
    term: int = 0
    received_at: float = 0.0


def extend_lease_for_stall(leader_row: LeaderRow, notice: StallNotice, now: float) -> LeaderRow:
    """Return the leader row, with a renewed lease if its holder has just reported a stall."""
    is_from_holder = (notice.sender, notice.term) == (leader_row.holder, leader_row.term)
    is_fresh = now - notice.received_at <= STALL_NOTICE_TTL_SECONDS
    is_tolerated = abs(leader_row.seconds_since_renewal) <= STALLED_LEASE_SECONDS_MAX
    return (
        replace(leader_row, seconds_since_renewal=0.0) if is_from_holder and is_fresh and is_tolerated else leader_row
    )


def is_leadership_free(leader_row: LeaderRow, disconnected_seconds: float) -> bool:
    """Return whether a node may take over. `disconnected_seconds` is how long the holder's session has been gone.

    A leader that only lost its connection reconnects within `RECONNECT_GRACE_SECONDS`, which avoids a failover.
    """
    is_lease_expired = abs(leader_row.seconds_since_renewal) > LEASE_SECONDS
    return not leader_row.holder or is_lease_expired or disconnected_seconds >= RECONNECT_GRACE_SECONDS
