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
    tools,
    wrapping,
)
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.rotation import rotate_due_keys
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="transit",
    summary="Encrypts, signs and hashes data without keeping them.",
    make=TransitEngine,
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
        *tools.PATHS,
    ),
    periodic=rotate_due_keys,
    help="Keys stay in the engine: callers send what is to be encrypted, decrypted, signed or verified. Keys have "
    "versions; rotating adds one, and older ones still decrypt until they are forbidden or trimmed.",
)
