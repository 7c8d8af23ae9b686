"""Check that the API of GitHub is reachable."""

from functools import partial

from strongroom_node.auth.github.api import BASE_URL
from strongroom_node.auth.github.engine import GitHubEngine
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.web.probe import probe_urls


def create_probe(engine: GitHubEngine) -> Probe | None:
    """Return the probe of the configured API, or None without a configuration."""
    config = engine.get_config()
    return None if config is None else partial(probe_urls, config.base_url or BASE_URL)
