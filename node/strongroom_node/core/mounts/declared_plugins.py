"""Registration of the plugins that the configuration declares."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

import structlog

from strongroom_node.core.mounts.external import (
    PluginRegistration,
    is_builtin_version,
    is_valid_name,
    normalize_version,
)
from strongroom_node.core.mounts.plugins import PluginCatalog
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.errors import StorageError

RETRY_INTERVAL_SECONDS: Final = 60.0
"""How often a failed registration is retried. It may wait for space."""

_log = structlog.get_logger("core")


class DeclaredPlugins:
    """Keeps the catalog in line with the `plugin` stanzas, while this node is the primary's active node.

    A plugin without a stanza is never deregistered: a failover to a node with an older file would break its mounts.
    """

    def __init__(self, plugins: PluginCatalog, binaries: tuple[PluginBinary, ...]) -> None:
        self._plugins = plugins
        self._binaries = binaries
        self._reloaded = asyncio.Event()
        self._has_failure = False

    def reload(self, binaries: tuple[PluginBinary, ...]) -> None:
        """Replace the stanzas, and have `follow_reloads` apply them."""
        self._binaries = binaries
        self._reloaded.set()

    async def apply_or_log(self) -> None:
        """Register each plugin whose catalog entry is missing or different. One failure does not stop the others."""
        self._reloaded.clear()
        self._has_failure = False
        for binary in self._binaries:
            try:
                await self._register(replace(binary, version=normalize_version(binary.version)))
            except (RequestError, StorageError) as error:
                self._has_failure = True
                _log.error("declared plugin not registered", name=binary.name, type=binary.kind, error=str(error))

    async def follow_reloads(self) -> None:
        """Apply the stanzas after each reload, and retry after a failure."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY_INTERVAL_SECONDS if self._has_failure else None):
                    await self._reloaded.wait()
            await self.apply_or_log()

    async def _register(self, binary: PluginBinary) -> None:
        if not is_valid_name(binary.name) or is_builtin_version(binary.version):
            raise BadRequest("the name is invalid, or the version is reserved for built-in plugins")
        catalog = self._plugins.external
        previous = (catalog.get(binary.kind, binary.name) or PluginRegistration()).versions.get(binary.version)
        if previous is not None and previous.to_binary(binary.kind, binary.name, binary.version) == binary:
            return
        await catalog.register(binary)
        _log.info("plugin registered", name=binary.name, type=binary.kind, version=binary.version)
        if previous is not None:
            await self._plugins.restart_external_plugin(binary.kind, binary.name)
