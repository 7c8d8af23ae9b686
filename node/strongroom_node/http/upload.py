"""Uploads: bodies of unlimited size that are streamed to their handler once the client is authorized."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Final

from strongroom_node.http.errors import WireError
from strongroom_node.http.server.transfer_rate import TransferRate
from strongroom_node.http.wire.body import ChunkedBodyParser, SizedBodyParser
from strongroom_node.http.wire.head import RequestHead
from strongroom_node.system.paths import PATHS

UPLOAD_PATHS: Final = frozenset(f"/v1/sys/{path.pattern}" for path in PATHS if path.upload)
"""The paths that accept a body of any size. Only these exact spellings qualify; others have the normal size limit."""

_METHODS: Final = frozenset({"POST", "PUT"})


def is_upload(head: RequestHead) -> bool:
    """Return whether a request's body is streamed to its handler."""
    return head.length != 0 and head.method in _METHODS and head.target.partition("?")[0] in UPLOAD_PATHS


class IncomingUpload:
    """An upload in progress. `taken` is called whenever the consumer has read a chunk.

    `invite` is called once, when the consumer starts reading, if the client is waiting for `100 Continue`.
    """

    def __init__(
        self, head: RequestHead, pace: TransferRate, invite: Callable[[], None], taken: Callable[[], None]
    ) -> None:
        self.length = head.length
        self.pace = pace
        self.is_whole = False
        self._framing = ChunkedBodyParser(0) if head.length is None else SizedBodyParser(head.length)
        self._invite = invite if head.expects_continue else None
        self._taken = taken
        self._error: WireError | None = None
        self._arrived: asyncio.Future[None] | None = None

    @property
    def buffered_bytes(self) -> int:
        """Return the number of bytes received but not yet consumed."""
        return self._framing.size

    def feed(self, data: bytes, at: int) -> int | None:
        """Consume body bytes from `data` at offset `at`. Return the body's end offset, or None if it is incomplete."""
        if self._error is not None:
            return None
        before = self._framing.size
        try:
            end = self._framing.feed(data, at)
        except WireError as error:
            self.fail(error)
            return None
        self.pace.record_bytes(self._framing.size - before)
        self.is_whole = end is not None
        self._wake_consumer()
        return end

    def fail(self, error: WireError) -> None:
        """Fail the upload with `error`, unless it is already complete."""
        if not self.is_whole and self._error is None:
            self._error = error
            self._wake_consumer()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the chunks as they arrive. Raises WireError if the upload is incomplete."""
        if self._invite is not None:
            self._invite()
            self._invite = None
        while True:
            if self._error is not None:
                raise self._error
            if self._framing.size:
                data = self._framing.take_received()
                self._taken()
                yield data
            elif self.is_whole:
                return
            else:
                self._arrived = asyncio.get_running_loop().create_future()
                await self._arrived

    def _wake_consumer(self) -> None:
        if self._arrived is not None and not self._arrived.done():
            self._arrived.set_result(None)
