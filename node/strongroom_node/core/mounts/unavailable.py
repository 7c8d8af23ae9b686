"""The stand-in for an engine that cannot be created, because its Python plugin is missing or broken."""

from typing import Final

from strongroom_node.plugin_host.backend.paths import UNAVAILABLE
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import RequestError


class UnavailableEngine(Engine):
    """Fails every authorized request with the error that prevented the engine's creation. It has no storage."""

    def __init__(self, error: RequestError) -> None:
        self._error = error

    def get_start_error(self) -> RequestError:
        """Return the error that prevented the engine's creation."""
        return self._error


UNAVAILABLE_TYPE: Final = EngineType(
    "unavailable",
    "A plugin that cannot be loaded.",
    Engine,
    paths=(UNAVAILABLE,),
    # Without this hook, a token would be renewed although its auth method might reject the renewal.
    renew_login=UNAVAILABLE.update,
)
