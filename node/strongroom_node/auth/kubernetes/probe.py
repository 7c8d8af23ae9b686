"""Check that the Kubernetes API is reachable, and lets the mount review tokens."""

from contextlib import suppress
from functools import partial
from typing import Final

from strongroom_node.auth.kubernetes.cluster import build_client, request_review
from strongroom_node.auth.kubernetes.engine import Config, KubernetesEngine
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.errors import PermissionDenied, SystemRejected, UpstreamFailed

_TOKEN: Final = "strongroom-probe"


def create_probe(engine: KubernetesEngine) -> Probe | None:
    """Return the probe of the configured API, or None without a configuration."""
    config = engine.get_config()
    return None if config is None else partial(_review_invalid_token, engine, config)


async def _review_invalid_token(engine: KubernetesEngine, config: Config) -> None:
    try:
        with suppress(PermissionDenied):  # without a reviewer's token, the invalid one authenticates the call
            await request_review(build_client(config, _TOKEN, engine.system.namespace, engine.web_client), _TOKEN, ())
    except UpstreamFailed as error:
        raise SystemRejected(*error.messages) from error
