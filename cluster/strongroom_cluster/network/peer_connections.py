"""This node's connections to its peers: the cluster port, consensus, request forwarding and stall notices."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final, Protocol

from strongroom_cluster.forwarding.link import PROTOCOLS as FORWARDING
from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardHandler,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_cluster.forwarding.receiver import ForwardReceiver
from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_cluster.network.identity import PROTOCOL as IDENTITY
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.network.listener import ClusterListener, LinkFactory
from strongroom_cluster.stalls.notices import PROTOCOL as STALL_NOTICES
from strongroom_cluster.stalls.receiver import NoticeReceiver
from strongroom_cluster.stalls.supervisor import ReporterSupervisor, StallParticipant
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_cluster.tls.rejections import RejectionLog

# How long requests in flight, in either direction, may take to finish when the connections are closed.
CLOSE_GRACE_PERIOD_SECONDS: Final = 2.0

# How long a former leader has to respond to the requests that it was already sent.
ABANDON_DELAY_SECONDS: Final = 0.5


class ConsensusTransport(Protocol):
    """The transport of consensus messages, which shares the cluster port. Its owner starts it once the port is open."""

    is_isolated: bool

    @property
    def protocols(self) -> Iterable[str]:
        """Return its ALPN protocols, in order of preference."""
        ...

    def create_link(self) -> asyncio.Protocol:
        """Create the server side of a connection whose TLS handshake is complete."""
        ...

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and new trusted CAs."""
        ...

    async def close(self) -> None:
        """Close all connections."""
        ...


class PeerConnections:
    """The peer connections, which are opened and closed each time the node is unsealed and sealed.

    `transport` carries consensus messages, and is None if the log is in a database instead of Raft. `handler` handles
    forwarded requests, and `is_member` decides which peers may send them.

    A stall notice tells peers that a node is alive but its event loop is blocked. A separate process, the stall
    reporter, sends this node's notices. `participant` supplies the term for them, and handles the notices of peers.

    `identity_guard` rejects the connections of a member's copy, whatever their protocol.
    """

    def __init__(
        self,
        host: str,
        port: int,
        transport: ConsensusTransport | None,
        handler: ForwardHandler,
        is_member: Callable[[str], bool],
        participant: StallParticipant,
        identity_guard: IdentityGuard,
    ) -> None:
        self.port = port
        self.identity_guard = identity_guard
        self.rejection_log = RejectionLog()
        self.stall_notice_receiver = NoticeReceiver(self._handle_stall_notice, self.rejection_log)
        self.stall_reporter: ReporterSupervisor | None = None
        self._participant = participant
        self._host = host
        self._transport = transport
        self._handler = handler
        self._is_member = is_member
        self._active_peer = ""  # the node that requests are forwarded to
        self._listener: ClusterListener | None = None
        self._incoming: ForwardReceiver | None = None
        self._outgoing: ForwardSender | None = None
        self._credentials: NodeCredentials | None = None
        self._not_isolated = asyncio.Event()
        self._not_isolated.set()

    @property
    def is_open(self) -> bool:
        """Return whether the cluster port is open."""
        return self._listener is not None

    @property
    def incoming_forward_count(self) -> int:
        """Return the number of forwarded requests that this node is handling."""
        return 0 if self._incoming is None else self._incoming.running

    @property
    def outgoing_forward_count(self) -> int:
        """Return the number of requests that this node has forwarded and is waiting for."""
        return 0 if self._outgoing is None else self._outgoing.in_flight_count

    def open(self, credentials: NodeCredentials) -> None:
        """Start listening, and accept peers. Raises OSError if the port is in use."""
        self.listen(credentials)
        self.accept_peers()

    def listen(self, credentials: NodeCredentials) -> None:
        """Start listening, for identity queries only. Raises OSError if the port is in use."""
        self._credentials = credentials
        self._incoming = ForwardReceiver(self._handle_forwarded, self._is_member, self.rejection_log)
        self.identity_guard.apply_credentials(credentials)
        protocols: dict[str, LinkFactory] = {
            STALL_NOTICES: self.stall_notice_receiver.create_link,
            IDENTITY: self.identity_guard.create_link,
        }
        protocols |= dict.fromkeys(FORWARDING, self._incoming.create_link)
        if self._transport is not None:
            protocols |= dict.fromkeys(self._transport.protocols, self._transport.create_link)
        listener = ClusterListener(self._host, self.port, protocols, credentials, self.rejection_log, admit=self._admit)
        listener.start()
        self.port = listener.port
        self._listener = listener

    def accept_peers(self) -> None:
        """Start using all protocols on the open port."""
        if self._credentials is not None:
            self._outgoing = ForwardSender(self._credentials)
            self.stall_reporter = ReporterSupervisor(self._participant, self._credentials)
            self.stall_reporter.start()

    def _admit(self, transport: asyncio.Transport, protocol: str) -> bool | Awaitable[bool]:
        if protocol == IDENTITY:
            return True
        if self._outgoing is None:
            return False
        is_raft_link = self._transport is not None and protocol in self._transport.protocols
        return self.identity_guard.admit(transport, is_raft_link=is_raft_link)

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and CAs. Connections to peers whose CA is no longer trusted are closed soon after."""
        self._credentials = credentials
        for component in (
            self.identity_guard,
            self._listener,
            self._incoming,
            self._outgoing,
            self._transport,
            self.stall_notice_receiver,
            self.stall_reporter,
        ):
            if component is not None:
                component.apply_credentials(credentials)

    def report_leader_change(self) -> None:
        """Notify the stall reporter of a leader change at once, because a new active node is busy and may stall."""
        if self.stall_reporter is not None:
            self.stall_reporter.record_heartbeat()

    def report_heartbeat(self) -> None:
        """Notify the stall reporter that the event loop has just sent or received a heartbeat of the log."""
        if self.stall_reporter is not None:
            self.stall_reporter.record_early_heartbeat()

    def _handle_stall_notice(self, peer: str, term: int) -> None:
        if self._not_isolated.is_set():
            self._participant.on_peer_stalled(peer, term)

    def has_connection_from(self, peer: str) -> bool:
        """Return whether a node has a forwarding connection to this one, as a running standby has to its leader."""
        return self._incoming is not None and self._incoming.has_connection_from(peer)

    def is_forwarding_failing(self, leader: str | None) -> bool:
        """Return whether this node keeps failing to connect to the leader."""
        return self._outgoing is not None and leader in self._outgoing.unreachable_peers

    def find_dial_error(self, peer: str) -> str:
        """Return why this node's latest attempt to connect to a peer failed, or ""."""
        return "" if self._outgoing is None else self._outgoing.dial_errors.get(peer, "")

    def is_partitioned(self, peers: Collection[str]) -> bool:
        """Return whether several peers' hosts are unreachable, and no peer is connected in either direction."""
        return (
            self._outgoing is not None
            and self._outgoing.is_partitioned(peers)
            and not any(map(self.has_connection_from, peers))
        )

    def disconnect_non_members(self) -> None:
        """Close the connections of nodes that are no longer members."""
        if self._incoming is not None:
            self._incoming.disconnect_non_members()

    def connect_to_leader(self, peer: str, address: str) -> None:
        """Connect to the active node ahead of the first request. `peer` is empty if this node is active.

        The previous active node gets a short grace period for pending requests. A frozen or partitioned node would
        never respond, so those requests then fail with an unknown outcome instead of waiting for their timeout.
        """
        previous_active, self._active_peer = self._active_peer, peer
        if self._outgoing is None:
            return
        if previous_active not in {"", peer}:
            asyncio.get_running_loop().call_later(ABANDON_DELAY_SECONDS, self._abandon_peer, previous_active)
        if peer:
            self._outgoing.preconnect(peer, address)

    def abandon_leader(self) -> None:
        """Fail the requests that wait for an unreachable active node. Later requests dial it again."""
        if self._outgoing is not None:
            self._outgoing.abandon_peer(self._active_peer)

    def _abandon_peer(self, peer: str) -> None:
        if peer != self._active_peer and self._outgoing is not None:
            self._outgoing.abandon_peer(peer)

    async def forward(
        self, peer: str, address: str, header: Mapping[str, str], payload: bytes, timeout_seconds: float
    ) -> ForwardedResponse:
        """Forward a request; see `ForwardSender.forward`."""
        if self._outgoing is None:
            raise ForwardRejected("this node is not participating in its cluster")
        if not self._not_isolated.is_set():
            raise ForwardRejected("cluster traffic is suspended on this node for a drill")
        return await self._outgoing.forward(peer, address, header, payload, timeout_seconds)

    async def probe(self, peer: str, address: str, header: Mapping[str, str], timeout_seconds: float) -> bool:
        """Check whether a peer responds to an empty request, on a new connection. Works while this node is isolated."""
        if self._credentials is None:
            return False
        sender = ForwardSender(self._credentials, timeout_seconds)
        try:
            await sender.forward(peer, address, header, b"", timeout_seconds)
        except ForwardRejected, ForwardOutcomeUnknown:
            return False
        finally:
            await sender.close()
        return True

    def set_isolated(self, *, is_isolated: bool) -> None:
        """Start or stop ignoring the other nodes, to simulate a network partition in a failover drill.

        Connections stay open, so peers notice only through their timeouts, as with a frozen host. Raft messages are
        dropped; forwarded requests and their responses are delayed until the isolation ends.
        """
        if self._transport is not None:
            self._transport.is_isolated = is_isolated
        if self.stall_reporter is not None:
            self.stall_reporter.is_isolated = is_isolated
        if is_isolated:
            self._not_isolated.clear()
        else:
            self._not_isolated.set()

    async def _handle_forwarded(self, request: ForwardedRequest) -> ForwardedResponse:
        if not self._not_isolated.is_set():
            await self._not_isolated.wait()
        try:
            response = await self._handler(request)
        except ForwardRejected:
            await self._not_isolated.wait()
            raise
        if not self._not_isolated.is_set():
            await self._not_isolated.wait()
        return response

    async def close(self, grace_seconds: float = CLOSE_GRACE_PERIOD_SECONDS) -> None:
        """Stop accepting requests, let running ones finish within the grace period, then disconnect. Idempotent."""
        listener, incoming, outgoing = self._listener, self._incoming, self._outgoing
        self._listener = self._incoming = self._outgoing = self._credentials = None
        if self.stall_reporter is not None:
            self.stall_reporter.close()
            self.stall_reporter = None
        if listener is not None:
            await listener.close()
        await self.identity_guard.close()
        self.stall_notice_receiver.close()
        if incoming is not None:
            await incoming.close(grace_seconds)
        if outgoing is not None:
            await outgoing.close(grace_seconds)
        if self._transport is not None:
            await self._transport.close()
