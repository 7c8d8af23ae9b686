"""Release the leadership of a database storage when this node's disk hangs or is slow (ADR 0073).

The log is in the database, but every audited request waits for the spool on the active node's disk.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Protocol

import structlog

from strongroom_cluster.disks.handover import REPORT_AGE_SECONDS_MAX, HandoverPolicy, PeerDisk
from strongroom_cluster.disks.health import TICK_SECONDS, DiskHealth

_log = structlog.get_logger("core.ha")


class ReleasableLog(Protocol):
    """The part of the log that a handover uses."""

    @property
    def is_active(self) -> bool:
        """Return whether this node is the leader."""
        ...

    async def transfer_leadership(self) -> bool:
        """Step down and return whether another node took over."""
        ...


class DatabaseDiskHandover:
    """Compares this node's disk with those of the standbys. Call `run` while the node is unsealed."""

    def __init__(
        self, log: ReleasableLog, health: DiskHealth, list_peer_disks: Callable[[], Mapping[str, PeerDisk]]
    ) -> None:
        self._log = log
        self._health = health
        self._list_peer_disks = list_peer_disks
        self._policy = HandoverPolicy()

    async def run(self) -> None:
        """Check repeatedly until cancelled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            await self.check(time.monotonic())

    async def check(self, now: float) -> None:
        """Step down if that is due.

        Any standby whose disk does not hang may take over. So a hung leader needs one faster standby, while a slow one
        needs all of them to be faster.
        """
        if not self._log.is_active:
            return
        own = self._health.report
        peers = {
            node_id: disk
            for node_id, disk in self._list_peer_disks().items()
            if disk.age_seconds <= REPORT_AGE_SECONDS_MAX
        }
        if self._policy.select_successors(own, peers, 1 if own.is_hung else len(peers), now):
            reason = "the disk is not responding" if own.is_hung else "the disk is slow"
            _log.warning("releasing leadership", reason=reason, latency_seconds=own.latency_seconds)
            await self._log.transfer_leadership()
