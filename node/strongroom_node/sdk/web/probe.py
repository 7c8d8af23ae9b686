"""The probe of an auth method whose external system is an HTTP server; see `sdk/connections.py`."""

from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_node.sdk.web import WebRequestFailed, send_request
from strongroom_node.sdk.web.status import require_available


async def probe_urls(*urls: str) -> None:
    """Request each URL without a credential. Raises SystemUnreachable for no response or a server error."""
    for url in urls:
        try:
            require_available(await send_request("GET", url, is_body_ignored=True))
        except WebRequestFailed as error:
            raise SystemUnreachable(str(error)) from error
