"""Adds, promotes and removes members, on the active node, one change at a time."""

import asyncio
from collections.abc import Callable
from typing import Any, Final

import structlog

from strongroom_cluster.errors import ProposalOutcomeUnknown, ProposalRejected
from strongroom_cluster.membership import Members, MembershipChangeRejected
from strongroom_cluster.raft.log import RaftLog
from strongroom_cluster.write_tracker import record_side_effect
from strongroom_node.ha.node_records import NodeRecordStore
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.errors import CommitUnknown, NotActive

_log = structlog.get_logger("core.ha")

MembershipChange = Callable[[Members], Members]


class Membership:
    """The cluster's membership and the operations that change it."""

    def __init__(self, own_id: str, log: RaftLog, node_records: NodeRecordStore) -> None:
        self._own_id: Final = own_id
        self._log = log
        self._node_records = node_records
        self._change_lock = asyncio.Lock()
        self.is_restore_in_progress = False
        """Whether a snapshot restore is in progress, during which nodes must not join or change roles."""

    def describe_configuration(self) -> dict[str, Any]:
        """Return the members for `sys/storage/raft/configuration`.

        `format` is the storage format that all members support. While it is still the format of the previous version,
        a node can be downgraded to that version.
        """
        members, leader = self._log.members, self._log.leader
        servers = [
            {
                "node_id": node_id,
                "address": address,
                "leader": node_id == leader,
                "protocol_version": "3",
                "voter": node_id in members.voters,
            }
            for node_id, address in sorted(members.addresses.items())
        ]
        return {"index": self._log.configuration_index, "servers": servers, "format": members.format}

    async def change(self, apply_change: MembershipChange) -> None:
        """Change the membership and wait for the change to commit.

        Raises BadRequest for an invalid change, NotActive if this node is no longer leader, Unavailable if another
        change is in progress, and CommitUnknown if no quorum responded in time.
        """
        async with self._change_lock:
            try:
                await self._log.change_members(apply_change)
                record_side_effect()
            except MembershipChangeRejected as error:
                raise BadRequest(str(error)) from error
            except ProposalOutcomeUnknown as error:
                record_side_effect()
                raise CommitUnknown("timed out waiting for the membership change") from error
            except ProposalRejected as error:
                if not self._log.is_active:
                    raise NotActive(str(error)) from error
                raise Unavailable(f"cluster membership cannot be changed now: {error}") from error

    def require_no_restore_in_progress(self) -> None:
        """Raise Unavailable during a restore, when nodes must not join or change roles.

        A restore carries over the node records as they were when it started, so later changes would be lost.
        """
        if self.is_restore_in_progress:
            raise Unavailable("a snapshot is being restored; retry when the restore has completed")

    async def remove(self, node_id: str) -> bool:
        """Remove a node, or return False if it is not a member. The active node transfers leadership first."""
        if node_id not in self._log.members:
            return False
        await self._transfer_leadership_if_self(node_id)
        await self.change(lambda members: members.without(node_id) if node_id in members else members)
        await self._node_records.delete_record(node_id)
        _log.info("node removed", node_id=node_id)
        return True

    async def promote(self, node_id: str) -> None:
        """Make a permanent non-voter eligible for promotion. Autopilot promotes it once it has caught up."""
        self.require_no_restore_in_progress()
        self._require_member(node_id)
        await self._node_records.set_non_voter(node_id, non_voter=False)

    async def demote(self, node_id: str) -> None:
        """Make a node a permanent non-voter."""
        self.require_no_restore_in_progress()
        self._require_member(node_id)
        await self._transfer_leadership_if_self(node_id)
        await self._node_records.set_non_voter(node_id, non_voter=True)
        if node_id in self._log.members.voters:
            await self.change(lambda members: members.with_demoted(node_id))
            _log.info("node demoted", node_id=node_id)

    def _require_member(self, node_id: str) -> None:
        if node_id not in self._log.members:
            raise BadRequest(f'"{node_id[:128]}" is not a member of the cluster')

    async def _transfer_leadership_if_self(self, node_id: str) -> None:
        """Transfer leadership if `node_id` is this node, then raise NotActive to have the request forwarded."""
        if node_id != self._own_id:
            return
        if len(self._log.members.voters) == 1:
            raise BadRequest("the last voter cannot be removed or demoted")
        if not await self._log.transfer_leadership():
            raise Unavailable("no other voter could take over from this node")
        raise NotActive("leadership was transferred")
