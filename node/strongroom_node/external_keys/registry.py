"""The providers of external keys, which are imported on first use."""

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from strongroom_client.common.extras import format_install_hint
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import BadRequest

if TYPE_CHECKING:
    from strongroom_node.external_keys.provider import Provider

BUILTIN: Final = {
    "awskms": "strongroom_node.external_keys.providers.awskms",
    "azurekeyvault": "strongroom_node.external_keys.providers.azurekeyvault",
    "gcpckms": "strongroom_node.external_keys.providers.gcpckms",
    "pkcs11": "strongroom_node.external_keys.providers.pkcs11",
    "transit": "strongroom_node.external_keys.providers.transit",
}


async def load_provider(name: str) -> Provider:
    """Return the declaration of a provider. Raises BadRequest."""
    if name not in BUILTIN:
        raise BadRequest(f"unknown plugin: {name[:64]}; available: {', '.join(BUILTIN)}")
    if name == "pkcs11" and find_spec("pkcs11") is None:
        raise BadRequest(f"python-pkcs11 is missing: {format_install_hint('pkcs11')}")
    await import_in_thread(BUILTIN[name])
    return import_provider(name)


def import_provider(name: str) -> Provider:
    """Return the declaration of a built-in provider, blocking on its first import. Raises ImportError."""
    provider: Provider = import_module(BUILTIN[name]).PROVIDER
    return provider
