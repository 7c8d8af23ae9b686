"""Setup of a development server, which keeps its data only in memory."""

import hashlib
import os
from dataclasses import replace
from pathlib import Path

import structlog

from strongroom_client.common.paths import is_file
from strongroom_node.core.bootstrap import build_development_mount
from strongroom_node.core.ceremonies import SealManager
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.core.components import Components
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.errors import RequestError

_log = structlog.get_logger("core")


async def set_up_development(seal_manager: SealManager, components: Components) -> str:
    """Initialize with one key share, unseal, create the configured root token and mount KV at `secret/`.

    Returns the key share in base64.
    """
    if seal_manager.uses_auto_unseal:
        init_keys = await seal_manager.initialize(InitBody(recovery_shares=1, recovery_threshold=1))
    else:
        init_keys = await seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
    share: str = (init_keys["keys_base64"] or init_keys["recovery_keys_base64"])[0]
    await seal_manager.unseal(UnsealBody(key=share))
    await components.tokens.revoke_by_value(init_keys["root_token"])
    await components.tokens.create_root(
        token_id=components.config.dev_root_token, path="auth/token/create", display_name="token", has_lease=True
    )
    await components.mounts.add(build_development_mount(components.now(), components.config.dev_kv_version))
    return share


async def register_development_plugins(components: Components) -> None:
    """Register every executable in the plugin directory under its file name, for `-dev-plugin-dir`. Raises OSError."""
    catalog = components.plugins.external
    for binary in await components.engine_pool.run(_list_executables, Path(catalog.host.settings.directory)):
        try:
            kind = (await catalog.host.inspect(binary)).kind
            await catalog.register(replace(binary, kind=kind))
        except RequestError as error:
            _log.warning("plugin not registered", name=binary.name, error=str(error))
        else:
            _log.info("plugin registered", name=binary.name, type=kind)


def _list_executables(directory: Path) -> list[PluginBinary]:
    return [
        PluginBinary(name=file.name, kind="", command=file.name, sha256=hashlib.sha256(file.read_bytes()).hexdigest())
        for file in sorted(directory.iterdir())
        if is_file(file) and os.access(file, os.X_OK)
    ]
