"""Check that the tenant of Entra ID is reachable."""

from functools import partial

from strongroom_node.auth.azure.engine import CONFIG, AzureAuthEngine
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.web.probe import probe_urls


def create_probe(engine: AzureAuthEngine) -> Probe | None:
    """Return the probe of the configured tenant, or None if there is none."""
    try:
        return partial(probe_urls, engine.get_verifier(CONFIG.get(engine.view)).discovery_url)
    except BadRequest:
        return None
