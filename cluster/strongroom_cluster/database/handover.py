"""Move the leadership of a database storage to a healthier node (docs/design/consensus.md#who-leads).

A leader cannot name its successor: it releases its lease, and the healthiest node is the first to campaign.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from math import inf
from typing import Final

import structlog

from strongroom_cluster.database.log import STEP_DOWN_WAIT_SECONDS, DatabaseLog
from strongroom_cluster.database.sleep import sleep_unless_woken
from strongroom_cluster.disks.health import DiskHealth
from strongroom_cluster.health.conditions import Condition, Severity
from strongroom_cluster.health.handover import (
    CUT_OFF_SECONDS,
    REPORT_AGE_SECONDS_MAX,
    SETTLE_SECONDS,
    HandoverPolicy,
    NodeReport,
    can_take_over,
)
from strongroom_cluster.port import LeadershipState
from strongroom_storage.aligned_timers import IDLE_INTERVAL_SECONDS, get_aligned_delay

_log = structlog.get_logger("strongroom.database")

CAMPAIGN_DELAY_SECONDS: Final = 0.5
"""How long a node leaves a free leadership to others, for each level of its severity: five polls."""

UNREADABLE_SECONDS: Final = REPORT_AGE_SECONDS_MAX + SETTLE_SECONDS
"""How long a leader may fail to read while a standby can. Reports from before a shared outage expire sooner."""

PARTITIONED_DELAY_SECONDS: Final = STEP_DOWN_WAIT_SECONDS + 1.0
"""How long a partitioned standby leaves a free leadership to others, including the node that has released it."""


class DatabaseHandover:
    """Decides when this node campaigns, and when it releases the leadership. Call `run` while the log runs."""

    def __init__(
        self,
        log: DatabaseLog,
        disk_health: DiskHealth,
        monotonic: Callable[[], float] = time.monotonic,
        *,
        node_id: str,
        is_partitioned: Callable[[], bool],
    ) -> None:
        self.list_peer_reports: Callable[[], Mapping[str, NodeReport]] = dict
        """Returns the latest report of each standby. The node layer sets this, because it receives them."""
        self.check_requested = asyncio.Event()
        self._log = log
        self._disk_health = disk_health
        self._monotonic = monotonic
        self._node_id = node_id
        self._is_partitioned = is_partitioned
        self._last_leader: str | None = None
        self._had_successor = False  # during the current leadership
        self._partitioned_since = inf
        self._policy = HandoverPolicy()
        self._leader_changed_at = monotonic()
        self._unreadable_since = inf
        log.watch_leader(self._record_leader_change)
        log.add_campaign_condition(self.may_campaign)

    def _record_leader_change(self, leader: str | None) -> None:
        self._last_leader = leader or self._last_leader
        self._had_successor = False
        self._leader_changed_at = self._monotonic()
        self._unreadable_since = inf

    def may_campaign(self) -> bool:
        """Return whether this node's conditions allow it to take a free leadership now."""
        conditions = self._log.conditions.read()
        if not self._log.peer_addresses and conditions.can_read:
            return True
        delay_seconds = conditions.severity * CAMPAIGN_DELAY_SECONDS
        if self._last_leader != self._node_id and self._is_partitioned():
            delay_seconds += PARTITIONED_DELAY_SECONDS
        return conditions.severity < Severity.CORRUPT and self._monotonic() >= self._leader_changed_at + delay_seconds

    async def run(self) -> None:
        """Check repeatedly until cancelled."""
        while True:
            await sleep_unless_woken(self.check_requested, get_aligned_delay(IDLE_INTERVAL_SECONDS))
            await self.check()

    async def check(self) -> None:
        """Release the leadership if that is due. A corrupt node needs no successor: it repairs itself as a standby."""
        if self._log.state is not LeadershipState.ACTIVE:
            return
        own = NodeReport(self._log.conditions.read(), self._disk_health.latency_seconds)
        peers = {
            node_id: report
            for node_id, report in self.list_peer_reports().items()
            if report.age_seconds <= REPORT_AGE_SECONDS_MAX and report.conditions.can_read
        }
        # Commits need no other node. But any standby may win the campaign, so all must be cut off.
        quorum = len(peers) if own.conditions.can_commit else 1
        is_corrupt = Condition.QUARANTINED in own.conditions
        now = self._monotonic()
        # Reads and the lease use separate sessions, so no election replaces a leader that has lost only the former.
        has_successor = any(can_take_over(own.conditions, peer.conditions) for peer in peers.values())
        is_unreadable = has_successor and not own.conditions.can_read
        self._unreadable_since = min(self._unreadable_since, now) if is_unreadable else inf
        # The standbys' hosts may be down instead. This node then leads again, and stays, because no report arrives.
        self._had_successor |= has_successor
        is_partitioned = self._had_successor and own.conditions.can_read and self._is_partitioned()
        self._partitioned_since = min(self._partitioned_since, now) if is_partitioned else inf
        is_due = is_corrupt or now >= self._unreadable_since + UNREADABLE_SECONDS
        if is_due or self._policy.select_successors(own, peers, quorum, now):
            _log.warning("releasing leadership", reason=own.reason, latency_seconds=own.latency_seconds)
            await self._log.transfer_leadership()
        elif now >= self._partitioned_since + CUT_OFF_SECONDS:
            _log.warning("releasing leadership", reason="this node has lost its connections to all standbys")
            await self._log.transfer_leadership()
