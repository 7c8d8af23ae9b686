"""A plugin instance, which serves one mount or database connection in a possibly shared process."""

import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.errors import PluginUnavailable
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.protobuf_messages import Empty

if TYPE_CHECKING:
    from strongroom_node.plugin_host.messages import Callbacks
    from strongroom_node.plugin_host.process import PluginProcess


CALL_TIMEOUT_SECONDS: Final = 60.0
"""The default deadline of a call. It is below `max_request_duration`, so that the error can name the plugin."""

CLEANUP_TIMEOUT_SECONDS: Final = 2.0
"""Timeout of the plugin's `Cleanup` or `Close` call.

Stopping the process can then take twice `EXIT_TIMEOUT_SECONDS`. The total is below the timeout for closing an engine.
"""


class PluginInstance:
    """One backend or database connection in a plugin process. `owner` is the accessor of the mount that uses it."""

    def __init__(
        self,
        process: PluginProcess,
        owner: str,
        *,
        is_term_current: Callable[[], bool],
        release: Callable[[PluginInstance], Awaitable[None]],
    ) -> None:
        self.binary: PluginBinary = process.binary
        self.owner = owner
        self.process = process
        self._is_term_current = is_term_current
        self._release = release
        self._multiplex_id = secrets.token_hex(8)
        self._broker_id = 0
        self._is_closed = False

    @property
    def is_alive(self) -> bool:
        """Return whether the instance is usable. A crash, a reload or a new term makes it unusable for good."""
        return not self._is_closed and self.process.is_running and self._is_term_current()

    async def call[T](self, method: str, message: object, reply_type: type[T], *, timeout: float = 0) -> T:  # noqa: ASYNC109 -- a timeout starts a health check
        """Call a method by its full name. Raises PluginUnavailable, PluginFailed or PluginCallRejected."""
        if not self.is_alive:
            raise PluginUnavailable(self.binary.name, "the process has exited or was reloaded; retry the request")
        return await self.process.call(method, message, reply_type, self._multiplex_id, timeout or CALL_TIMEOUT_SECONDS)

    async def serve_callbacks(self, callbacks: Callbacks) -> int:
        """Serve a backend's callbacks until `close`, and return the broker ID for `Setup`."""
        self._broker_id = await self.process.serve_callbacks(callbacks)
        return self._broker_id

    async def close(self) -> None:
        """Let the plugin release the instance's resources. Idempotent.

        Closing a process's last instance stops the process.
        """
        if self._is_closed:
            return
        self._is_closed = True
        method = "/dbplugin.v5.Database/Close" if self.binary.kind == "database" else "/pb.Backend/Cleanup"
        try:
            with suppress(RequestError):
                await self.process.call(method, Empty(), Empty, self._multiplex_id, CLEANUP_TIMEOUT_SECONDS)
        finally:
            self.process.close_callbacks(self._broker_id)
            await self._release(self)
