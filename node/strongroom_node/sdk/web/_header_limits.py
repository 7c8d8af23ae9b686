"""Limit the total size of a response's headers, as Go does, in place of aiohttp's 8,190 bytes for each header.

Raising aiohttp's own limits is not enough. They multiply, so a tenant's server could fill a gigabyte with one response,
and they do not apply to a proxy's response to CONNECT.
"""

import asyncio
from functools import partial
from typing import Any, Final

from aiohttp import BaseConnector, ClientError
from aiohttp.client_proto import ResponseHandler

from strongroom_client.response import RESPONSE_HEAD_BYTES_MAX
from strongroom_storage.library_internals import require_internals

HEADER_COUNT_MAX: Final = 4096
"""A parsed header takes about 250 bytes beside its text, so this many take another mebibyte."""

_WIRE_BYTES_PER_BODY_BYTE: Final = 6
"""The worst case of the chunked encoding: a size, one byte of the body, and two line breaks."""

require_internals(BaseConnector, "_factory")
require_internals(ResponseHandler, "_payload", "set_response_params")


class HeadersTooLarge(ClientError):
    """The headers or trailers of a response exceed their total limit."""


class _LimitedResponseHandler(ResponseHandler):
    _received_bytes = 0

    def set_response_params(self, **options: Any) -> None:
        self._received_bytes = 0
        self._payload = None  # of the connection's previous response
        options["max_line_size"] = options["max_field_size"] = RESPONSE_HEAD_BYTES_MAX
        options["max_headers"] = HEADER_COUNT_MAX
        super().set_response_params(**options)

    def data_received(self, data: bytes) -> None:
        body_bytes = 0 if self._payload is None else self._payload.total_bytes
        if self._received_bytes <= RESPONSE_HEAD_BYTES_MAX + body_bytes * _WIRE_BYTES_PER_BODY_BYTE:
            self._received_bytes += len(data)
            super().data_received(data)
            return
        error = HeadersTooLarge()
        if self._payload is not None:
            self._payload.set_exception(error)
        self.set_exception(error)
        if self.transport is not None:
            self.transport.abort()


def apply_header_limits(connector: BaseConnector) -> BaseConnector:
    """Apply these limits to the new connections of a connector, and return it."""
    factory: Any = partial(_LimitedResponseHandler, loop=asyncio.get_running_loop())
    connector._factory = factory  # noqa: SLF001 -- it has no public hook
    return connector
