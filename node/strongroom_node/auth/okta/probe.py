"""Check that the organization in Okta is reachable."""

from functools import partial

from strongroom_node.auth.okta.engine import CONFIG, OktaEngine
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.web.probe import probe_urls


def create_probe(engine: OktaEngine) -> Probe | None:
    """Return the probe of the configured organization, or None without a configuration."""
    config = CONFIG.get(engine.view)
    return None if config is None else partial(probe_urls, f"{config.origin}/api/v1/authn")
