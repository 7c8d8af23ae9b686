"""The interface through which an engine runs plugin binaries of the catalog, as the database engine does."""

from typing import Any, Protocol


class PluginChannel(Protocol):
    """One instance of a running plugin."""

    @property
    def is_alive(self) -> bool:
        """Return False after a crash, a reload or `close`. The caller then opens and initializes another instance."""

    async def call[T](self, method: str, message: Any, reply_type: type[T], *, timeout: float = ...) -> T:  # noqa: ASYNC109  -- sent to the plugin as its deadline
        """Call a gRPC method. Raises the errors of `plugin_host/errors.py`."""

    async def close(self) -> None:
        """Let the plugin close its sessions, and release the instance.

        The plugin's process exits when its last instance is released.
        """


class ExternalPlugins(Protocol):
    """The registered plugins that a mount's namespace may use."""

    def select_version(self, kind: str, name: str, requested: str, *, has_builtin: bool) -> str | None:
        """Return the plugin version to store, or None if the name is not an external plugin's. Raises BadRequest."""

    async def open(self, kind: str, name: str, version: str, owner: str) -> PluginChannel:
        """Start a plugin for the mount whose accessor is `owner`. Raises BadRequest if it is not in the catalog."""
