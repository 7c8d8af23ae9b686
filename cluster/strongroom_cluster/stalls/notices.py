"""The stall notice, which tells peers that a node's event loop is blocked, and when to send it. No I/O.

A notice says: "my process is running, my event loop is busy, and in this term I am the leader or follow it". It only
delays timeouts. It confirms no read and acknowledges no entry, so safety never depends on it.
"""

import struct
from typing import Final

PROTOCOL: Final = "strongroom-stalls/1"
"""The ALPN name on the cluster port. The dialer sends notices, and the other side sends nothing."""

NOTICE_STRUCT: Final = struct.Struct(">Q")
"""A notice on the wire: the sender's term."""

STALL_SECONDS_MAX: Final = 5.0
"""The longest stall through which a node keeps its role. Requests wait this long for an active node anyway."""

HEARTBEAT_INTERVAL_SECONDS: Final = 0.05
"""How often the event loop sends a heartbeat to the stall reporter, and how often the reporter repeats a notice.

The stall reporter is the process that sends the notices. The value equals Raft's heartbeat interval.
"""

STALL_SECONDS_MIN: Final = 2 * HEARTBEAT_INTERVAL_SECONDS
"""The age of the last heartbeat at which notices start: a third of the shortest election timeout."""


def is_tolerated_stall(seconds_since_heartbeat: float) -> bool:
    """Return whether an event loop that last ran its timers this long ago is stalled, but not yet for too long."""
    return STALL_SECONDS_MIN <= seconds_since_heartbeat <= STALL_SECONDS_MAX + STALL_SECONDS_MIN


def compute_check_delay(seconds_since_heartbeat: float) -> float:
    """Return how long the reporter may sleep before the next notice can be due."""
    return (
        STALL_SECONDS_MIN - seconds_since_heartbeat
        if seconds_since_heartbeat < STALL_SECONDS_MIN
        else HEARTBEAT_INTERVAL_SECONDS
    )
