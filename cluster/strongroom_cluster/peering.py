"""This node's connections with the others, while it takes part: the cluster's port, consensus and forwarding."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from strongroom_cluster.forwarding.link import PROTOCOLS as FORWARDING
from strongroom_cluster.forwarding.outcome import Answer, Forwarded, ForwardRefused, ForwardUnknown, Handler
from strongroom_cluster.forwarding.receiver import ForwardReceiver
from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_cluster.listener import ClusterListener, MakeLink
from strongroom_cluster.raft.certificates import Credentials
from strongroom_cluster.raft.refusals import Refusals
from strongroom_cluster.raft.transport import PROTOCOLS as CONSENSUS
from strongroom_cluster.raft.transport import MtlsTransport, Receiver

# What requests on their way, in either direction, may still take when this node stops taking part.
GRACE_SECONDS: Final = 2.0

# For a node that leads no more to answer what it was sent before.
ABANDON_SECONDS: Final = 0.5


class Peering:
    """Closed until `open`; may be opened and closed again, as the node is unsealed and sealed.

    `transport` carries consensus; None where a database orders the log. `handler` answers what others forward;
    `is_member` says who may.
    """

    def __init__(
        self, host: str, port: int, transport: MtlsTransport | None, handler: Handler, is_member: Callable[[str], bool]
    ) -> None:
        self.port = port
        self.refusals = Refusals()
        self._host = host
        self._transport = transport
        self._handler = handler
        self._is_member = is_member
        self._active = ""  # whom requests are forwarded to
        self._listener: ClusterListener | None = None
        self._incoming: ForwardReceiver | None = None
        self._outgoing: ForwardSender | None = None
        self._credentials: Credentials | None = None
        self._audible = asyncio.Event()
        self._audible.set()

    @property
    def is_open(self) -> bool:
        """Whether other nodes can be reached and can reach this one."""
        return self._listener is not None

    @property
    def forwarded_running(self) -> int:
        """Requests of other nodes that are being answered here."""
        return 0 if self._incoming is None else self._incoming.running

    @property
    def forwarded_waiting(self) -> int:
        """Requests of this node that others are answering."""
        return 0 if self._outgoing is None else self._outgoing.flight

    def open(self, receiver: Receiver | None, credentials: Credentials) -> None:
        """Listen and dial. `receiver` takes the messages of consensus. Raises OSError if the address is taken."""
        self._credentials = credentials
        self._incoming = ForwardReceiver(self._handle, self._is_member, self.refusals)
        protocols: dict[str, MakeLink] = dict.fromkeys(FORWARDING, self._incoming.make_link)
        if self._transport is not None:
            protocols |= dict.fromkeys(CONSENSUS, self._transport.make_link)
        listener = ClusterListener(self._host, self.port, protocols, credentials, self.refusals)
        listener.start()
        self.port = listener.port
        self._listener = listener
        self._outgoing = ForwardSender(credentials)
        if self._transport is not None and receiver is not None:
            self._transport.refusals = self.refusals
            self._transport.start(receiver, credentials)

    def renew(self, credentials: Credentials) -> None:
        """Show another certificate, and trust other authorities. Connections of one that has ended soon end, too."""
        self._credentials = credentials
        for part in (self._listener, self._incoming, self._outgoing, self._transport):
            if part is not None:
                part.renew(credentials)

    def keep_members(self) -> None:
        """End the connections of those who are not members any more."""
        if self._incoming is not None:
            self._incoming.keep_members()

    def follow(self, peer: str, address: str) -> None:
        """Connect with the active node ahead of the first request; an empty `peer` is this one.

        The last one has a little time for what it was sent. A node that stands still, or is cut off, would never
        answer; its callers get an answer sooner: nobody knows.
        """
        before, self._active = self._active, peer
        if self._outgoing is None:
            return
        if before not in {"", peer}:
            asyncio.get_running_loop().call_later(ABANDON_SECONDS, self._abandon, before)
        if peer:
            self._outgoing.prepare(peer, address)

    def _abandon(self, peer: str) -> None:
        if peer != self._active and self._outgoing is not None:
            self._outgoing.abandon(peer)

    async def forward(
        self, peer: str, address: str, header: Mapping[str, str], payload: bytes, patience_seconds: float
    ) -> Answer:
        """See `ForwardSender.forward`."""
        if self._outgoing is None:
            raise ForwardRefused("this node does not take part in its cluster")
        if not self._audible.is_set():
            raise ForwardRefused("this node is silent for a drill")
        return await self._outgoing.forward(peer, address, header, payload, patience_seconds)

    async def probe(self, peer: str, address: str, header: Mapping[str, str], timeout_seconds: float) -> bool:
        """Check whether a peer responds to an empty request, on a new connection. Works while this node is silent."""
        if self._credentials is None:
            return False
        sender = ForwardSender(self._credentials, timeout_seconds)
        try:
            await sender.forward(peer, address, header, b"", timeout_seconds)
        except (ForwardRefused, ForwardUnknown):
            return False
        finally:
            await sender.close()
        return True

    def set_silent(self, *, is_silent: bool) -> None:
        """Start or stop ignoring the other nodes, for a drill.

        Connections stay open, so peers notice only through their timeouts, as with a frozen host. Raft messages are
        dropped; forwarded requests and their responses are delayed until the silence ends.
        """
        if self._transport is not None:
            self._transport.is_silent = is_silent
        if is_silent:
            self._audible.clear()
        else:
            self._audible.set()

    async def _handle(self, request: Forwarded) -> Answer:
        await self._audible.wait()
        try:
            response = await self._handler(request)
        except ForwardRefused:
            await self._audible.wait()
            raise
        await self._audible.wait()
        return response

    async def close(self, grace_seconds: float = GRACE_SECONDS) -> None:
        """Begin nothing more, let what runs for others finish for a while, and hang up. Idempotent."""
        listener, incoming, outgoing = self._listener, self._incoming, self._outgoing
        self._listener = self._incoming = self._outgoing = self._credentials = None
        if listener is not None:
            await listener.close()
        if incoming is not None:
            await incoming.close(grace_seconds)
        if outgoing is not None:
            await outgoing.close(grace_seconds)
        if self._transport is not None:
            await self._transport.close()
