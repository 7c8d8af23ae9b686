"""Declare an external plugin as an engine type. `PluginEngine` is imported when a mount first needs it."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from strongroom_node.plugin_host.backend.paths import CATCH_ALL, SECRET_KIND
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.host import PluginHost
from strongroom_node.sdk.engine import EngineType, MountContext, SecretType
from strongroom_node.sdk.mount import Mount

if TYPE_CHECKING:
    from strongroom_node.plugin_host.backend.engine import PluginEngine

_PATHS = (CATCH_ALL,)
_SECRET = SecretType(
    SECRET_KIND,
    revoke=lambda engine, request: engine.revoke_secret(request),
    renew=lambda engine, request: engine.renew_secret(request),
)


def build_external_engine_type(
    name: str, *, is_auth: bool, host: PluginHost, find_binary: Callable[[Mount], PluginBinary]
) -> EngineType:
    """Return the type of a plugin's mounts. `find_binary` is called before each setup, and may raise RequestError."""

    def create_engine(context: MountContext) -> PluginEngine:
        from strongroom_node.plugin_host.backend.engine import PluginEngine  # noqa: PLC0415 -- see the docstring

        return PluginEngine(context, host, find_binary)

    return EngineType(
        name,
        "An external plugin.",
        create_engine,
        paths=_PATHS,
        secrets=(_SECRET,),
        is_auth=is_auth,
        renew_login=(lambda engine, request: engine.renew_login(request)) if is_auth else None,
        periodic=lambda engine: engine.run_periodic_work(),
        load_openapi=lambda engine: engine.load_openapi(),
    )
