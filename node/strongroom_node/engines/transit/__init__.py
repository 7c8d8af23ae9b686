"""The transit engine: cryptography as a service, with keys that stay in the engine unless they are exportable."""

from strongroom_node.engines.transit import (
    backup,
    certificates,
    config,
    decrypt,
    encrypt,
    export,
    key_import,
    keys,
    mac,
    sign,
    trash,
    wrapping,
)
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.restore import RESTORE_RULES
from strongroom_node.engines.transit.rotation import rotate_due_keys
from strongroom_node.sdk.crypto.tools import declare_tool_paths
from strongroom_node.sdk.engine import EngineType


async def _run_periodic_work(engine: TransitEngine) -> float:
    return min(await trash.purge_expired(engine), await rotate_due_keys(engine))


ENGINE = EngineType(
    name="transit",
    summary="Encrypts, signs and hashes data without storing it.",
    create=TransitEngine,
    paths=(
        *encrypt.PATHS,
        *decrypt.PATHS,
        *sign.PATHS,
        *mac.PATHS,
        *keys.PATHS,
        *config.PATHS,
        *export.PATHS,
        *backup.PATHS,
        *wrapping.PATHS,
        *key_import.PATHS,
        *certificates.PATHS,
        *declare_tool_paths(""),
    ),
    periodic=_run_periodic_work,
    restore=RESTORE_RULES,
    help="Keys stay in the engine: callers send the data to encrypt, decrypt, sign or verify. Rotating a "
    "key adds a version. Older versions still decrypt until they are disallowed or trimmed.",
)
