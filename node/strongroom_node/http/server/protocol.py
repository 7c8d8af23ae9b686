"""aiohttp's protocol for one connection, with Vault's errors. Only this module uses private names of its server."""

from typing import Final

from aiohttp import web
from aiohttp.http import HttpRequestParser, RawRequestMessage

from strongroom_node.http.errors import HTTPLayerError
from strongroom_node.http.server.connection import HTTPConnection
from strongroom_node.http.server.writer import build_rejection
from strongroom_node.http.settings import HEADERS_MAX
from strongroom_node.http.wire.head import HeadConverter
from strongroom_node.http.wire.rejected_head import normalize_head
from strongroom_node.http.wire.request_line import MALFORMED
from strongroom_storage.library_internals import require_internals

_NEVER_SECONDS: Final = 1e8
"""The listener closes idle connections itself. To aiohttp, a keep-alive timeout of 0 means immediately."""

require_internals(
    web.RequestHandler, "_messages", "_parser", "handle_error", "pause_reading", "resume_reading", "start"
)


class APIProtocol(web.RequestHandler):
    """Implements `RequestParser`."""

    def __init__(self, server: web.Server, connection: HTTPConnection) -> None:
        head_bytes_max = connection.context.settings.head_bytes_max
        super().__init__(
            server,
            loop=connection.context.loop,
            access_log=None,  # type: ignore[arg-type]  # None is the documented way to disable it
            auto_decompress=False,
            keepalive_timeout=_NEVER_SECONDS,
            lingering_time=0,
            max_field_size=head_bytes_max,
            max_headers=HEADERS_MAX,
            max_line_size=head_bytes_max,
            tcp_keepalive=False,
        )
        self.connection = connection
        self.heads = HeadConverter()
        self.method = ""
        """The current request's method as the client sent it."""
        self._error: HTTPLayerError | None = None
        self.connection_made(connection.output)

    @property
    def has_queued_message(self) -> bool:
        """Return whether a request or a parse error waits. aiohttp does not report a malformed chunk to the handler."""
        return bool(self._messages)

    def start_request(self, method: str, head: bytes) -> None:
        """Parse a complete head, and handle its request. Raises HTTPLayerError if the parser waits for more."""
        self.method = method
        self.data_received(head)
        if not self._messages:
            raise HTTPLayerError(400, MALFORMED)
        if type(self._messages[0][0]) is not RawRequestMessage:
            self._retry_rejected_head(head)

    def _retry_rejected_head(self, head: bytes) -> None:
        """Replace the queued parse error with the normalized request, or record the cause for `handle_error`."""
        try:
            head = normalize_head(head, self.max_line_size)
        except HTTPLayerError as error:
            self._error = HTTPLayerError(error.status, *error.messages)  # the original's traceback retains the head
            return
        self._free_parse_errors()
        self._messages.clear()
        self._parser = HttpRequestParser(  # llhttp does not recover from an error
            self,
            self.connection.context.loop,
            self._read_bufsize,
            max_line_size=self.max_line_size,
            max_field_size=self.max_field_size,
            max_headers=self.max_headers,
            payload_exception=web.RequestPayloadError,
            auto_decompress=False,
            max_msg_queue_size=self._max_msg_queue_size,
        )
        self.data_received(head)
        if not self._messages:  # aiohttp's task has been woken, and needs a message
            self.reject_request(HTTPLayerError(400, MALFORMED))

    def reject_request(self, error: HTTPLayerError) -> None:
        """Respond with an error. The parser must be unused."""
        self._error = error.with_traceback(None)
        self.data_received(b"\0")  # no request starts like this, so aiohttp calls `handle_error`

    def connection_lost(self, exc: BaseException | None) -> None:
        """Stop waiting for requests."""
        self._free_parse_errors()
        super().connection_lost(exc)

    def _free_parse_errors(self) -> None:
        """Drop the tracebacks of queued errors, which are reference cycles."""
        for message, _ in self._messages:
            if (error := getattr(message, "exc", None)) is not None:
                error.__traceback__ = None

    def pause_reading(self) -> None:
        """Do nothing: input arrives only on demand, and a paused parser would retain part of it."""

    def resume_reading(self, resume_parser: bool = True) -> None:
        """Do nothing, because reading never pauses."""

    async def start(self) -> None:
        """Handle the connection's requests."""
        try:
            if self.connected:
                await super().start()
        except ValueError:  # aiohttp cannot build a request for some absolute URLs that its parser accepts
            self.connection.reject_request(HTTPLayerError(400, MALFORMED))

    def handle_error(
        self,
        request: web.BaseRequest,  # noqa: ARG002 -- aiohttp's signature
        status: int = 500,  # noqa: ARG002
        exc: BaseException | None = None,
        message: str | None = None,  # noqa: ARG002
    ) -> web.StreamResponse:
        """Reject a malformed request. aiohttp's own response and log line quote it, and could reveal a token."""
        if exc is not None:
            exc.__traceback__ = None  # a reference cycle, which would retain the request's head
        self.connection.claim_request()
        return build_rejection(self.connection, self._error or HTTPLayerError(400, MALFORMED))
