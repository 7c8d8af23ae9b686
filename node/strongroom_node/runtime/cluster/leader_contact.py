"""Fail a partitioned standby's forwarded requests, so that their clients can move to another node.

A new leader's election fails them too, but a partitioned standby never learns of one. TCP reports the loss only after
five seconds, and not at all through a relay that still acknowledges packets.
"""

from collections.abc import Callable
from typing import Final

from strongroom_storage.aligned_timers import IDLE_INTERVAL_SECONDS, sleep_aligned

POLL_INTERVAL_SECONDS: Final = IDLE_INTERVAL_SECONDS

SILENT_POLLS_MAX: Final = 10
"""Two seconds. A request then waits up to five more for its outcome, and must end within ten.

Polls are counted instead of time, so that a stall of this node does not count.
"""


async def watch_leader_contact(*, has_contact: Callable[[], bool], on_lost: Callable[[], None]) -> None:
    """Call `on_lost` once for each period without contact with a leader. Runs until canceled."""
    silent_polls = 0
    while True:
        await sleep_aligned(POLL_INTERVAL_SECONDS)
        silent_polls = 0 if has_contact() else silent_polls + 1
        if silent_polls == SILENT_POLLS_MAX:
            on_lost()
