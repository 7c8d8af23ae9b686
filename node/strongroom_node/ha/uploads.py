"""Forward a request whose body has any size, such as a restore, from a standby to the active node.

The standby sends the request without its body, and the active node runs it as if its client were connected there. Each
reply asks for the next chunk, asks the standby to poll, or is the response. No body is read before the request is
authorized, and neither node holds more than two chunks.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Mapping
from contextlib import aclosing, suppress
from typing import Any, Final
from urllib.parse import urlsplit

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.ha.wire import ForwardFunction
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.request import Upload

UPLOAD_KIND: Final = "upload"

CHUNK_BYTES: Final = 1 << 20
"""One chunk is in flight, so a round trip of 70 ms allows 15 MB/s."""
POLL_SECONDS: Final = 60.0
IDLE_TIMEOUT_SECONDS: Final = 60.0
"""How long the upload of a failed standby blocks the next restore. Twice the listener's default for a stalled body."""
UPLOADS_MAX: Final = 256
"""Far above real use: a node runs one restore and one verification at a time, and rejects others at once."""

_FLUSH_INTERVAL_SECONDS: Final = 1.0
_STEP_TIMEOUT_SECONDS: Final = POLL_SECONDS + 30.0
_ABORT_TIMEOUT_SECONDS: Final = 2.0
_NEXT_FIELD: Final = "next-step"

UploadHandler = Callable[[ForwardedRequest, Upload], Coroutine[Any, Any, ForwardedResponse]]
"""Handles the first message, whose payload is the encoded request, with the request's body."""


def can_follow_redirect(headers: Mapping[str, str], own_address: str, active_address: str) -> bool:
    """Return whether a client uses the nodes' own addresses, and not a load balancer. A browser has one origin."""
    own_host = urlsplit(own_address).netloc.lower()
    is_direct = headers.get("Host", "").lower() == own_host and "X-Forwarded-For" not in headers
    is_confined = "Origin" in headers or headers.get("X-Vault-Forward") == "active-node"
    return is_direct and not is_confined and urlsplit(active_address).netloc.lower() != own_host


async def send_upload(forward: ForwardFunction, request_id: str, request: bytes, upload: Upload) -> ForwardedResponse:
    """Forward an encoded request and its body, and return the response.

    Raises ForwardRejected only if nothing was started or read. Raises Unavailable if the body did not arrive whole,
    and ForwardOutcomeUnknown if it may have.
    """
    header = {"kind": UPLOAD_KIND, "id": request_id}
    length = "" if upload.length is None else str(upload.length)
    reply = await forward({**header, "step": "start", "length": length}, request, _STEP_TIMEOUT_SECONDS)
    is_complete = False
    try:
        async with aclosing(_iter_chunks(upload)) as chunks:
            while step := reply.header.get(_NEXT_FIELD):
                chunk = b""
                if step == "data":
                    chunk, is_complete = await anext(chunks)
                    step = "end" if is_complete else "data"
                reply = await forward({**header, "step": step}, chunk, _STEP_TIMEOUT_SECONDS)
    except BaseException as error:
        with suppress(ForwardRejected, ForwardOutcomeUnknown):
            await forward({**header, "step": "abort"}, b"", _ABORT_TIMEOUT_SECONDS)
        if not isinstance(error, ForwardRejected | ForwardOutcomeUnknown):
            raise
        if is_complete:
            raise ForwardOutcomeUnknown(str(error)) from error
        raise Unavailable("the upload to the active node was interrupted; send it again") from error
    return reply


async def _iter_chunks(upload: Upload) -> AsyncGenerator[tuple[bytes, bool]]:
    """Yield each chunk, and whether it is the last. The body's last bytes are always in that one."""
    pending = bytearray()
    flush_at = time.monotonic() + _FLUSH_INTERVAL_SECONDS
    async for data in upload:
        if len(pending) >= CHUNK_BYTES or time.monotonic() >= flush_at:  # a slow client must not look idle
            yield bytes(pending), False
            pending.clear()
            flush_at = time.monotonic() + _FLUSH_INTERVAL_SECONDS
        pending += data
    yield bytes(pending), True


class _ForwardedUpload:
    """A running request, and the `Upload` that it reads."""

    def __init__(self, handle: UploadHandler, message: ForwardedRequest) -> None:
        length = message.header.get("length", "")
        self.length = int(length) if length.isdecimal() else None
        self.idle_timer: asyncio.TimerHandle | None = None
        self._chunks: asyncio.Queue[tuple[bytes, bool]] = asyncio.Queue(1)
        self._has_reply = asyncio.Event()
        self.task = asyncio.create_task(handle(message, self))
        self.task.add_done_callback(self._on_done)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        is_last = False
        while not is_last:
            self._has_reply.set()
            chunk, is_last = await self._chunks.get()
            if chunk:
                yield chunk

    async def run_step(self, step: str, payload: bytes) -> ForwardedResponse:
        if self.idle_timer is not None:
            self.idle_timer.cancel()
        if step == "abort":
            self.task.cancel()
            await asyncio.wait([self.task])  # so that the client's next attempt does not find the node busy
        elif step in {"data", "end"} and not self.task.done():
            self._has_reply.clear()
            self._chunks.put_nowait((payload, step == "end"))
        try:
            async with asyncio.timeout(POLL_SECONDS):
                await self._has_reply.wait()
        except TimeoutError:
            return ForwardedResponse({_NEXT_FIELD: "poll"}, b"")
        if self.task.cancelled():
            raise ForwardOutcomeUnknown("the upload was aborted")
        return self.task.result() if self.task.done() else ForwardedResponse({_NEXT_FIELD: "data"}, b"")

    def _on_done(self, task: asyncio.Task[ForwardedResponse]) -> None:
        self._has_reply.set()
        if not task.cancelled():
            task.exception()  # the standby may never poll for it


class UploadReceiver:
    """The active node's side. It also serves the remaining steps after the node has lost its leadership."""

    def __init__(self, handle: UploadHandler) -> None:
        self._handle = handle
        self._uploads: dict[tuple[str, str], _ForwardedUpload] = {}

    async def handle_step(self, message: ForwardedRequest) -> ForwardedResponse:
        """Handle one message of `send_upload`. Raises ForwardRejected or ForwardOutcomeUnknown."""
        key = (message.peer, message.header.get("id", ""))
        step = message.header.get("step", "")
        if step == "start":
            if key in self._uploads or len(self._uploads) >= UPLOADS_MAX:
                raise ForwardRejected("the active node is busy")
            self._uploads[key] = _ForwardedUpload(self._handle, message)
        if (upload := self._uploads.get(key)) is None:
            raise ForwardRejected("this node is not receiving the upload")
        try:
            reply = await upload.run_step(step, message.payload)
        except BaseException:
            self._discard(key)
            raise
        if _NEXT_FIELD in reply.header:
            upload.idle_timer = asyncio.get_running_loop().call_later(IDLE_TIMEOUT_SECONDS, self._discard, key)
        else:
            self._discard(key)
        return reply

    def _discard(self, key: tuple[str, str]) -> None:
        if (upload := self._uploads.pop(key, None)) is not None:
            upload.task.cancel()
