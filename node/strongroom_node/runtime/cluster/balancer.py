"""Apply the rules of `ha/balancer.py` to the echoes and records of the members."""

from collections.abc import Callable, Iterable

import structlog

from strongroom_node.ha.balancer import BalancerStatus, find_lost_nodes, select_balanced_nodes
from strongroom_node.ha.node_records import NodeRecordStore
from strongroom_node.ha.node_status import SILENT_AFTER_SECONDS, StatusTracker

_log = structlog.get_logger("core.ha")


class BalancedNodes:
    """The members that the load balancer uses. Use this on the active node, which receives the echoes."""

    def __init__(
        self, statuses: StatusTracker, records: NodeRecordStore, list_members: Callable[[], Iterable[str]]
    ) -> None:
        self._statuses = statuses
        self._records = records
        self._list_members = list_members

    async def update_records(self) -> None:
        """Store which members the balancer is expected to use. This usually writes once in the life of a member."""
        statuses = self._list_statuses()
        balanced = self._list_balanced(statuses)
        selected = select_balanced_nodes(statuses, balanced)
        for node_id in selected ^ balanced:
            await self._records.set_balanced(node_id, is_balanced=node_id in selected)
            _log.info("use by the load balancer recorded", node_id=node_id, is_used=node_id in selected)

    def find_lost(self) -> dict[str, float]:
        """Return the seconds for which the balancer has not used each member that it has lost."""
        statuses = self._list_statuses()
        return find_lost_nodes(statuses, self._list_balanced(statuses))

    def _list_balanced(self, node_ids: Iterable[str]) -> set[str]:
        return {node_id for node_id in node_ids if self._records.find(node_id).is_balanced}

    def _list_statuses(self) -> dict[str, BalancerStatus | None]:
        return {node_id: self._find_status(node_id) for node_id in self._list_members()}

    def _find_status(self, node_id: str) -> BalancerStatus | None:
        if node_id == self._statuses.node_id:
            status = self._statuses.find_status(node_id)
        else:
            status = self._statuses.find_recent_status(node_id, SILENT_AFTER_SECONDS)
        return status.balancer if status and status.get_conditions().can_serve else None
