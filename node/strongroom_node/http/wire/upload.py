"""Uploads: bodies of unlimited size that are streamed to their handler once the client is authorized."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Final

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.wire.body import ChunkedBodyParser, SizedBodyParser
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.http.wire.transfer_rate import TransferRate
from strongroom_node.system.paths import PATHS

UPLOAD_PATHS: Final = frozenset(f"/v1/sys/{path.pattern}" for path in PATHS if path.upload)
"""The paths that accept a body of any size. Only these exact spellings qualify; others have the normal size limit."""

_METHODS: Final = frozenset({"POST", "PUT"})


def is_upload(head: RequestHead) -> bool:
    """Return whether a request's body is streamed to its handler."""
    return head.length != 0 and head.method in _METHODS and head.target.partition("?")[0] in UPLOAD_PATHS


class IncomingUpload:
    """An upload in progress. `on_consumed` is called whenever the consumer has read a chunk.

    `send_continue` is called once, when the consumer starts reading, if the client is waiting for `100 Continue`.
    """

    def __init__(
        self,
        head: RequestHead,
        transfer_rate: TransferRate,
        send_continue: Callable[[], None],
        on_consumed: Callable[[], None],
    ) -> None:
        self.length = head.length
        self.transfer_rate = transfer_rate
        self.is_complete = False
        self._body_parser = ChunkedBodyParser(0) if head.length is None else SizedBodyParser(head.length)
        self._send_continue = send_continue if head.expects_continue else None
        self._on_consumed = on_consumed
        self._error: HTTPLayerError | None = None
        self._data_available: asyncio.Future[None] | None = None

    @property
    def buffered_bytes(self) -> int:
        """Return the number of bytes received but not yet consumed."""
        return self._body_parser.size

    def feed(self, data: bytes, offset: int) -> int | None:
        """Consume body bytes from `data` at `offset`. Return the body's end offset, or None if it is incomplete."""
        if self._error is not None:
            return None
        previous_size = self._body_parser.size
        try:
            end = self._body_parser.feed(data, offset)
        except HTTPLayerError as error:
            self.fail(error)
            return None
        self.transfer_rate.record_bytes(self._body_parser.size - previous_size)
        self.is_complete = end is not None
        self._wake_consumer()
        return end

    def fail(self, error: HTTPLayerError) -> None:
        """Fail the upload with `error`, unless it is already complete."""
        if not self.is_complete and self._error is None:
            self._error = error
            self._wake_consumer()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the chunks as they arrive. Raises HTTPLayerError if the upload is incomplete."""
        if self._send_continue is not None:
            self._send_continue()
            self._send_continue = None
        while True:
            if self._error is not None:
                raise self._error
            if self._body_parser.size:
                data = self._body_parser.take_received()
                self._on_consumed()
                yield data
            elif self.is_complete:
                return
            else:
                self._data_available = asyncio.get_running_loop().create_future()
                await self._data_available

    def _wake_consumer(self) -> None:
        if self._data_available is not None and not self._data_available.done():
            self._data_available.set_result(None)
