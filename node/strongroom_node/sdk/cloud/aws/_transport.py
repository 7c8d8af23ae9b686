"""The HTTP transport of AWS' SDK. Importing this module needs that optional dependency."""

import ssl
from typing import Any

from aiobotocore.httpsession import AIOHTTPSession

from strongroom_node.sdk.web._header_limits import apply_header_limits


class SDKTransport(AIOHTTPSession):  # type: ignore[misc]  # the SDK has no annotations
    """The SDK's transport, with the CAs and the header limits of the node's other clients."""

    def _get_ssl_context(self) -> ssl.SSLContext:
        context: ssl.SSLContext = super()._get_ssl_context()
        if self._verify is True:  # no bundle is configured, so the SDK adds its own
            context.load_default_certs()
        return context

    async def _create_connector(self, proxy_url: str | None) -> Any:
        return apply_header_limits(await super()._create_connector(proxy_url))
