"""The Raft transport between nodes, over mutual TLS 1.3.

A frame is length (4, big-endian) | body. Each side's first frame is a greeting. Only the certificate identifies the
peer, and ALPN negotiates the format version that the peer supports. A protocol violation closes the connection and is
logged with a rate limit.
"""

import asyncio
import socket
import ssl
import time
from contextlib import suppress
from functools import partial
from typing import Final, Protocol, cast

from strongroom_cluster.formats import PREVIOUS_FORMAT, build_alpn_protocols
from strongroom_cluster.network.identity import PeerState
from strongroom_cluster.network.identity_guard import compute_fingerprint
from strongroom_cluster.raft.fence import accepts_at_hint
from strongroom_cluster.raft.messages import (
    FRAME_BYTES_MAX,
    HEAD_BYTES,
    GenerationStatus,
    Message,
    MessageInvalid,
    MessageTypeUnknown,
    NotMember,
    decode,
    encode,
    peek_leader_term,
)
from strongroom_cluster.raft.stats import PeerTraffic
from strongroom_cluster.raft.timeouts import RaftTimings
from strongroom_cluster.supervision import supervise_loop
from strongroom_cluster.tls.certificates import RETIRED_CA_GRACE_SECONDS, CertificateInvalid, identify_peer, is_trusted
from strongroom_cluster.tls.credentials import NodeCredentials, create_tls_context
from strongroom_cluster.tls.dial import describe_dial_error, dial_peer
from strongroom_cluster.tls.rejections import RejectionLog
from strongroom_storage.aligned_timers import sleep_aligned

# Negotiated through ALPN, so that several protocols and versions can share the cluster port.
PROTOCOLS: Final = build_alpn_protocols("strongroom-raft")

# The greeting tells the dialer that its certificate was accepted; in TLS 1.3 the client's handshake completes before
# that. After a quorum recovery, the sender's `GenerationStatus` follows in the same frame.
GREETING: Final = b"strongroom-raft/1"
_GREETING_BYTES_MAX: Final = 128  # a status has at most 21 bytes today
_LENGTH_BYTES: Final = 4

# Messages are dropped above this backlog. The leader's limits on in-flight data are lower, so a backlog of this size
# means that the peer has stopped reading.
_UNSENT_BYTES_MAX: Final = 64 << 20

# Redial delay after being rejected as a non-member. If the node is added, a member dials it.
NOT_MEMBER_REDIAL_SECONDS: Final = 5.0
# Redial delay after a rejection by a node in a quorum recovery. A lost node must learn soon that it was committed.
RECOVERY_REDIAL_SECONDS: Final = 0.5
# Timeout for the peer's greeting, which an authenticated node sends immediately.
GREETING_TIMEOUT_SECONDS: Final = 2.0
# A peer needs one connection, but several overlap while it reconnects.
LINKS_PER_PEER_MAX: Final = 4
# Delay before a peer is reported as unreachable. It is longer than a node restart, so that only a closed port or a
# wrong address is reported.
UNREACHABLE_AFTER_SECONDS: Final = 5.0
# Timeout for sending the final message on a connection.
_FINAL_MESSAGE_TIMEOUT_SECONDS: Final = 1.0


class TransportReceiver(Protocol):
    """The callbacks through which the transport notifies a node."""

    @property
    def leader(self) -> str | None:
        """Return this node's leader, whose messages are accepted regardless of the local configuration."""
        ...

    @property
    def is_membership_current(self) -> bool:
        """Return whether the local configuration can be trusted: there is one, and this node has a leader."""
        ...

    def receive(self, peer: str, message: Message) -> None:
        """Handle a message from an authenticated peer."""
        ...

    def on_partial_message(self, peer: str, term: int) -> None:
        """Handle more bytes of an incomplete message that `peer` sent as the leader of `term`."""
        ...

    def on_peer_generation(self, peer: str, status: GenerationStatus, *, is_dialed: bool) -> None:
        """Handle a peer's generations, before its other messages. `is_dialed` means that this node connected to it."""
        ...

    def find_rejection_reason(self, peer: str, status: GenerationStatus, *, is_dialed: bool) -> str:
        """Return why a quorum recovery rules out a connection, or ""."""
        ...

    def on_connected(self, peer: str, peer_format: int) -> None:
        """Handle a new connection to a peer that supports format versions up to `peer_format`."""
        ...

    def on_disconnected(self, peer: str) -> None:
        """Handle a lost connection."""
        ...

    def on_unreachable(self, peer: str, address: str, reason: str) -> None:
        """Handle a peer that has been unreachable for `UNREACHABLE_AFTER_SECONDS`.

        Called on every further failed attempt.
        """
        ...


class MTLSTransport:
    """One connection to each member. If both sides dial, the connection dialed by the greater ID is retained."""

    protocols = PROTOCOLS

    def __init__(self, name: str, timings: RaftTimings, traffic: dict[str, PeerTraffic] | None = None) -> None:
        self.name = name
        self.traffic: dict[str, PeerTraffic] = {} if traffic is None else traffic
        self.is_isolated = False
        """Whether a failover drill makes this node drop all messages, sent and received, with its connections open."""
        self.generation_status = GenerationStatus()
        self._timings = timings
        self.rejection_log = RejectionLog()
        self._addresses: dict[str, str] = {}
        self.address_hints: dict[str, str] = {}
        """The addresses to which members may have moved, dialed in turn with the stored ones.

        See docs/design/consensus.md#address-changes.
        """
        self._links: dict[str, _Link] = {}
        self._dialers: dict[str, asyncio.Task[None]] = {}
        self._open_links: set[_Link] = set()
        self._links_changed = asyncio.Event()  # set when a link closes or its CA is retired
        self._rejected_until: dict[str, float] = {}  # redial times for peers after a rejection
        self._receiver: TransportReceiver | None = None
        self._context: ssl.SSLContext | None = None

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and new trusted CAs for future connections.

        A connection to a peer whose CA is no longer trusted is closed after a grace period. If this node opened that
        connection, it dials a replacement in the meantime.
        """
        self._context = create_tls_context(credentials, is_server=False, protocols=tuple(PROTOCOLS))
        for link in self._open_links:
            if not link.has_retired_ca and not link.is_trusted(credentials.trusted_cas):
                link.has_retired_ca = True
                asyncio.get_running_loop().call_later(RETIRED_CA_GRACE_SECONDS, link.abort)
        self._links_changed.set()

    def create_link(self) -> asyncio.Protocol:
        """Create the server side of a connection for which the cluster listener has completed the TLS handshake."""
        return _Link(self)

    def start(self, receiver: TransportReceiver, credentials: NodeCredentials) -> None:
        """Dial the members and report events to `receiver`."""
        self._receiver = receiver
        self.apply_credentials(credentials)
        self._dial_all(is_starting=True)

    async def close(self) -> None:
        """Close all connections without notifying the receiver. The transport can be started again."""
        self._receiver = None
        self._context = None
        self.address_hints = {}
        dialers = list(self._dialers.values())
        self._dialers.clear()
        for dialer in dialers:
            dialer.cancel()
        for link in list(self._open_links):
            link.abort()
        self._links.clear()
        await asyncio.gather(*dialers, return_exceptions=True)

    def send(self, peer: str, message: Message) -> None:
        """Send a message, or drop it if there is no connection or the peer has stopped reading."""
        link = self._links.get(peer)
        if link is not None and not self.is_isolated:
            link.send_message(message)

    def set_peers(self, addresses: dict[str, str]) -> None:
        """Stay connected to these nodes and close the connections to all others."""
        self.address_hints = {
            name: hint for name, hint in self.address_hints.items() if addresses.get(name) == self._addresses.get(name)
        }
        self._addresses = dict(addresses)
        for name in set(self._dialers) - set(addresses):
            self._dialers.pop(name).cancel()
            self._rejected_until.pop(name, None)
        for name in set(self.traffic) - set(addresses):
            del self.traffic[name]
        leader = None if self._receiver is None else self._receiver.leader
        for name in set(self._links) - set(addresses):
            # A node that is catching up applies old configurations, which may not include the leader yet.
            if name != leader:
                self._links[name].abort()
        if self._context is not None:
            self._dial_all(is_starting=False)

    def announce_generation(self, status: GenerationStatus) -> None:
        """Send this node's status to all current and future peers, and close the connections that it rules out."""
        self.generation_status = status
        self._rejected_until.clear()
        for link in self._open_links:
            if link.is_hinted and not (link.has_received_greeting and accepts_at_hint(status, link.peer_status)):
                link.abort()
            else:
                link.send_message(status)
        for link in list(self._links.values()):
            self._enforce_fence(link)

    def describe_peer(self, peer: str) -> PeerState:
        """Return the state of this node's connections to a peer."""
        link = self._links.get(peer)
        if link is None:
            return PeerState(is_dialed=self._is_dialing(peer))
        return PeerState(link.fingerprint, time.monotonic() - link.received_at, self._is_dialing(peer))

    # Connecting

    def _dial_all(self, *, is_starting: bool) -> None:
        for name in self._addresses:
            if name not in self._dialers:
                keep_connected = partial(self._keep_connected, name, is_starting=is_starting)
                self._dialers[name] = asyncio.create_task(supervise_loop(f"dial {name}", keep_connected))

    async def _keep_connected(self, peer: str, *, is_starting: bool) -> None:
        """Dial a peer whenever it is disconnected.

        The node with the lower ID waits longer, because its connection is discarded if both nodes dial. A starting node
        does not wait, so that it learns of a quorum recovery before its first election.
        """
        timings = self._timings
        redial_seconds = timings.reconnect_delay_seconds if self.name > peer else 3 * timings.reconnect_delay_seconds
        if self.name < peer and not is_starting:
            await asyncio.sleep(redial_seconds)
        now = asyncio.get_running_loop().time
        last_connected_at = now()
        hint = None
        while True:
            if self._is_connected(peer):
                await self._wait_until_disconnected(peer)
                last_connected_at = now()
                await sleep_aligned(redial_seconds)  # half the delay on average
                continue
            if now() >= self._rejected_until.get(peer, 0.0) and not self._is_dialing(peer):
                hint = None if hint else self.address_hints.get(peer)
                try:
                    async with asyncio.timeout(timings.connect_timeout_seconds):
                        await self._dial(peer, hint)
                except (OSError, TimeoutError, ValueError, CertificateInvalid) as error:
                    if isinstance(error, ssl.SSLError | CertificateInvalid):
                        self.rejection_log.report_error(error, peer)
                    elif now() - last_connected_at >= UNREACHABLE_AFTER_SECONDS and self._receiver is not None:
                        address = hint or self._addresses[peer]
                        self._receiver.on_unreachable(peer, address, describe_dial_error(error, address))
            await asyncio.sleep(redial_seconds)

    async def _wait_until_disconnected(self, peer: str) -> None:
        while self._is_connected(peer):
            self._links_changed.clear()
            await self._links_changed.wait()

    def _is_connected(self, peer: str) -> bool:
        link = self._links.get(peer)
        return link is not None and not (link.has_retired_ca and link.is_dialed)

    def _is_dialing(self, peer: str) -> bool:
        """Return whether a connection that this node opened waits for a greeting, while the peer verifies it."""
        return any(
            link.peer == peer and link.is_dialed and not (link.has_received_greeting or link.is_closed)
            for link in self._open_links
        )

    async def _dial(self, peer: str, hint: str | None) -> None:
        link = _Link(self, dialed_member=(peer, self._addresses[peer]), is_hinted=hint is not None)
        loop = asyncio.get_running_loop()
        connect = partial(loop.create_connection, lambda: link, ssl=self._context, server_hostname="strongroom")
        await dial_peer(hint or self._addresses[peer], connect)
        if link.handshake_error is not None:
            raise link.handshake_error
        if link.peer != peer:
            link.abort()
            raise CertificateInvalid("a different node responds at this address")

    # Called by links

    def register_link(self, link: _Link) -> None:
        """Register a link that has received the peer's greeting."""
        peer = link.peer
        if peer == self.name or self._receiver is None:
            link.abort()
            return
        if link.is_hinted:
            if not accepts_at_hint(self.generation_status, link.peer_status):
                self.rejection_log.report_rejection("a quorum recovery rules out the peer's new address", peer)
                self.address_hints.pop(peer, None)
                link.abort()
                return
            link.send_greeting()
        if self._is_non_member(peer):
            self._reject_non_member(link)
            return
        self.check_generation(link)
        if link.is_closed:
            return
        previous_link = self._links.get(peer)
        if previous_link is not None:
            is_preferred = previous_link.is_dialed != link.is_dialed and previous_link.is_dialed == (self.name > peer)
            # With another certificate, the previous link leads to a copy, or was left half open by a power failure.
            if is_preferred and previous_link.fingerprint == link.fingerprint:
                link.abort()
                return
            del self._links[peer]
            self._receiver.on_disconnected(peer)
            previous_link.abort()
        self._links[peer] = link
        self.rejection_log.unsupported_peers.discard(peer)
        link.traffic = self.traffic.setdefault(peer, link.traffic)
        self._receiver.on_connected(peer, link.peer_format)

    def admit_link(self, link: _Link) -> bool:
        """Return whether to accept a link after its handshake. Reject non-members and a peer's excess connections."""
        self._open_links.add(link)
        if link.is_dialed and link.dialed_member != (link.peer, self._addresses.get(link.peer)):
            link.abort()  # a greeting would tell the wrong node that it is a member
        elif self._is_non_member(link.peer):
            link.send_greeting()
            self._reject_non_member(link)
        elif sum(other.peer == link.peer for other in self._open_links) > LINKS_PER_PEER_MAX:
            self.rejection_log.report_rejection("too many connections from one node", link.peer)
            link.abort()
        else:
            return True
        return False

    def _is_non_member(self, peer: str) -> bool:
        """Return whether a peer is certainly not a member. Without a leader, the local configuration may be stale."""
        if peer in self._addresses or self._receiver is None:
            return False
        return self._receiver.is_membership_current and peer != self._receiver.leader

    def disconnect_non_members(self) -> None:
        """Send `NotMember` to non-members and close their connections. Call when there is a leader again."""
        for peer, link in list(self._links.items()):
            if not link.is_closed and self._is_non_member(peer):
                self._reject_non_member(link)

    def _reject_non_member(self, link: _Link) -> None:
        reason = "not a member of this cluster"
        if self.generation_status.logged_generation:
            reason += "; if it was lost before the quorum recovery, stop it and empty its storage"
        self.rejection_log.report_rejection(reason, link.peer)
        link.send_and_close(NotMember())

    def check_generation(self, link: _Link) -> None:
        """Report the generations of a link's peer, and close the link if they rule it out."""
        if self._receiver is not None:
            self._receiver.on_peer_generation(link.peer, link.peer_status, is_dialed=link.is_dialed)
        self._enforce_fence(link)

    def _enforce_fence(self, link: _Link) -> None:
        if self._receiver is None or link.is_closed:
            return
        reason = self._receiver.find_rejection_reason(link.peer, link.peer_status, is_dialed=link.is_dialed)
        if reason:
            self.rejection_log.report_rejection(reason, link.peer)
            if link.is_dialed:
                self._delay_redial(link.peer)
            link.send_and_close(None)

    def _delay_redial(self, peer: str) -> None:
        link = self._links.get(peer)
        is_recovering = link is not None and link.peer_status.is_recovering
        delay = RECOVERY_REDIAL_SECONDS if is_recovering else NOT_MEMBER_REDIAL_SECONDS
        self._rejected_until[peer] = asyncio.get_running_loop().time() + delay

    def unregister_link(self, link: _Link) -> None:
        """Unregister a closed link."""
        self._open_links.discard(link)
        self._links_changed.set()
        if self._links.get(link.peer) is link:
            del self._links[link.peer]
            if self._receiver is not None:
                self._receiver.on_disconnected(link.peer)

    def on_message(self, peer: str, message: Message) -> None:
        """Pass a link's message to the receiver."""
        if type(message) is NotMember:
            self._delay_redial(peer)
        if self._receiver is not None and not self.is_isolated:
            self._receiver.receive(peer, message)

    def on_partial_frame(self, peer: str, head: bytes) -> None:
        """Report that more of a leader's message has arrived. `head` is the start of the frame's body."""
        term = peek_leader_term(head)
        if term is not None and self._receiver is not None and not self.is_isolated:
            self._receiver.on_partial_message(peer, term)


class _Link(asyncio.Protocol):
    """One TLS connection to a peer."""

    def __init__(
        self, owner: MTLSTransport, *, dialed_member: tuple[str, str] | None = None, is_hinted: bool = False
    ) -> None:
        self._owner = owner
        self.dialed_member = dialed_member  # the ID and stored address of the member that this node dialed
        self.is_hinted = is_hinted  # whether it was dialed at an address hint; the peer must then greet first
        self.is_dialed = dialed_member is not None  # whether this node opened the connection
        self.has_retired_ca = False  # whether the peer's CA is no longer trusted
        self.peer = ""
        self.fingerprint = ""  # of the peer's certificate
        self.received_at = time.monotonic()
        self.peer_format = PREVIOUS_FORMAT  # the latest format version that the peer supports
        self.peer_status = GenerationStatus()
        self.handshake_error: CertificateInvalid | None = None  # for the dialer; the listener checks for itself
        self.traffic = PeerTraffic()
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self.has_received_greeting = False
        self.is_closed = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Identify the peer from its verified certificate and send the greeting."""
        self._transport = cast("asyncio.Transport", transport)
        try:
            self.peer, self.peer_format = identify_peer(transport.get_extra_info("ssl_object"), PROTOCOLS)
        except CertificateInvalid as error:
            self.handshake_error = error
            self.abort()
            return
        self.fingerprint = compute_fingerprint(transport.get_extra_info("ssl_object"))
        _set_socket_options(self._transport)
        self._transport.set_write_buffer_limits(high=_UNSENT_BYTES_MAX)
        if not self._owner.admit_link(self):
            return
        if not self.is_hinted:
            self.send_greeting()
        asyncio.get_running_loop().call_later(GREETING_TIMEOUT_SECONDS, self._require_greeting)

    def send_greeting(self) -> None:
        """Send the first frame."""
        status = self._owner.generation_status
        self.send(GREETING if status == GenerationStatus() else GREETING + encode(status))

    def send_message(self, message: Message) -> None:
        """Send a message. A peer ignores the types and fields that its version lacks."""
        self.send(encode(message))

    def send(self, body: bytes) -> None:
        """Write a frame, unless the peer has stopped reading."""
        transport, traffic = self._transport, self.traffic
        if transport is not None and not self.is_closed and transport.get_write_buffer_size() < _UNSENT_BYTES_MAX:
            transport.write(len(body).to_bytes(_LENGTH_BYTES, "big") + body)
            traffic.messages_sent += 1
            traffic.bytes_sent += _LENGTH_BYTES + len(body)
        else:
            traffic.dropped += 1

    def is_trusted(self, trusted_cas: bytes) -> bool:
        """Return whether one of the CAs in `trusted_cas` issued the peer's certificate."""
        return self._transport is None or is_trusted(self._transport.get_extra_info("ssl_object"), trusted_cas)

    def abort(self) -> None:
        """Abort the connection and ignore any data already received."""
        self.is_closed = True
        if self._transport is not None:
            # A canceled handshake task closes a rejected link again, and asyncio then cannot abort it.
            with suppress(AttributeError):
                self._transport.abort()

    def send_and_close(self, message: Message | None) -> None:
        """Send a final message, if any, and close, ignoring further input. Only the first call has an effect."""
        if self._transport is None or self.is_closed or self._transport.is_closing():
            return  # an asyncio TLS transport cannot be aborted after a second close, even if the first was the peer's
        if message is not None:
            self.send_message(message)
        self.is_closed = True
        self._transport.close()
        asyncio.get_running_loop().call_later(_FINAL_MESSAGE_TIMEOUT_SECONDS, self.abort)

    def data_received(self, data: bytes) -> None:
        """Split the stream into frames and handle each."""
        self.received_at = time.monotonic()
        buffer = self._buffer
        buffer += data
        offset = 0
        try:
            while len(buffer) - offset >= _LENGTH_BYTES and not self.is_closed and self._transport is not None:
                size = int.from_bytes(buffer[offset : offset + _LENGTH_BYTES], "big")
                self._check_frame_size(size)
                if len(buffer) - offset - _LENGTH_BYTES < size:
                    break
                offset += _LENGTH_BYTES + size
                self._handle_frame(bytes(buffer[offset - size : offset]))
        except MessageInvalid as error:
            self._owner.rejection_log.report_rejection(str(error), self.peer)
            self.abort()
            buffer.clear()
            return
        del buffer[:offset]
        if buffer and self.has_received_greeting and not self.is_closed:
            self._owner.on_partial_frame(self.peer, bytes(buffer[_LENGTH_BYTES : _LENGTH_BYTES + HEAD_BYTES]))

    def _check_frame_size(self, size: int) -> None:
        if size > (FRAME_BYTES_MAX if self.has_received_greeting else _GREETING_BYTES_MAX):
            raise MessageInvalid("a frame is too large")

    def _require_greeting(self) -> None:
        if not self.has_received_greeting and not self.is_closed and self._transport is not None:
            self._owner.rejection_log.report_rejection("timed out waiting for the peer's greeting", self.peer)
            self.abort()

    def _handle_frame(self, body: bytes) -> None:
        if self.has_received_greeting:
            traffic = self.traffic
            traffic.messages_received += 1
            traffic.bytes_received += _LENGTH_BYTES + len(body)
            try:
                message = decode(body)
            except MessageTypeUnknown:
                return
            if type(message) is GenerationStatus:
                self.peer_status = message
                self._owner.check_generation(self)
            else:
                self._owner.on_message(self.peer, message)
        elif body.startswith(GREETING):
            status = GenerationStatus() if body == GREETING else decode(body[len(GREETING) :])
            if type(status) is not GenerationStatus:
                raise MessageInvalid("the peer's greeting is malformed")
            self.peer_status = status
            self.has_received_greeting = True
            self._owner.register_link(self)
        else:
            raise MessageInvalid("the peer uses an unsupported protocol or version")

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  -- the cause does not matter
        """Notify the transport that owns this link."""
        self._transport = None
        self._owner.unregister_link(self)


def _set_socket_options(transport: asyncio.Transport) -> None:
    """Disable Nagle's algorithm, and detect a dead peer in seconds instead of 15 minutes."""
    transport_socket = transport.get_extra_info("socket")
    if transport_socket is not None:
        transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        transport_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)
        transport_socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
