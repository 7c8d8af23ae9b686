"""The client of the external plugin instance that serves one database connection."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from strongroom_node.engines.database.external import messages
from strongroom_node.engines.database.external.details import build_connection_details, redact_error
from strongroom_node.engines.database.records import Config
from strongroom_node.plugin_host.errors import PluginCallRejected
from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemUnreachable
from strongroom_node.sdk.external_plugins import PluginChannel
from strongroom_node.sdk.parsing.protobuf_struct import decode_struct, encode_struct

CALL_TIMEOUT_SECONDS: Final = 25.0
"""Timeout of one plugin call. Both `Initialize` and `DeleteUser` must fit in a revocation's one-minute timeout."""


class PluginRejected(BadRequest):
    """The plugin returned an error. The protocol does not say whether the database was changed."""


class ExternalDatabase:
    """Calls a plugin with one configuration. The instance is opened on first use, and again after a crash or reload."""

    def __init__(
        self,
        config: Config,
        open_plugin: Callable[[], Awaitable[PluginChannel]],
        get_health: Callable[[], HealthTracker],
    ) -> None:
        """Initialize without starting the plugin. `get_health` returns the node's health record for the database."""
        self.config = config
        self._open_plugin = open_plugin
        self._get_health = get_health
        self._channel: PluginChannel | None = None
        self._channel_lock = asyncio.Lock()
        self._calls_in_flight = 0
        self._is_closed = False
        self._has_failed = False

    async def initialize_temporary_instance(self, *, verify: bool, password: str | None = None) -> dict[str, Any]:
        """Initialize and close a separate instance, and return the settings that the plugin wants stored.

        With `verify`, this tests the login of the root user, with `password` if it is set. Raises PluginRejected.
        """
        channel, details = await self._initialize(password, verify=verify)
        await channel.close()
        return details

    async def call[T](
        self, operation: str, method: str, message: Any, reply_type: type[T], secrets: Sequence[str] = ()
    ) -> T:
        """Call a method. `operation` is the label for metrics, and errors never contain `secrets`.

        Raises PluginRejected, SystemUnreachable if nothing was sent, or PluginFailed if there was no response.
        """
        self._calls_in_flight += 1
        try:
            with self._get_health().track_call(operation):
                return await self._send(await self._get_channel(), method, message, reply_type, secrets)
        except RequestError:
            self._has_failed = True
            raise
        finally:
            self._calls_in_flight -= 1
            if self._is_closed:
                await self.close()

    async def close(self) -> None:
        """Close the instance now, or else when the last call in flight ends."""
        self._is_closed = True
        if not self._calls_in_flight:
            await self._release_channel()

    async def _get_channel(self) -> PluginChannel:
        """Return an initialized instance.

        After a failed call, the instance is reinitialized unless other calls are using it. The protocol has no error
        code for an outage, so only a failed database login can reveal one. It raises SystemUnreachable, so that
        revocations wait for the database instead of using up their retry attempts.
        """
        with self._get_health().track_waiting():
            async with self._channel_lock:
                needs_reinitialization = self._has_failed and self._calls_in_flight == 1
                if self._channel is not None and self._channel.is_alive and not needs_reinitialization:
                    return self._channel
                await self._release_channel()
                try:
                    self._channel = await self._log_in()
                except BadRequest as error:  # also a plugin that is not in the catalog
                    raise SystemUnreachable(*error.messages) from None
                self._has_failed = False
                return self._channel

    async def _log_in(self) -> PluginChannel:
        """Initialize an instance, trying the pending root password too during a rotation."""
        pending_password = self.config.root.pending_password
        try:
            return (await self._initialize(None, verify=self.config.verify_connection or bool(pending_password)))[0]
        except PluginRejected:
            if not pending_password:
                raise
            return (await self._initialize(pending_password, verify=True))[0]

    async def _initialize(self, password: str | None, *, verify: bool) -> tuple[PluginChannel, dict[str, Any]]:
        details = build_connection_details(self.config, password)
        request = messages.Initialization(encode_struct(details), verify)
        channel = await self._open_plugin()
        try:
            reply = await self._send(channel, "Initialize", request, messages.Initialization, [password or ""])
        except BaseException:
            await channel.close()
            raise
        return channel, (reply.config and decode_struct(reply.config)) or details

    async def _send[T](
        self, channel: PluginChannel, method: str, message: Any, reply_type: type[T], secrets: Sequence[str]
    ) -> T:
        try:
            return await channel.call(messages.SERVICE + method, message, reply_type, timeout=CALL_TIMEOUT_SECONDS)
        except PluginCallRejected as error:
            raise PluginRejected(redact_error(error.reason, self.config, secrets)) from None

    async def _release_channel(self) -> None:
        channel, self._channel = self._channel, None
        if channel is not None:
            await channel.close()
