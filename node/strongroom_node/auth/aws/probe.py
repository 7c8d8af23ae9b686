"""Check that the endpoints of AWS that logins use are reachable."""

from functools import partial

from strongroom_node.auth.aws.caller import DEFAULT_STS_URL
from strongroom_node.auth.aws.engine import AWSAuthEngine
from strongroom_node.sdk.cloud.aws.client import build_endpoint_url, resolve_endpoint
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.web.probe import probe_urls


def create_probe(engine: AWSAuthEngine) -> Probe | None:
    """Return the probe of the configured endpoints, or else of STS. Return None if only callers choose its region."""
    config = engine.get_client_config()
    urls = [build_endpoint_url(each) for each in (config.sts_endpoint, config.iam_endpoint, config.endpoint) if each]
    if urls:
        return partial(probe_urls, *urls)
    if not config.use_sts_region_from_client:
        return partial(probe_urls, DEFAULT_STS_URL)
    return partial(probe_urls, resolve_endpoint("sts", config.sts_region)[0]) if config.sts_region else None
