"""Warn about a `context` that has no effect, because its sender expects it to separate tenants.

Vault ignores it too. A rejection would break the clients that always send one.
"""

from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Final

from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

KEY_NOT_DERIVED: Final = (
    "context has no effect, because the key is not derived: use a key with derived=true, or bind a ciphertext to its "
    "owner with associated_data"
)
HMAC_NOT_DERIVED: Final = "context has no effect on an HMAC, even if the key is derived: make it part of the input"

type Handler = Callable[[TransitEngine, Request], Awaitable[Response | None]]


def warn_of_ignored_context(handler: Handler) -> Handler:
    """Add the warning to the responses of a handler whose path names a key. The handler validates `batch_input`."""

    @wraps(handler)
    async def handle(engine: TransitEngine, request: Request) -> Response | None:
        response = await handler(engine, request)
        fields = request.fields
        # `batch_warnings` reports a context beside a batch.
        for item in fields.get("batch_input") or (fields,):
            if item.get("context") and response is not None and (key := engine.get_key(fields["name"])):
                if not key.derived:
                    response.warn(KEY_NOT_DERIVED)
                elif item.get("hmac") and item.get("signature") is None:
                    response.warn(HMAC_NOT_DERIVED)
                break
        return response

    return handle
