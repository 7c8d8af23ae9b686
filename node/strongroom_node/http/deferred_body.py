"""A request body that stays undecoded until the request's token has been checked."""

import asyncio
from typing import Any, Final

from strongroom_node.http.errors import BODY_TOO_LARGE, HTTPLayerError
from strongroom_node.http.fields import (
    check_body_limits,
    decode_checked_body,
    decode_short_object,
    decode_unauthenticated_body,
    is_form,
    is_neither_json_nor_form,
)
from strongroom_node.http.json_limits import UNAUTHENTICATED_BYTES_MAX
from strongroom_node.http.settings import JSONLimits
from strongroom_node.sdk.errors import BadRequest, RequestError, RequestTooLarge
from strongroom_node.sdk.request import is_object

FORWARDED_BODY_LIMITS: Final = JSONLimits(depth=1000, strings=0, entries=0)
"""Relaxed JSON limits for a forwarded body, which the sender has already checked against its listener's limits."""


class DeferredBody:
    """Decodes a request's body once the request's token has been checked."""

    __slots__ = ("_body", "_content_type", "_limits")

    def __init__(self, body: bytes, content_type: str, limits: JSONLimits) -> None:
        self._body = body
        self._content_type = content_type
        self._limits = limits

    def has_media_type(self, media_types: frozenset[str], *, is_authenticated: bool) -> bool:
        """Return whether the body has one of `media_types`.

        Raises RequestTooLarge for a large, unauthenticated body.
        """
        if self._content_type.partition(";")[0].strip().lower() not in media_types:
            return False
        if not is_authenticated and len(self._body) > UNAUTHENTICATED_BYTES_MAX:
            raise RequestTooLarge(BODY_TOO_LARGE)
        return True

    async def decode(self, *, is_authenticated: bool) -> dict[str, Any]:
        """Decode the body. An unauthenticated body must be small. Raises BadRequest or RequestTooLarge."""
        decoded = decode_short_object(self._body, self._limits) if is_authenticated else None
        if decoded is not None:
            return decoded
        try:
            if not is_authenticated:
                return decode_unauthenticated_body(self._body, self._content_type)
            await self._check_limits()
            return decode_checked_body(self._body, self._content_type)
        except HTTPLayerError as error:
            raise _to_request_error(error) from None

    async def read_forwarded_fields(self) -> dict[str, Any]:
        """Prepare the body for forwarding and return the fields to send with it.

        A form is decoded here. A JSON object is only checked against the limits; like a body of another media type, it
        is left for the other node to read. Raises BadRequest or RequestTooLarge.
        """
        try:
            if is_object(self._body):
                await self._check_limits()
                return {}
            if is_neither_json_nor_form(self._content_type):
                return {}
            if is_form(self._body, self._content_type):
                return decode_checked_body(self._body, self._content_type)
            return decode_unauthenticated_body(self._body, self._content_type)
        except HTTPLayerError as error:
            raise _to_request_error(error) from None

    async def _check_limits(self) -> None:
        for _ in check_body_limits(self._body, self._content_type, self._limits):
            await asyncio.sleep(0)


def _to_request_error(error: HTTPLayerError) -> RequestError:
    return (RequestTooLarge if error.status == 413 else BadRequest)(*error.messages)


def defer_forwarded_body(body: bytes, content_type: str = "") -> DeferredBody:
    """Wrap the body of a request that another node or process has forwarded."""
    return DeferredBody(body, content_type, FORWARDED_BODY_LIMITS)
