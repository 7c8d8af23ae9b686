"""Admit new nodes on the active node: issue join challenges and verify the responses.

The join key is derived from the root key. A node proves that it can unwrap the join key, and then receives a grant: its
credentials and the member list, encrypted.
"""

import base64
import binascii
from collections.abc import Callable
from typing import Any, Final

import structlog

from strongroom_cluster.autopilot import PeerStatus
from strongroom_cluster.membership import Members
from strongroom_cluster.network.join import (
    JoinCandidate,
    JoinChallenger,
    JoinRejected,
    derive_join_key,
    require_admissible,
)
from strongroom_cluster.raft.log import RaftLog
from strongroom_node.backup.seal_info import ClusterSealInfo
from strongroom_node.ha.cluster_ca import ClusterCAStore
from strongroom_node.ha.log_limiter import LogLimiter
from strongroom_node.ha.members import Membership
from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.barrier.barrier import Barrier

_log = structlog.get_logger("core.ha")

BASE64_CHARACTERS_MAX: Final = 4096
"""Limit on a base64 challenge or response. Both are far smaller."""


class JoinAdmission:
    """Issues join challenges and adds members. `monotonic` returns monotonic seconds."""

    def __init__(
        self,
        barrier: Barrier,
        log: RaftLog,
        membership: Membership,
        ca_store: ClusterCAStore,
        node_records: NodeRecordStore,
        seal_info: ClusterSealInfo,
        monotonic: Callable[[], float],
    ) -> None:
        self._barrier = barrier
        self._log = log
        self._membership = membership
        self._ca_store = ca_store
        self._node_records = node_records
        self._seal_info = seal_info
        self._monotonic = monotonic
        self._challenger: JoinChallenger | None = None
        self._generation = -1
        self._log_limiter = LogLimiter(monotonic)

    def close(self) -> None:
        """Wipe the join key, which invalidates outstanding challenges."""
        if self._challenger is not None:
            self._challenger.wipe()
        self._challenger, self._generation = None, -1

    def issue_challenge(self, node_id: str) -> dict[str, Any]:
        """Return a challenge for a node, with the data that it needs to respond. Raises BadRequest."""
        seal_type, share_config, wrapped_join_key = self._seal_info.build_join_seal_info()
        try:
            challenge = self._get_challenger().issue_challenge(node_id, self._monotonic())
        except JoinRejected as error:
            raise BadRequest(str(error)) from error
        return {
            "challenge": base64.b64encode(challenge).decode(),
            "join_key": base64.b64encode(wrapped_join_key).decode(),
            "seal_config": {
                "type": seal_type,
                "secret_shares": share_config.shares,
                "secret_threshold": share_config.threshold,
            },
        }

    async def admit_node(self, candidate: JoinCandidate, challenge: str, proof: str) -> dict[str, Any]:
        """Verify that a node holds the join key, add it as a learner, and return its credentials.

        Raises BadRequest if the node is rejected, and Unavailable or CommitUnknown if the membership cannot change now.
        """
        try:
            challenge_bytes, proof_bytes = _decode_base64(challenge), _decode_base64(proof)
            self._get_challenger().verify_proof(challenge_bytes, proof_bytes, candidate, self._monotonic())
            await self._add_learner(candidate)
            credentials = self._ca_store.issue_credentials(candidate.node_id)
            if credentials is None:
                raise Unavailable("the cluster has no CA yet")
            encrypted_credentials = self._get_challenger().encrypt_grant(
                challenge_bytes, candidate, credentials, self._log.members
            )
        except JoinRejected as error:
            self._log_limiter.log(
                _log.warning, "joining node rejected", node_id=candidate.node_id[:64], reason=str(error)
            )
            raise BadRequest(str(error)) from error
        _log.info(
            "joining node admitted", node_id=candidate.node_id, address=candidate.address, non_voter=candidate.non_voter
        )
        return {"grant": base64.b64encode(encrypted_credentials).decode()}

    async def _add_learner(self, candidate: JoinCandidate) -> None:
        """Add the node as a learner. Autopilot promotes it once it has caught up and is stable."""
        members = self._log.members
        require_admissible(members, candidate, self._log.list_peers())
        self._membership.require_no_restore_in_progress()
        has_run = bool(self._node_records.find(candidate.node_id).version)  # an attempt to join stores no version
        if has_run:
            await self._node_records.departures.record([candidate.node_id])
        await self._node_records.store_record(
            candidate.node_id,
            NodeRecord(cluster_address=f"https://{candidate.address}", non_voter=candidate.non_voter),
        )
        if candidate.node_id in members:
            # The node may return with an empty disk, so its earlier acknowledgments must not count.
            await self._membership.change(
                lambda current: _remove_member_with_same_id(current, candidate, self._log.list_peers())
            )
            _log.info("member with the same node ID removed before it rejoins", node_id=candidate.node_id)
            if has_run:
                _log.warning(
                    "member joins again with an empty store",
                    node_id=candidate.node_id,
                    reason="its storage directory was emptied or replaced, or its data volume is not mounted",
                )
        await self._membership.change(lambda current: _add_candidate(current, candidate))

    def _get_challenger(self) -> JoinChallenger:
        """Return the challenger for the current root key."""
        generation = self._barrier.generation("keys")
        if self._challenger is None or generation != self._generation:
            self.close()
            self._challenger = JoinChallenger(derive_join_key(self._barrier.keys.root_key()))
            self._generation = generation
        return self._challenger


def _add_candidate(members: Members, candidate: JoinCandidate) -> Members:
    """Return the members with the candidate as a learner. Raises JoinRejected if it is no longer admissible."""
    require_admissible(members, candidate)
    return members.with_learner(candidate.node_id, candidate.address)


def _remove_member_with_same_id(members: Members, candidate: JoinCandidate, peers: list[PeerStatus]) -> Members:
    """Return the members without the existing member that has the candidate's node ID.

    Raises JoinRejected if the candidate is no longer admissible.
    """
    require_admissible(members, candidate, peers)
    return members.without(candidate.node_id)


def _decode_base64(text: str) -> bytes:
    """Decode a base64 value. Raises BadRequest."""
    try:
        return base64.b64decode(text[:BASE64_CHARACTERS_MAX], validate=True)
    except (binascii.Error, ValueError) as error:
        raise BadRequest("challenge and answer must be base64") from error
