"""Forward requests to the active node, each at most once."""

import asyncio
import errno
import socket
import ssl
from collections import deque
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from strongroom_cluster.forwarding.abandonment import ABANDON_CALLBACKS, HALF_CLOSE_SECONDS
from strongroom_cluster.forwarding.frames import (
    VERSION,
    AbandonFrame,
    CancelFrame,
    ForwardFrameInvalid,
    Frame,
    OutcomeUnknownFrame,
    RejectFrame,
    RequestFrame,
    ResponseFrame,
    ShutdownFrame,
    WelcomeFrame,
    encode,
)
from strongroom_cluster.forwarding.link import PROTOCOLS, ForwardLink
from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_cluster.tls.certificates import CertificateInvalid, ReleaseUnsupported
from strongroom_cluster.tls.credentials import NodeCredentials, create_tls_context
from strongroom_cluster.tls.dial import describe_dial_error, dial_peer
from strongroom_cluster.tls.rejections import RejectionLog

CONNECT_TIMEOUT_SECONDS: Final = 1.0
UNREACHABLE_AFTER_SECONDS: Final = 5.0
"""How long all dials must fail before a peer is unreachable. A dead active node is replaced sooner."""

IN_FLIGHT_MAX: Final = 8192
"""One for each connection of a listener. Requests then wait in the receiver's queue, which is fair, and not here."""

IN_FLIGHT_BYTES_MAX: Final = 64 << 20
WAITING_REQUESTS_MAX: Final = 4096


class ForwardSender:
    """Holds one connection (a *link*) to each node that it sends to. Use it on one event loop only."""

    def __init__(
        self, credentials: NodeCredentials | None, connect_timeout_seconds: float = CONNECT_TIMEOUT_SECONDS
    ) -> None:
        """Create a sender. Without credentials, it cannot dial other nodes."""
        self.rejection_log = RejectionLog("connection to the active node rejected")
        self._connect_timeout_seconds = connect_timeout_seconds
        self._in_flight_limit = _InFlightLimit()
        self._links: dict[tuple[str, str], _SenderLink] = {}
        self._dials: dict[tuple[str, str], asyncio.Task[_SenderLink]] = {}
        self._open_links: set[_SenderLink] = set()
        self._failing_since: dict[str, float] = {}
        self.unreachable_peers: set[str] = set()
        """The peers to which no link can be opened. A peer that only responds slowly is not among them."""
        self._unreachable_hosts: set[str] = set()  # those of them whose host does not even refuse the connection
        self.dial_errors: dict[str, str] = {}
        """Why the latest dial of each peer failed."""
        self._is_closed = False
        if credentials is not None:
            self.apply_credentials(credentials)

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and CAs for new connections, and retire links that are no longer trusted."""
        self._context = create_tls_context(credentials, is_server=False, protocols=tuple(PROTOCOLS))
        for link in list(self._open_links):
            if not link.is_trusted(credentials.trusted_cas):
                link.retire()

    @property
    def in_flight_count(self) -> int:
        """Return the number of requests in flight."""
        return self._in_flight_limit.count

    def is_partitioned(self, peers: Collection[str]) -> bool:
        """Return whether no link is open, and the hosts of several of `peers` are unreachable."""
        return not self._links and len(self._unreachable_hosts.intersection(peers)) > 1

    def preconnect(self, peer: str, address: str) -> None:
        """Connect to a newly known active node ahead of the first request."""
        if not self._is_closed and self._find_usable_link((peer, address)) is None:
            self._dial((peer, address))

    async def forward(
        self, peer: str, address: str, header: Mapping[str, str], payload: bytes, timeout_seconds: float
    ) -> ForwardedResponse:
        """Forward a request to `peer` at `address` (host:port) and return its response.

        Raises ForwardRejected if the request certainly had no effect, as when it is too large. Raises
        ForwardOutcomeUnknown if it was sent but no response arrived.
        """
        size = len(payload)
        link = self._links.get((peer, address))
        if link is None or self._is_closed or not link.is_ready or not self._in_flight_limit.try_acquire(size):
            started_at = asyncio.get_running_loop().time()
            link = await self._wait_for_link((peer, address), size, timeout_seconds)
            timeout_seconds -= asyncio.get_running_loop().time() - started_at
        try:
            return await link.exchange(header, payload, timeout_seconds)
        finally:
            self._in_flight_limit.release(size)

    def abandon_peer(self, peer: str) -> None:
        """Close the links to a former active node. Its pending requests fail with ForwardOutcomeUnknown."""
        for link in list(self._open_links):
            if link.peer == peer:
                link.abort()

    async def close(self, grace_seconds: float = 0.0) -> None:
        """Stop sending, wait up to the grace period for responses, then close all connections. Idempotent.

        Requests that are still in flight then fail with ForwardOutcomeUnknown.
        """
        self._is_closed = True
        if grace_seconds:
            await self._in_flight_limit.wait_until_empty(grace_seconds)
        dials = list(self._dials.values())
        for dial in dials:
            dial.cancel()
        for link in list(self._open_links):
            link.abort()
        await asyncio.gather(*dials, return_exceptions=True)

    # Connecting

    async def _wait_for_link(self, target: tuple[str, str], size: int, timeout_seconds: float) -> _SenderLink:
        """Reserve capacity for a request of `size` bytes, and return a writable link. Raises ForwardRejected."""
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._in_flight_limit.acquire(size)
                try:
                    return await self._acquire_link(target)
                except BaseException:
                    self._in_flight_limit.release(size)
                    raise
        except TimeoutError:
            raise ForwardRejected("the request could not be sent to the active node in time") from None

    async def _acquire_link(self, target: tuple[str, str]) -> _SenderLink:
        """Return a writable link to the target, dialing if necessary. Raises ForwardRejected."""
        if self._is_closed:
            raise ForwardRejected("this node is stopping")
        link = self._find_usable_link(target)
        if link is None:
            dial = self._dial(target)
            await asyncio.wait([dial])  # the dial is shared, so it must survive the cancellation of one waiter
            if dial.cancelled():
                raise ForwardRejected("this node is stopping")
            if dial.exception() is not None:
                raise ForwardRejected("the active node cannot be reached") from dial.exception()
            link = dial.result()
        await link.wait_until_writable()
        return link

    def _find_usable_link(self, target: tuple[str, str]) -> _SenderLink | None:
        link = self._links.get(target)
        return link if link is not None and link.is_usable else None

    def _dial(self, target: tuple[str, str]) -> asyncio.Task[_SenderLink]:
        dial = self._dials.get(target)
        if dial is None:
            dial = self._dials[target] = asyncio.get_running_loop().create_task(self._open_link(target))
            dial.add_done_callback(lambda task: self._finish_dial(target, task))
        return dial

    def _finish_dial(self, target: tuple[str, str], dial: asyncio.Task[_SenderLink]) -> None:
        self._dials.pop(target, None)
        if dial.cancelled():
            return
        error = dial.exception()
        self.dial_errors[target[0]] = "" if error is None else describe_dial_error(error, target[1])
        self._record_dial(target[0], error)
        if isinstance(error, ReleaseUnsupported):
            return  # the cluster port logs it, once for all protocols
        if isinstance(error, ssl.SSLError | CertificateInvalid):
            self.rejection_log.report_rejection(str(error), target[0])
        elif error is None:
            for other in [other for other in self._links if other[0] == target[0]]:  # also at an earlier address
                self._links.pop(other).retire()
            self._links[target] = dial.result()

    def _record_dial(self, peer: str, error: BaseException | None) -> None:
        now = asyncio.get_running_loop().time()
        self._unreachable_hosts.discard(peer)
        if error is None or any(link.peer == peer and link.is_usable for link in self._links.values()):
            self._failing_since.pop(peer, None)
            self.unreachable_peers.discard(peer)
        elif now - self._failing_since.setdefault(peer, now) >= UNREACHABLE_AFTER_SECONDS:
            self.unreachable_peers.add(peer)
            if isinstance(error, TimeoutError) or getattr(error, "errno", 0) in {errno.EHOSTUNREACH, errno.ENETUNREACH}:
                self._unreachable_hosts.add(peer)

    async def _open_link(self, target: tuple[str, str]) -> _SenderLink:
        link = _SenderLink(self)
        try:
            async with asyncio.timeout(self._connect_timeout_seconds):
                await self._connect(link, target)
                await link.wait_for_welcome()
        except BaseException:
            link.abort()
            raise
        return link

    async def _connect(self, link: _SenderLink, target: tuple[str, str]) -> None:
        peer, address = target
        loop = asyncio.get_running_loop()
        connect = partial(loop.create_connection, lambda: link, ssl=self._context, server_hostname="strongroom")
        await dial_peer(address, connect)
        if link.handshake_error is not None:
            raise link.handshake_error
        _require_peer(link, peer)

    # Called by links

    def register_link(self, link: _SenderLink) -> None:
        """Register an authenticated link."""
        self._open_links.add(link)

    def unregister_link(self, link: _SenderLink) -> None:
        """Unregister a closed link."""
        self._open_links.discard(link)
        self._links = {target: other for target, other in self._links.items() if other is not link}


class LocalProcessSender(ForwardSender):
    """Sends to another process of this node, over one end of a socket pair."""

    def __init__(
        self, connected_socket: socket.socket, connect_timeout_seconds: float = CONNECT_TIMEOUT_SECONDS
    ) -> None:
        super().__init__(None, connect_timeout_seconds)
        self._connected_socket = connected_socket

    async def _connect(self, link: _SenderLink, _target: tuple[str, str]) -> None:
        await asyncio.get_running_loop().create_unix_connection(lambda: link, sock=self._connected_socket)


class _SenderLink(ForwardLink):
    """A connection to the active node, with its pending requests."""

    def __init__(self, sender: ForwardSender) -> None:
        super().__init__()
        self._sender = sender
        self._in_flight: dict[int, asyncio.Future[ForwardedResponse]] = {}
        self._last_request_number = 0
        self._is_retired = False
        self._welcome = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()

    @property
    def is_usable(self) -> bool:
        """Return whether requests may be sent."""
        return self.is_open and not self._is_retired

    @property
    def is_ready(self) -> bool:
        """Return whether a request can be sent without waiting."""
        return self.is_writable and not self._is_retired and self.is_open

    def retire(self) -> None:
        """Stop using the link, and close it once no request is pending."""
        self._is_retired = True
        if not self._in_flight:
            self.flush_and_close()

    async def wait_for_welcome(self) -> None:
        """Wait until the peer accepts requests. Raises ConnectionResetError if it closes the link instead."""
        await self._welcome.wait()
        if not self.is_usable:
            raise ConnectionResetError("the peer closed the connection immediately")

    async def wait_until_writable(self) -> None:
        """Wait until the write buffer has drained or the connection is closed."""
        await self._writable.wait()

    async def exchange(self, header: Mapping[str, str], payload: bytes, timeout_seconds: float) -> ForwardedResponse:
        """Send a request and return its response. If the wait times out or is canceled, send the peer a Cancel frame.

        Raises ForwardRejected if the request was not sent or had no effect, or ForwardOutcomeUnknown.
        """
        if not self.is_usable:
            raise ForwardRejected("the connection to the active node has just closed")
        number = self._last_request_number + 1
        try:
            data = encode(RequestFrame(number, max(1, int(timeout_seconds * 1000)), header, payload))
        except ForwardFrameInvalid as error:
            raise ForwardRejected(str(error)) from error
        self._last_request_number = number
        loop = asyncio.get_running_loop()
        response_future: asyncio.Future[ForwardedResponse] = loop.create_future()
        self._in_flight[number] = response_future
        timer = loop.call_later(timeout_seconds, _time_out_response, response_future)  # cheaper than `asyncio.timeout`
        self.send(data)
        task = asyncio.current_task(loop)
        ABANDON_CALLBACKS[task] = partial(self._report_disconnect, number, loop.time())
        try:
            return await response_future
        finally:
            ABANDON_CALLBACKS.pop(task, None)
            timer.cancel()
            if self._in_flight.pop(number, None) is not None and self.is_open:
                self.send_frame(CancelFrame(number))
            if self._is_retired and not self._in_flight:
                self.flush_and_close()

    def _report_disconnect(self, number: int, sent_at: float) -> None:
        is_half_close = asyncio.get_running_loop().time() - sent_at < HALF_CLOSE_SECONDS
        if not is_half_close:
            self.send_frame(AbandonFrame(number))

    # Called by the connection

    def on_open(self) -> None:
        """Register with the sender."""
        self._sender.register_link(self)

    def on_rejected(self, reason: str) -> None:
        """Report the rejection."""
        self._sender.rejection_log.report_rejection(reason, self.peer or self.remote_address)

    def on_close(self) -> None:
        """Wake all waiters, and fail pending requests with ForwardOutcomeUnknown."""
        self._welcome.set()
        self._writable.set()
        self._sender.unregister_link(self)
        self._fail_requests_above(0, ForwardOutcomeUnknown("the connection to the active node was lost"))

    def on_unwritable(self) -> None:
        """Block new requests until the peer reads again."""
        self._writable.clear()

    def on_writable(self) -> None:
        """Unblock waiting requests."""
        self._writable.set()

    def on_frame(self, frame: Frame) -> None:
        """Dispatch a frame. A response that arrives after its waiter has gone is dropped."""
        match frame:
            case WelcomeFrame(version):
                if version != VERSION or self._welcome.is_set():
                    raise ForwardFrameInvalid("received a duplicate welcome frame, or one with an unsupported version")
                self._welcome.set()
            case ShutdownFrame(last_accepted):
                self._is_retired = True
                self._fail_requests_above(
                    last_accepted, ForwardRejected("the active node is shutting down and did not start this request")
                )
                if not self._in_flight:
                    self.flush_and_close()
            case ResponseFrame(number, header, payload):
                self._resolve_request(number, ForwardedResponse(header, payload))
            case RejectFrame(number, reason):
                self._resolve_request(number, ForwardRejected(reason))
            case OutcomeUnknownFrame(number, reason):
                self._resolve_request(number, ForwardOutcomeUnknown(reason))
            case _:
                raise ForwardFrameInvalid("received a request frame on a connection for responses")

    def _resolve_request(
        self, number: int, outcome: ForwardedResponse | ForwardRejected | ForwardOutcomeUnknown
    ) -> None:
        if not 0 < number <= self._last_request_number:
            raise ForwardFrameInvalid("received a response without a matching request")
        response_future = self._in_flight.pop(number, None)
        if response_future is None or response_future.done():
            return
        if isinstance(outcome, ForwardedResponse):
            response_future.set_result(outcome)
        else:
            response_future.set_exception(outcome)

    def _fail_requests_above(self, last_accepted: int, error: Exception) -> None:
        for number in [number for number in self._in_flight if number > last_accepted]:
            response_future = self._in_flight.pop(number)
            if not response_future.done():
                response_future.set_exception(error)


def _time_out_response(response_future: asyncio.Future[ForwardedResponse]) -> None:
    if not response_future.done():
        response_future.set_exception(ForwardOutcomeUnknown("the active node did not respond in time"))


def _require_peer(link: ForwardLink, peer: str) -> None:
    if link.peer != peer:
        raise CertificateInvalid("a different node responds at this address")


class _InFlightLimit:
    """A limit on the number and total size of requests in flight. Waiters are admitted in FIFO order."""

    def __init__(self) -> None:
        self.count = 0
        self._bytes = 0
        self._drain_waiters: list[asyncio.Future[None]] = []
        self._waiters: deque[tuple[asyncio.Future[None], int]] = deque()

    def try_acquire(self, size: int) -> bool:
        """Reserve capacity until `release` if that needs no wait, and return whether it is reserved."""
        if self._waiters or not self._has_capacity(size):
            return False
        self._reserve_capacity(size)
        return True

    async def acquire(self, size: int) -> None:
        """Reserve capacity until `release`. Raises ForwardRejected if too many requests are already waiting."""
        if not self.try_acquire(size):
            if len(self._waiters) >= WAITING_REQUESTS_MAX:
                raise ForwardRejected("too many requests are waiting for the active node")
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiters.append((waiter, size))
            try:
                await waiter
            except BaseException:
                if waiter.done() and not waiter.cancelled():
                    self.release(size)
                else:
                    with suppress(ValueError):  # `_admit_waiters` may have dropped the cancelled waiter
                        self._waiters.remove((waiter, size))
                    self._admit_waiters()
                raise

    async def wait_until_empty(self, timeout_seconds: float) -> None:
        """Wait up to `timeout_seconds` until no request is in flight."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                while self.count:
                    waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
                    self._drain_waiters.append(waiter)
                    await waiter

    def _has_capacity(self, size: int) -> bool:
        return self.count == 0 or (self.count < IN_FLIGHT_MAX and self._bytes + size <= IN_FLIGHT_BYTES_MAX)

    def _reserve_capacity(self, size: int) -> None:
        self.count += 1
        self._bytes += size

    def release(self, size: int) -> None:
        """Release the capacity of a finished request."""
        self.count -= 1
        self._bytes -= size
        self._admit_waiters()
        if not self.count and self._drain_waiters:
            waiters, self._drain_waiters = self._drain_waiters, []
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)

    def _admit_waiters(self) -> None:
        while self._waiters and (self._waiters[0][0].done() or self._has_capacity(self._waiters[0][1])):
            waiter, size = self._waiters.popleft()
            if not waiter.done():
                self._reserve_capacity(size)
                waiter.set_result(None)
