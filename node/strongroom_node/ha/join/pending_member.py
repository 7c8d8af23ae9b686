"""A node that has started to join a Raft cluster, and must be unsealed to complete the join.

The invitation is a member's response to the join attempt: the seal configuration and the wrapped join key. With the
unwrapped key, the node requests a grant: its credentials and the member list.
"""

import asyncio
from itertools import starmap
from typing import Final

import structlog

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.membership import Members
from strongroom_cluster.raft.store import RaftStore
from strongroom_cluster.tls.certificates import ReleaseUnsupported
from strongroom_node.ha.address_change import ADDRESS_QUERY
from strongroom_node.ha.join.client import OLDER_CLUSTER_REMEDY, JoinClient, JoinInvitation, JoinUnavailable
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.shares import ShareConfig

_log = structlog.get_logger("core.ha")

DATA_TIMEOUT_SECONDS: Final = 600.0
"""Timeout for the cluster's data to arrive, as a snapshot or as log entries."""

_RETRY_SECONDS: Final = 1.0


class PendingMember:
    """Holds an invitation until the node is unsealed."""

    def __init__(self, join_client: JoinClient, invitation: JoinInvitation, store: RaftStore) -> None:
        self._join_client = join_client
        self._invitation = invitation
        self._store = store
        self._data_timeout: asyncio.Timeout | None = None

    @property
    def seal_kind(self) -> str:
        """Return the cluster's seal type."""
        return self._invitation.seal_kind

    @property
    def share_config(self) -> ShareConfig:
        """Return the number of key shares and the threshold."""
        return self._invitation.share_config

    @property
    def wrapped_join_key(self) -> bytes:
        """Return the join key that the seal must decrypt."""
        return self._invitation.wrapped_join_key

    async def join(self, join_key: SecretBytes) -> None:
        """Join the cluster and wait for its data to arrive. Raises BadRequest or Unavailable."""
        try:
            grant = await self._join_client.request_grant(self._invitation, join_key)
        except JoinUnavailable as error:
            raise BadRequest(f"failed to join raft cluster: {error}") from error
        _log.info("join request accepted", members=",".join(grant.members.addresses))
        store = self._store
        store.expect_cluster(grant.members)
        await store.start_raft(grant.credentials)
        try:
            async with asyncio.timeout(DATA_TIMEOUT_SECONDS) as self._data_timeout:
                while not await self._is_up_to_date():
                    await store.log.wait_until_applied(store.log.applied_index + 1, _RETRY_SECONDS)
                    if store.log.leader is None and await self._has_unsupported_quorum(grant.members):
                        await store.leave()
                        raise BadRequest(f"failed to join raft cluster: it is too old. {OLDER_CLUSTER_REMEDY}")
        except TimeoutError as error:
            await store.leave()
            raise Unavailable("the node was admitted, but the cluster's data did not arrive in time") from error
        finally:
            self._data_timeout = None

    def abort_join(self) -> None:
        """Stop waiting for the data, because the node is shutting down."""
        if self._data_timeout is not None:
            self._data_timeout.reschedule(0)

    async def _has_unsupported_quorum(self, members: Members) -> bool:
        """Return whether most voters run an older release, which an invitation with a redacted version hides."""

        async def is_unsupported(node_id: str, address: str) -> bool:
            try:
                await self._store.peer_connections.forward(node_id, address, ADDRESS_QUERY, b"", _RETRY_SECONDS)
            except (ForwardRejected, ForwardOutcomeUnknown) as error:
                return isinstance(error.__cause__, ReleaseUnsupported)
            return False

        return sum(await asyncio.gather(*starmap(is_unsupported, members.voters.items()))) >= members.quorum

    async def _is_up_to_date(self) -> bool:
        """Return whether this node has applied every write that was acknowledged when it was admitted.

        Earlier entries must not be acted on: they may hold old keys or the removal of a previous node with this ID.
        """
        try:
            await self._store.log.read_index()
        except ProposalRejected:
            return False
        return self._store.barrier.keyring.is_initialized
