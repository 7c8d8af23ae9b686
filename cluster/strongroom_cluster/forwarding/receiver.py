"""Handle the requests that other nodes forward to the active node."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

import structlog

from strongroom_cluster.forwarding.abandonment import abandon_task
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
    truncate_reason,
)
from strongroom_cluster.forwarding.link import ForwardLink
from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardHandler,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_cluster.tls.certificates import RETIRED_CA_GRACE_SECONDS
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_cluster.tls.rejections import RejectionLog

_log = structlog.get_logger("strongroom.forwarding")

# The limits on running requests, for all peers together. Further requests are rejected.
RUNNING_REQUESTS_MAX: Final = 16384
RUNNING_BYTES_MAX: Final = 256 << 20
LINKS_PER_PEER_MAX: Final = 4
REQUEST_TIMEOUT_SECONDS_MAX: Final = 600.0

_TIMEOUT_REASON: Final = "the request timed out on the active node"


class ForwardReceiver:
    """Accepts connections from members and passes their requests to `handler`."""

    def __init__(self, handler: ForwardHandler, is_member: Callable[[str], bool], rejection_log: RejectionLog) -> None:
        self.rejection_log = rejection_log
        self.handler = handler
        self.is_member = is_member
        self.running = 0
        self.running_bytes = 0
        self.is_closing = False
        self.tasks: set[asyncio.Task[None]] = set()
        """The running tasks, including the requests of closed links. `close` cancels them."""
        self._links: set[_ReceiverLink] = set()
        self._idle = asyncio.Event()
        self._idle.set()

    def create_link(self) -> asyncio.Protocol:
        """Create the receiving end of a connection that the cluster listener has authenticated."""
        return _ReceiverLink(self)

    def has_connection_from(self, peer: str) -> bool:
        """Return whether a node is connected."""
        return any(link.peer == peer for link in self._links)

    def disconnect_non_members(self) -> None:
        """Close the connections of nodes that are no longer members."""
        for link in list(self._links):
            if not self.is_member(link.peer):
                link.abort()

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Apply renewed credentials by draining and closing the connections of peers whose CA is no longer trusted.

        Those peers may reconnect.
        """
        for link in self._links:
            if not link.is_trusted(credentials.trusted_cas):
                link.announce_shutdown()
                asyncio.get_running_loop().call_later(RETIRED_CA_GRACE_SECONDS, link.abort)

    async def close(self, grace_seconds: float = 0.0) -> None:
        """Announce shutdown, let running requests finish within the grace period, then close. Idempotent."""
        self.is_closing = True
        for link in list(self._links):
            link.announce_shutdown()
        try:
            async with asyncio.timeout(grace_seconds):
                await self._idle.wait()
        except TimeoutError:
            _log.warning("forwarded requests aborted at shutdown", running=self.running)
        for link in list(self._links):
            if link.is_idle:
                link.flush_and_close()
            else:
                link.abort()
        tasks = list(self.tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Run `coroutine` as a task that `close` cancels."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    # Called by links

    def register_link(self, link: _ReceiverLink) -> None:
        """Register an authenticated link and send it a WelcomeFrame, or reject the link."""
        peer_links = [other for other in self._links if other.peer == link.peer]
        if self.is_closing or not self.is_member(link.peer) or len(peer_links) >= LINKS_PER_PEER_MAX:
            if not self.is_closing:
                self.rejection_log.report_rejection(
                    "not a member of this cluster, or too many connections from this peer", link.peer
                )
            link.abort()
            return
        self._links.add(link)
        link.send_frame(WelcomeFrame(VERSION))

    def unregister_link(self, link: _ReceiverLink) -> None:
        """Unregister a closed link."""
        self._links.discard(link)

    def reserve_capacity(self, size: int) -> bool:
        """Reserve capacity for a request of `size` bytes. Return False if there is none."""
        if self.running >= RUNNING_REQUESTS_MAX or (self.running and self.running_bytes + size > RUNNING_BYTES_MAX):
            return False
        self.running += 1
        self.running_bytes += size
        self._idle.clear()
        return True

    def release_capacity(self, size: int) -> None:
        """Release the capacity of a finished request."""
        self.running -= 1
        self.running_bytes -= size
        if not self.running:
            self._idle.set()


class _ReceiverLink(ForwardLink):
    """A connection from another node."""

    def __init__(self, receiver: ForwardReceiver) -> None:
        super().__init__()
        self._receiver = receiver
        self._last_request_number = 0
        self._is_closing = False
        self._running: dict[int, asyncio.Task[None]] = {}

    @property
    def is_idle(self) -> bool:
        """Return whether no request from this peer is running."""
        return not self._running

    def announce_shutdown(self) -> None:
        """Stop accepting requests, and send the peer the number of the last one accepted."""
        if not self._is_closing:
            self._is_closing = True
            self.send_frame(ShutdownFrame(self._last_request_number))

    def on_open(self) -> None:
        """Register with the receiver."""
        self._receiver.register_link(self)

    def on_rejected(self, reason: str) -> None:
        """Report the rejection."""
        self._receiver.rejection_log.report_rejection(reason, self.peer or self.remote_address)

    def on_close(self) -> None:
        """Unregister from the receiver and cancel this link's requests."""
        self._receiver.unregister_link(self)
        for task in self._running.values():
            task.cancel()

    def on_unwritable(self) -> None:
        """Stop reading requests while the peer is not reading responses."""
        self.set_reading_paused(True)

    def on_writable(self) -> None:
        """Resume reading requests."""
        self.set_reading_paused(False)

    def on_frame(self, frame: Frame) -> None:
        """Start, cancel or abandon a request."""
        match frame:
            case RequestFrame():
                self._start_request(frame)
            case CancelFrame(number):
                task = self._running.get(number)
                if task is not None:
                    task.cancel()
            case AbandonFrame(number):
                if (task := self._running.get(number)) is not None:
                    asyncio.get_running_loop().call_soon(abandon_task, task)  # the task may not have started yet
            case _:
                raise ForwardFrameInvalid("received a response frame on a connection for requests")

    def _start_request(self, request_frame: RequestFrame) -> None:
        if request_frame.number <= self._last_request_number:
            raise ForwardFrameInvalid("received a duplicate or out-of-order request number")
        receiver = self._receiver
        if self._is_closing:
            return  # the shutdown frame has already notified the peer
        self._last_request_number = request_frame.number
        if not receiver.is_member(self.peer):
            self.send_frame(RejectFrame(request_frame.number, "this node is no longer a member of the cluster"))
        elif not receiver.reserve_capacity(len(request_frame.payload)):
            self.send_frame(RejectFrame(request_frame.number, "the active node is busy"))
        else:
            loop = asyncio.get_running_loop()
            number = request_frame.number
            timeout_seconds = min(request_frame.timeout_ms / 1000, REQUEST_TIMEOUT_SECONDS_MAX)
            task = self._running[number] = loop.create_task(self._handle_request(request_frame, timeout_seconds))
            receiver.tasks.add(task)
            timer = loop.call_later(timeout_seconds, self._time_out_request, number)  # cheaper than `asyncio.timeout`
            task.add_done_callback(partial(self._finish_request, number, len(request_frame.payload), timer))

    def _finish_request(self, number: int, size: int, timer: asyncio.TimerHandle, task: asyncio.Task[None]) -> None:
        timer.cancel()
        del self._running[number]
        self._receiver.tasks.discard(task)
        self._receiver.release_capacity(size)

    def _time_out_request(self, number: int) -> None:
        task = self._running.get(number)
        if task is not None and task.cancel():
            self.send_frame(OutcomeUnknownFrame(number, _TIMEOUT_REASON))

    async def _handle_request(self, request_frame: RequestFrame, timeout_seconds: float) -> None:
        try:
            header, payload = await self._receiver.handler(
                ForwardedRequest(self.peer, request_frame.header, request_frame.payload, timeout_seconds)
            )
            response_frame = encode(ResponseFrame(request_frame.number, header, payload))
        except ForwardRejected as error:
            response_frame = encode(RejectFrame(request_frame.number, truncate_reason(str(error))))
        except ForwardOutcomeUnknown as error:
            response_frame = encode(OutcomeUnknownFrame(request_frame.number, truncate_reason(str(error))))
        except TimeoutError:
            response_frame = encode(OutcomeUnknownFrame(request_frame.number, _TIMEOUT_REASON))
        except ForwardFrameInvalid as error:
            response_frame = encode(
                OutcomeUnknownFrame(request_frame.number, f"the response was too large to forward: {error}")
            )
        except Exception as error:  # noqa: BLE001  -- a task supervisor; the outcome is unknown
            _log.error("forwarded request failed", peer=self.peer, error=type(error).__name__)
            response_frame = encode(OutcomeUnknownFrame(request_frame.number, "internal error on the active node"))
        self.send(response_frame)
