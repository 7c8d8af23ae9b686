"""Split a client's byte stream into HTTP messages. No I/O, no clock."""

from typing import Final

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.settings import HEADERS_MAX
from strongroom_node.http.wire.body import BODY_TOO_LARGE, ChunkedBodyParser, SizedBodyParser
from strongroom_node.http.wire.head import HEAD_END, HeadParser, RequestHead, check_incomplete_head
from strongroom_node.http.wire.upload import IncomingUpload, is_upload

_CHUNKED_BYTES_PER_ITERATION: Final = 8 << 10
"""Chunked bytes parsed before yielding to other connections: at most about 1,400 chunks at 1 to 1.5 us each."""


class MessageReader:
    """The receive buffer of one connection and the message being parsed from it."""

    __slots__ = (
        "_body_parser",
        "_buffer",
        "_offset",
        "_parser",
        "awaits_continue",
        "body",
        "body_bytes",
        "buffered_bytes",
        "has_partial_head",
        "head",
    )

    def __init__(self) -> None:
        self._parser = HeadParser(HEADERS_MAX)
        self._buffer = b""
        self._offset = 0
        self.buffered_bytes = 0
        """Number of buffered bytes that have not been consumed."""
        self._body_parser: SizedBodyParser | ChunkedBodyParser = SizedBodyParser(0)
        self.head: RequestHead | None = None
        """The head of the message whose body is being received."""
        self.body: bytes | None = b""
        """The body of the latest message. None for an upload, whose body is streamed to its handler by `feed_body`."""
        self.body_bytes = 0
        """Number of bytes received of the current body."""
        self.has_partial_head = False
        """After `read_message` returned None: whether part of a head, or an empty line before one, has arrived."""
        self.awaits_continue = False
        """Whether the client is waiting for `100 Continue` and has not started sending the body."""

    def add(self, data: bytes) -> None:
        """Append received bytes to the buffer."""
        self._buffer = self._buffer[self._offset :] + data if self.buffered_bytes else data
        self._offset, self.buffered_bytes = 0, len(self._buffer)

    def clear(self) -> bytes:
        """Reset the buffer and return the unconsumed bytes."""
        unconsumed_bytes, self._buffer, self._offset = self._buffer[self._offset :], b"", 0
        self.head, self.body_bytes, self.buffered_bytes = None, 0, 0
        return unconsumed_bytes

    def read_message(self, head_bytes_max: int, body_bytes_max: int) -> RequestHead | None:
        """Return the next message's head once its body is in `self.body`, or immediately for an upload.

        Return None if more data is needed or, when `buffered_bytes` is nonzero, to yield to other connections. Raises
        HTTPLayerError for a malformed or oversized message, after which the start of the next message is unknown.
        """
        head = self.head
        if head is None:
            head = self._read_head(head_bytes_max)
            if head is None:
                return None
            if head.length == 0:
                self.body = b""
                return head
            if is_upload(head):
                self.body = None
                return head
            if head.length is not None and head.length <= self.buffered_bytes and not head.length > body_bytes_max > 0:
                self.body = self._take_bytes(head.length)  # most bodies arrive with their head, and need no parser
                return head
            self.head = head
            self._body_parser = _create_body_parser(head, body_bytes_max)
            self.awaits_continue = head.expects_continue and not self.buffered_bytes
        if not self.feed_body(self._body_parser, is_chunked=head.length is None):
            self.body_bytes = self._body_parser.size
            return None
        self.body = self._body_parser.take_all()
        self.head, self.body_bytes = None, 0
        return head

    def feed_body(self, body: SizedBodyParser | ChunkedBodyParser | IncomingUpload, *, is_chunked: bool) -> bool:
        """Feed buffered bytes to a body, up to the limit for one loop iteration. Return whether it is complete."""
        buffer, offset = self._buffer, self._offset
        stop = offset + _CHUNKED_BYTES_PER_ITERATION
        if is_chunked and stop < len(buffer):
            end = body.feed(buffer[offset:stop], 0)
            self._offset = stop if end is None else offset + end
        else:
            end = body.feed(buffer, offset)
            self._offset = len(buffer) if end is None else end
        self.buffered_bytes = len(buffer) - self._offset
        return end is not None

    def _take_bytes(self, count: int) -> bytes:
        start = self._offset
        self._offset += count
        self.buffered_bytes -= count
        return self._buffer[start : self._offset]

    def _read_head(self, bytes_max: int) -> RequestHead | None:
        buffer, start = self._buffer, self._offset
        offset = start
        if buffer.startswith(b"\r\n", offset):  # RFC 9112, section 2.2: an empty line before a request is ignored
            offset = self._offset = offset + 2
            self.buffered_bytes -= 2
        end = buffer.find(HEAD_END, offset, offset + bytes_max)
        if end < 0:
            if len(buffer) - offset >= bytes_max:
                raise HTTPLayerError(431, "request head is too large")
            check_incomplete_head(buffer, offset)
            self.has_partial_head = len(buffer) > start
            return None
        end += len(HEAD_END)
        self._offset, self.buffered_bytes = end, len(buffer) - end
        return self._parser.parse(buffer if end - offset == len(buffer) else buffer[offset:end])


def _create_body_parser(head: RequestHead, bytes_max: int) -> SizedBodyParser | ChunkedBodyParser:
    if head.length is None:
        return ChunkedBodyParser(bytes_max)
    if head.length > bytes_max > 0:
        raise HTTPLayerError(413, BODY_TOO_LARGE)
    return SizedBodyParser(head.length)
