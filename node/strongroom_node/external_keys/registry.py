"""The providers of external keys, which are imported on first use."""

from importlib import import_module
from typing import TYPE_CHECKING, Final

from strongroom_node.sdk.concurrency.loading import load
from strongroom_node.sdk.errors import BadRequest

if TYPE_CHECKING:
    from strongroom_node.external_keys.provider import Provider

BUILTIN: Final = {
    "transit": "strongroom_node.external_keys.providers.transit",
}


async def load_provider(name: str) -> "Provider":
    """Return the declaration of a provider. Raises BadRequest."""
    if name not in BUILTIN:
        raise BadRequest(f"unknown plugin: {name[:64]}; available: {', '.join(BUILTIN)}")
    await load(BUILTIN[name])
    provider: Provider = import_module(BUILTIN[name]).PROVIDER
    return provider
