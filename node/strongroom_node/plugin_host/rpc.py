"""gRPC over Unix sockets with mutual TLS, in both directions. No other module imports `grpclib`."""

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

import h2.exceptions
from grpclib.client import Channel
from grpclib.config import Configuration
from grpclib.const import Cardinality, Handler, Status
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError
from grpclib.protocol import Stream as H2Stream
from grpclib.server import Server

from strongroom_node.plugin_host.errors import CallbackUnsupported, PluginCallRejected, PluginFailed, sanitize_text
from strongroom_node.plugin_host.handshake import SERVER_NAME
from strongroom_node.plugin_host.messages import Callbacks
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.protobuf import ProtobufInvalid
from strongroom_node.sdk.parsing.protobuf_messages import Empty, encode_message, parse_message
from strongroom_storage.errors import StorageError
from strongroom_storage.library_internals import require_internals

MESSAGE_BYTES_MAX: Final = 32 << 20
"""The maximum size of a message from a plugin. It equals the default `max_request_size`."""

require_internals(H2Stream, "recv_data")
require_internals(Server, "_mapping")


class _MessageTooLarge(Exception):
    pass


class _MessageCodec(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message: Any, message_type: Any) -> bytes:  # noqa: ARG002 -- the interface of grpclib
        return encode_message(message)

    def decode(self, data: bytes, message_type: Any) -> Any:
        return parse_message(message_type, data)


def _limit_message_size(stream: Any) -> None:
    """Reject a message by its declared length, before it is buffered. grpclib has no setting for that."""
    h2_stream = stream._stream  # noqa: SLF001
    h2_stream.recv_data = partial(_read_limited, h2_stream.buffer.read)


def _read_limited(read: Callable[[int], Awaitable[bytes]], size: int) -> Awaitable[bytes]:
    if size > MESSAGE_BYTES_MAX:
        raise _MessageTooLarge
    return read(size)


class PluginChannel:
    """The connection to a plugin. Its methods raise PluginFailed or PluginCallRejected."""

    def __init__(self, name: str, address: str, tls: ssl.SSLContext) -> None:
        self._name = name
        config = Configuration(ssl_target_name_override=SERVER_NAME)
        self._channel = Channel(path=address, ssl=tls, codec=_MessageCodec(), config=config)

    async def call[T](self, method: str, message: object, reply_type: type[T], multiplex_id: str = "none") -> T:
        """Call a unary method. Canceling the task cancels the call in the plugin."""
        metadata = {"multiplex_id": multiplex_id}
        with self._translate_errors():
            call = self._channel.request(method, Cardinality.UNARY_UNARY, type(message), reply_type, metadata=metadata)
            async with call:
                await call.send_message(message, end=True)
                _limit_message_size(call)
                reply = await call.recv_message()
        if reply is None:
            raise PluginFailed(self._name, "the response is empty")
        return reply

    async def receive_stream[T](
        self, method: str, reply_type: type[T], consume: Callable[[T], Awaitable[None]]
    ) -> None:
        """Call a method that streams its replies, until the stream ends."""
        with self._translate_errors():
            async with self._channel.request(method, Cardinality.UNARY_STREAM, Empty, reply_type) as call:
                await call.send_message(Empty(), end=True)
                _limit_message_size(call)
                async for reply in call:
                    await consume(reply)

    async def send_stream(self, method: str, messages: AsyncIterator[object]) -> None:
        """Call a method that takes a stream of messages, and ignore its replies."""
        with self._translate_errors():
            async with self._channel.request(method, Cardinality.STREAM_STREAM, object, Empty) as call:
                await call.send_request()
                async for message in messages:
                    await call.send_message(message)

    def close(self) -> None:
        """Close the connection, which fails the calls in flight."""
        self._channel.close()

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except GRPCError as error:
            raise PluginCallRejected(self._name, error.status.value, error.message or error.status.name) from None
        except _MessageTooLarge:
            raise PluginFailed(self._name, f"the response is larger than {MESSAGE_BYTES_MAX >> 20} MiB") from None
        except OSError, StreamTerminatedError, ProtocolError, h2.exceptions.H2Error:
            raise PluginFailed(self._name, "the connection was lost; see the server's log") from None
        except ValueError, AssertionError, NotImplementedError:  # grpclib: a truncated or a compressed message
            raise PluginFailed(self._name, "the response is not a valid message") from None


class _MethodTable(dict[str, Handler]):
    """Has a handler for every method name.

    grpclib's own response to an unknown method lacks `content-type`. Go reports it as a malformed header, and not as
    UNIMPLEMENTED, which is the status on which an SDK falls back to an older method.
    """

    def get(self, method: str, _default: object = None, /) -> Handler:
        if method in self:
            return self[method]
        return Handler(partial(_reject_unknown_method, method), Cardinality.UNARY_UNARY, Empty, Empty)


async def _reject_unknown_method(method: str, _stream: Any) -> None:
    raise GRPCError(Status.UNIMPLEMENTED, f"unknown method {sanitize_text(method)}")


class CallbackServer:
    """Serves the methods that one backend may call. Other methods are reported as unimplemented."""

    def __init__(self, callbacks: Callbacks) -> None:
        self._server = Server([], codec=_MessageCodec())
        self._server._mapping = _MethodTable(  # noqa: SLF001 -- the constructor would copy it into a plain dict
            (method, Handler(partial(_serve_call, handle), Cardinality.UNARY_UNARY, message_type, object))
            for method, (message_type, handle) in callbacks.items()
        )

    async def start(self, address: str, tls: ssl.SSLContext) -> None:
        """Listen on a Unix socket. Raises OSError."""
        await self._server.start(path=address, ssl=tls)

    def close(self) -> None:
        """Stop listening, and cancel the calls in flight. The plugin closes its connection in `Cleanup`."""
        self._server.close()


async def _serve_call(handle: Callable[[Any], Awaitable[object]], stream: Any) -> None:
    _limit_message_size(stream)
    try:
        message = await stream.recv_message()
    except _MessageTooLarge, ProtobufInvalid, AssertionError, NotImplementedError:
        message = None
    if message is None:
        raise GRPCError(Status.INVALID_ARGUMENT, "the message is invalid or too large")
    try:
        reply = await handle(message)
    except CallbackUnsupported as error:
        raise GRPCError(Status.INTERNAL, str(error)) from None
    except (RequestError, StorageError) as error:
        raise GRPCError(Status.UNKNOWN, str(error) or type(error).__name__) from None
    await stream.send_message(reply)
