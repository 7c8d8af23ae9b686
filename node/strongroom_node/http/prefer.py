"""The request header `Prefer: not-found=200` (RFC 7240), which turns the status 404 into 200.

In Vault's API an empty list is a 404. Browsers log every 404 as an error, and load balancers count it as an error.
"""

from collections.abc import Awaitable
from typing import Final

import msgspec

from strongroom_node.sdk.response import EncodedResponse

NOT_FOUND_AS_OK: Final = "not-found=200"


async def apply_preferences(pending_response: Awaitable[EncodedResponse], header: str) -> EncodedResponse:
    """Await a response and apply a `Prefer` header. `Preference-Applied` then tells the client the real status."""
    response = await pending_response
    if response.status != 404 or NOT_FOUND_AS_OK not in (part.strip() for part in header.lower().split(",")):
        return response
    return msgspec.structs.replace(response, status=200).with_headers({"Preference-Applied": NOT_FOUND_AS_OK})
