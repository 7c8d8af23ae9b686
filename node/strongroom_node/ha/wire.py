"""The wire encoding of forwarded requests and their responses. No I/O.

A response is returned as it will be sent to the client: status, headers and body. Neither encoding can name a Python
type for the receiver to instantiate.
"""

from collections.abc import Awaitable, Callable, Mapping
from operator import attrgetter
from typing import Any, Final

import msgspec
from multidict import CIMultiDict, CIMultiDictProxy

from strongroom_cluster.forwarding.frames import PAYLOAD_BYTES_MAX
from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.request import WRITES, Call, DeferredBody, Operation, Request, is_object
from strongroom_node.sdk.response import EncodedResponse

ForwardFunction = Callable[[Mapping[str, str], bytes, float], Awaitable[ForwardedResponse]]
"""Sends a header and a payload to the active node, with a timeout in seconds."""

_encode: Final = msgspec.msgpack.Encoder().encode


class ForwardedMessageInvalid(Exception):
    """A message is malformed or too large to forward.

    The error describes the problem and never includes the content.
    """


class _WireRequest(Call, array_like=True):
    """The wire form of a request."""

    data: dict[str, Any] | None = None  # type: ignore[assignment]  # None if the body has the fields
    headers: list[tuple[str, str]] = msgspec.field(default_factory=list)  # type: ignore[assignment]  # names may repeat


_decode: Final = msgspec.msgpack.Decoder(_WireRequest).decode
_get_wire_fields: Final = attrgetter(*_WireRequest.__struct_fields__)
_SHORTEST_ARRAY_HEADER: Final = b"\x9f"
"""The msgpack header of a 15-element array. Only the later fields of a forwarded request are optional.

A longer array starts with a greater byte, so a request that starts with a smaller byte is malformed.
"""


def encode_request(request: Request) -> bytes:
    """Encode a request as it was received. Raises ForwardedMessageInvalid if it is too large.

    CREATE is sent as UPDATE, because the receiver runs the existence check. `request.data` is not sent for a write
    whose body is a JSON object, because the receiver decodes it from the body. It is also not sent if it is empty and
    the body has not been decoded yet.
    """
    wire_request = _WireRequest(*_get_wire_fields(request))
    if request.operation is Operation.CREATE:
        wire_request.operation = Operation.UPDATE
    if _can_omit_fields(request):
        wire_request.data = None
    wire_request.headers = [(str(name), value) for name, value in request.headers.items()]
    try:
        packed = _encode(wire_request)
    except (ValueError, TypeError, OverflowError, RecursionError) as error:
        raise ForwardedMessageInvalid("the request cannot be encoded for forwarding") from error
    if len(packed) > PAYLOAD_BYTES_MAX:
        raise ForwardedMessageInvalid(f"the request exceeds the forwarding limit of {PAYLOAD_BYTES_MAX} bytes")
    return packed


def decode_request(data: bytes, defer_body: Callable[[bytes, str], DeferredBody] | None = None) -> Request:
    """Decode the output of `encode_request` into a request for the pipeline. Raises ForwardedMessageInvalid.

    If `request.data` was not sent, the body is passed undecoded to `defer_body`, because the client is not
    authenticated yet. `request.unread` then holds the deferred body. Without `defer_body`, the body is decoded here.
    """
    if len(data) > PAYLOAD_BYTES_MAX:
        raise ForwardedMessageInvalid("a forwarded request is too large")
    if data[:1] < _SHORTEST_ARRAY_HEADER:
        raise ForwardedMessageInvalid("a forwarded request is malformed")
    try:
        wire_request = _decode(data)
        fields = wire_request.data
        if fields is None and defer_body is not None:
            fields = {}
        elif fields is None:
            fields = msgspec.json.decode(wire_request.body, type=dict[str, Any])
    except JSON_ERRORS as error:
        raise ForwardedMessageInvalid("a forwarded request is malformed") from error
    request = Request(*msgspec.structs.astuple(wire_request))
    request.data, request.headers = fields, CIMultiDictProxy(CIMultiDict(wire_request.headers))
    if wire_request.data is None and defer_body is not None:
        request.unread = defer_body(wire_request.body, request.headers.get("Content-Type", ""))
    return request


def pack_response(response: EncodedResponse, index: int = 0) -> ForwardedResponse:
    """Encode a response for another node or process. `index` is the log index of the request's last write, or 0."""
    header = {"status": str(response.status), "type": response.content_type, **(response.headers or {})}
    if index:
        header["index"] = str(index)
    return ForwardedResponse(header, response.body)


def unpack_response(reply: ForwardedResponse) -> tuple[EncodedResponse, int]:
    """Decode the output of `pack_response` into the response and the index. Raises ForwardedMessageInvalid."""
    headers = dict(reply.header)
    status, content_type, index = headers.pop("status", ""), headers.pop("type", ""), headers.pop("index", "0")
    if not (status.isascii() and status.isdigit() and len(status) == 3 and index.isascii() and index.isdigit()):
        raise ForwardedMessageInvalid("a response is malformed")
    return EncodedResponse(int(status), reply.payload, content_type, headers or None), int(index)


def _can_omit_fields(request: Request) -> bool:
    """Return whether the receiver should decode the fields from the body, or the body has none."""
    body = request.body
    if request.operation not in WRITES or not body:
        return False
    return is_object(body) or (request.unread is not None and not request.data)
