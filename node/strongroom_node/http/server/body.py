"""Pass a request's body to aiohttp on demand, never beyond its end, and within the limits of size and time."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from aiohttp import web

from strongroom_node.http.errors import BODY_TOO_LARGE, BodyBudgetExhausted, HTTPLayerError
from strongroom_node.http.server.budgets import SMALL_BODY_BYTES
from strongroom_node.http.server.connection import EMPTY_LINE
from strongroom_node.http.server.protocol import APIProtocol
from strongroom_node.http.wire.head import RequestHead, estimate_parsed_bytes
from strongroom_node.http.wire.transfer_rate import TransferRate
from strongroom_node.system.paths import PATHS

UPLOAD_PATHS: Final = frozenset(f"/v1/sys/{path.pattern}" for path in PATHS if path.upload)
"""The paths that accept a body of any size. Only these exact spellings qualify; others have the normal size limit."""

_CHUNKED_BYTES_PER_ITERATION: Final = 8 << 10
"""Chunked bytes parsed before yielding to other connections: at most about 1,400 chunks."""

FRAMING_BYTES_FREE: Final = 80 << 10
DATA_BYTES_PER_FRAMING_BYTE: Final = 8
"""A chunked body may have the framing of 16,384 tiny chunks, and beyond that of chunks with 48 bytes on average.

A chunk costs about 1 us regardless of its size, so 32 MiB in one-byte chunks would take half a minute.
"""


def is_upload(head: RequestHead) -> bool:
    """Return whether a request's body is streamed to its handler."""
    return head.length != 0 and head.method in {"POST", "PUT"} and head.target.partition("?")[0] in UPLOAD_PATHS


class RequestBody:
    """The body of one request. `read` returns it whole; iteration streams an upload once its client is authorized.

    Both raise HTTPLayerError for a malformed, truncated or slow body.
    """

    __slots__ = (
        "_content",
        "_expects_continue",
        "_framing_bytes",
        "_protocol",
        "_tail",
        "_trailer_bytes",
        "_writer",
        "length",
        "reserved_bytes",
    )

    def __init__(self, protocol: APIProtocol, request: web.BaseRequest, head: RequestHead) -> None:
        self._protocol = protocol
        self._content = request.content
        self._writer = request.writer
        self._expects_continue = head.expects_continue
        self._framing_bytes = 0
        self._trailer_bytes = 0  # the memory of what has followed the last data
        self._tail = b""  # the last bytes passed on, in which an empty line may start
        self.length = head.length
        self.reserved_bytes = 0
        """The body's share of the listener's budget, which the caller releases."""

    async def read(self) -> bytes:
        """Return the whole body. Also raises HTTPLayerError if it exceeds the size limit or the listener's budget."""
        connection = self._protocol.connection
        context = connection.context
        bytes_max = context.settings.request_bytes_max
        if self.length is not None:
            if self.length > bytes_max > 0:
                raise HTTPLayerError(413, BODY_TOO_LARGE)
            if self.length <= len(connection.buffer):  # most bodies arrive with their head
                connection.body_bytes = self.length
                return self._decode(connection.take_input(self.length))
        connection.set_deadline(context.settings.timeouts.body)
        connection.is_receiving_body = True
        body = bytearray()
        try:
            while not self._content.at_eof():
                body += await self._read_some()
                if len(body) > bytes_max > 0:
                    raise HTTPLayerError(413, BODY_TOO_LARGE)
                context.bodies.reserve(self.reserved_bytes, len(body), bytes_max)
                self.reserved_bytes = len(body)
                connection.body_bytes = self._trailer_bytes + (len(body) if len(body) <= SMALL_BODY_BYTES else 0)
            if not connection.charge_input():
                raise BodyBudgetExhausted
            return bytes(body)
        finally:
            body.clear()  # an error's traceback must not retain it
            connection.is_receiving_body = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the data as it arrives. Only the time spent waiting for the client counts toward its minimum rate."""
        connection = self._protocol.connection
        connection.is_uploading = True
        now = connection.context.loop.time
        rate = TransferRate(now(), connection.context.settings.timeouts.body)
        while not self._content.at_eof():
            rate.resume(now())
            connection.deadline = rate.deadline(now())
            try:
                data = await self._read_some()
            finally:
                connection.deadline = 0.0
            rate.pause(now())
            rate.record_bytes(len(data))
            if data:
                yield data

    def discard_rest(self) -> bool:
        """Skip what the handler has not read, if it has already arrived. Return whether the next request can follow."""
        if self.length is not None and not self._content.at_eof():
            self._decode(self._protocol.connection.take_input(self.length - self._content.total_bytes))
        return self._content.at_eof()

    async def _read_some(self) -> bytes:
        connection = self._protocol.connection
        if self._expects_continue and not connection.buffer and not connection.output.is_closing():
            await self._writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        self._expects_continue = False
        if not await connection.wait_for_input():
            raise HTTPLayerError(400, "the request body is truncated")
        if self.length is not None:
            return self._decode(connection.take_input(self.length - self._content.total_bytes))
        data = self._decode_chunks()
        if not self._content.at_eof():
            await asyncio.sleep(0)
        return data

    def _decode_chunks(self) -> bytes:
        """Decode the input up to its next empty line, because a chunked body can end only at one."""
        connection = self._protocol.connection
        window = self._tail + connection.buffer[:_CHUNKED_BYTES_PER_ITERATION]
        start, empty_line, _ = window.partition(EMPTY_LINE)
        end = len(start) + len(empty_line)
        encoded = connection.take_input(end - len(self._tail))
        self._tail = window[:end][1 - len(EMPTY_LINE) :]
        data = self._decode(encoded)
        # Twice the estimate, because a character that arrives later can still enlarge the whole value.
        self._trailer_bytes = (0 if data else self._trailer_bytes) + 2 * estimate_parsed_bytes(encoded[len(data) :])
        # An empty line in the data costs a call, and so counts as framing too.
        self._framing_bytes += len(encoded) - len(data) + len(empty_line)
        if self._framing_bytes > FRAMING_BYTES_FREE + self._content.total_bytes // DATA_BYTES_PER_FRAMING_BYTE:
            raise HTTPLayerError(400, "chunks are too small")
        return data

    def _decode(self, encoded: bytes) -> bytes:
        self._protocol.data_received(encoded)
        if self._protocol.has_queued_message:
            raise HTTPLayerError(400, "malformed chunk")
        return self._content.read_nowait()
