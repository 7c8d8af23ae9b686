"""The registry of seal types, and seal creation from a configuration stanza."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final

from strongroom_node.sdk.internal.entry_points import SEALS, PluginBroken, find_plugins, load_plugin
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

BUILTIN: Final = {
    "awskms": "strongroom_node.seals.awskms",
    "azurekeyvault": "strongroom_node.seals.azurekeyvault",
    "gcpckms": "strongroom_node.seals.gcpckms",
    "pkcs11": "strongroom_node.seals.pkcs11",
    "shamir": "strongroom_node.seals.shamir",
    "static": "strongroom_node.seals.static",
    "transit": "strongroom_node.seals.transit",
}

UNSUPPORTED_TYPES: Final = frozenset({"alicloudkms", "kmip", "ocikms"})
"""Seal types of Vault and OpenBao that this version does not support."""


@dataclass(frozen=True, slots=True)
class SealType:
    """A seal's declaration: `SEAL` in its module, or the target of a `strongroom.seals` entry point."""

    name: str
    summary: str
    make: Callable[[Mapping[str, Any]], Seal]
    """Creates the seal from the stanza's settings. Raises SealConfigInvalid, whose message never contains a key."""


def find_seal(kind: str) -> SealType:
    """Return the declaration of a seal type. Raises SealConfigInvalid."""
    if (module := BUILTIN.get(kind)) is not None:
        seal_type: SealType = import_module(module).SEAL
        return seal_type
    installed = find_plugins(SEALS)
    if kind not in installed:
        reason = "is not supported by this version yet" if kind in UNSUPPORTED_TYPES else "is unknown"
        raise SealConfigInvalid(f"seal type {kind!r} {reason}; available: {', '.join(sorted({*BUILTIN, *installed}))}")
    try:
        return load_plugin(installed[kind], SealType)
    except PluginBroken as error:
        raise SealConfigInvalid(str(error)) from error


def create_seal(kind: str = "shamir", settings: Mapping[str, Any] | None = None) -> Seal:
    """Create the configured seal; the default is Shamir. Raises SealConfigInvalid."""
    return find_seal(kind).make(dict(settings or {}))
