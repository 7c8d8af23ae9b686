"""The HTTP transport of AWS' SDK. Importing this module loads the SDK."""

import ssl
from typing import Any

from aiobotocore.aiohttpsession import AIOHTTPSession
from aiohttp import ClientSession

from strongroom_node.sdk.web.transport import HEADER_BYTES_MAX
from strongroom_storage.library_internals import require_internals

require_internals(ClientSession, "_max_field_size")


class SDKTransport(AIOHTTPSession):  # type: ignore[misc]  # the SDK has no annotations
    """The SDK's transport, with the CAs and the header limit of the node's other clients."""

    def _get_ssl_context(self) -> ssl.SSLContext:
        context: ssl.SSLContext = super()._get_ssl_context()
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, a trusted CA need not be a root
        if self._verify is True:  # no bundle is configured, so the SDK adds its own
            context.load_default_certs()
        return context

    async def _get_session(self, proxy_url: str | None) -> Any:
        session = await super()._get_session(proxy_url)
        session._max_field_size = HEADER_BYTES_MAX  # noqa: SLF001 -- the SDK passes no options to its session
        return session
