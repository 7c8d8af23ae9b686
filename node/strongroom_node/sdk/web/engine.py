"""The base class of engines that call an HTTP server for most of their requests."""

from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.web import WebClient


class WebEngine(Engine):
    """An engine with a connection pool of its own, which is closed with the mount."""

    def __init__(self, context: MountContext) -> None:
        """Create the engine without connections."""
        super().__init__(context)
        self.web_client = WebClient()

    async def close(self) -> None:
        """Close the pooled connections. Calls in flight finish."""
        await self.web_client.close()
