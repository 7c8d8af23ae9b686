"""Byte streams over TCP and TLS, and HTTP/1.1 over them.

asyncio's own TLS is not used, for two reasons. Its `start_tls` takes plaintext that is already buffered for decrypted
data. And it hides whether the peer sent `close_notify`, without which a response may be truncated.

Every method of a stream raises OSError.
"""

import asyncio
import re
import ssl
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Final

import h11

from strongroom_node.broker import limits

READ_BYTES: Final = 256 * 1024
"""As much as asyncio receives at once."""
EVENTS_PER_TURN: Final = 64
"""One read can hold 40,000 tiny chunks. Relaying them without a pause would delay other connections by seconds."""

_TOO_MANY_LINES: Final = re.compile(rb"(?:(?!\r?\n)[^\n]*+\n){%d}" % (limits.HEADERS_MAX + 2))
"""h11 counts no headers. It needs 30 ms for a head of 15,000 lines, which a caller without a token could send."""


class Stream(ABC):
    """A connection that one task reads while another writes."""

    def __init__(self) -> None:
        self._unread = b""

    async def read(self) -> bytes:
        """Return the next bytes, or none after the peer has closed the stream in order."""
        data = self._unread or await self._receive()
        self._unread = b""
        return data

    def unread(self, data: bytes) -> None:
        """Put back the bytes that followed a CONNECT or its response, which belong to the tunnel."""
        self._unread = data

    @abstractmethod
    async def _receive(self) -> bytes: ...

    @abstractmethod
    def write(self, data: bytes) -> None:
        """Send bytes, or buffer them until `drain`."""

    @abstractmethod
    async def drain(self) -> None:
        """Wait until the system has accepted every written byte, so that `close` loses none."""

    @abstractmethod
    def write_eof(self) -> None:
        """Tell the peer that no more bytes follow. Raises nothing."""

    @abstractmethod
    def close(self) -> None:
        """Close the connection at once. Raises nothing."""


class TCPStream(Stream):
    """A TCP connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        super().__init__()
        self._reader = reader
        self._writer = writer
        writer.transport.set_write_buffer_limits(0)

    async def _receive(self) -> bytes:
        return await self._reader.read(READ_BYTES)

    def write(self, data: bytes) -> None:
        """Send bytes."""
        self._writer.write(data)

    async def drain(self) -> None:
        """Wait for the system."""
        await self._writer.drain()

    def write_eof(self) -> None:
        """Send a FIN."""
        with suppress(OSError):
            self._writer.write_eof()

    def close(self) -> None:
        """Close the socket."""
        self._writer.transport.abort()


class TLSStream(Stream):
    """TLS over another stream: as the client of `server_name`, or without one as a server."""

    def __init__(self, inner: Stream, context: ssl.SSLContext, server_name: str | None = None) -> None:
        super().__init__()
        self._inner = inner
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_name is None, server_name)
        self._has_written_eof = False

    async def shake_hands(self) -> None:
        """Complete the handshake, which verifies a server's certificate."""
        while True:
            try:
                return self._tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            finally:
                self._flush()  # after a failure, the alert
            await self._fill()

    async def _receive(self) -> bytes:
        records: list[bytes] = []
        while True:
            try:
                while record := self._tls.read(READ_BYTES):
                    records.append(record)
            except ssl.SSLZeroReturnError:
                pass
            except ssl.SSLWantReadError:
                if not records:
                    await self._fill()
                    continue
            return b"".join(records)

    async def _fill(self) -> None:
        if not self._has_written_eof:
            self._flush()  # a read can produce a reply that the peer awaits, as when a server renegotiates
        data = await self._inner.read()
        if not data:
            raise ConnectionResetError("the connection closed without ending TLS")
        self._incoming.write(data)

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._inner.write(self._outgoing.read())

    def write(self, data: bytes) -> None:
        """Encrypt and send bytes."""
        self._tls.write(data)
        self._flush()

    async def drain(self) -> None:
        """Wait for the inner stream."""
        await self._inner.drain()

    def write_eof(self) -> None:
        """Send `close_notify`, and end the inner stream."""
        if not self._has_written_eof:
            self._has_written_eof = True
            with suppress(OSError):  # `unwrap` reports that the peer's `close_notify` has not arrived
                self._tls.unwrap()
            with suppress(OSError):
                self._flush()
            self._inner.write_eof()

    def close(self) -> None:
        """Close the inner stream."""
        self._inner.close()


class HTTPConnection:
    """One side of an HTTP/1.1 connection."""

    def __init__(self, stream: Stream, role: type[h11.CLIENT | h11.SERVER]) -> None:
        self.stream = stream
        self.protocol = h11.Connection(role, max_incomplete_event_size=limits.HEAD_BYTES_MAX)
        self._event_count = 0

    @property
    def is_reusable(self) -> bool:
        """Whether a request and its response are complete, and both sides keep the connection open."""
        return self.protocol.our_state is self.protocol.their_state is h11.DONE

    async def receive(self) -> object:
        """Return the next h11 event. Raises OSError, or h11.RemoteProtocolError, whose message quotes the peer."""
        self._event_count += 1
        if self._event_count % EVENTS_PER_TURN == 0:
            await asyncio.sleep(0)
        is_closed = False
        try:
            while (event := self.protocol.next_event()) is h11.NEED_DATA:
                data = await self.stream.read()
                is_closed = not data
                self.protocol.receive_data(data)
                self._check_request_lines()
        except h11.RemoteProtocolError:
            if not is_closed:
                raise
            event = h11.ConnectionClosed()
        if isinstance(event, h11.ConnectionClosed):
            raise ConnectionResetError("the connection closed")
        return event

    def _check_request_lines(self) -> None:
        if self.protocol.their_state is h11.IDLE and _TOO_MANY_LINES.match(self.protocol.trailing_data[0]):
            raise h11.RemoteProtocolError("too many headers", error_status_hint=431)

    async def send(self, *events: h11.Event) -> None:
        """Send events in one write. Raises OSError."""
        if data := b"".join([self.protocol.send(event) or b"" for event in events]):
            self.stream.write(data)
            await self.stream.drain()

    def detach(self) -> Stream:
        """Return the stream after a successful CONNECT."""
        self.stream.unread(self.protocol.trailing_data[0])
        return self.stream


@asynccontextmanager
async def limit_stalls() -> AsyncIterator[Callable[[], None]]:
    """Yield a function that reports progress. Raises TimeoutError if it is not called for too long."""
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(limits.STALL_TIMEOUT_SECONDS) as timeout:

        def report_progress() -> None:
            if not timeout.expired():
                timeout.reschedule(loop.time() + limits.STALL_TIMEOUT_SECONDS)

        yield report_progress


async def run_with_helper(main: Coroutine[None, None, None], helper: Coroutine[None, None, None]) -> None:
    """Run two coroutines until `main` completes or either fails. Unlike a TaskGroup, raise the error itself."""
    main_task = asyncio.create_task(main)
    helper_task = asyncio.create_task(helper)
    try:
        await asyncio.wait((main_task, helper_task), return_when=asyncio.FIRST_COMPLETED)
        if not main_task.done():
            helper_task.result()
        await main_task
    finally:
        main_task.cancel()
        helper_task.cancel()
        await asyncio.gather(main_task, helper_task, return_exceptions=True)


async def join_streams(caller: Stream, target: Stream) -> None:
    """Copy bytes in both directions until the target ends its stream, or the tunnel stalls. Raises OSError."""
    async with limit_stalls() as report_progress:

        async def copy(source: Stream, destination: Stream) -> None:
            while data := await source.read():
                report_progress()
                destination.write(data)
                await destination.drain()
            destination.write_eof()

        await run_with_helper(copy(target, caller), copy(caller, target))
