"""Check that the endpoint of Google with the keys that logins need is reachable."""

from functools import partial

from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.web.probe import probe_urls


def create_probe(engine: GCPAuthEngine) -> Probe:
    """Return the probe of the configured endpoint."""
    return partial(probe_urls, engine.google_keys_url)
