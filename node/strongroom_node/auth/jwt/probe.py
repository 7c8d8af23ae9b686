"""Check that the provider serves its discovery document and its keys."""

from functools import partial

from strongroom_node.auth.jwt.engine import JWTEngine
from strongroom_node.auth.jwt.provider import ProviderClient
from strongroom_node.auth.jwt.record import CONFIG, Config
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.errors import SystemRejected, SystemThrottled, SystemUnreachable
from strongroom_node.sdk.jwt.failures import ProviderThrottled, ProviderUnreachable
from strongroom_node.sdk.web import WebRequestFailed


def create_probe(engine: JWTEngine) -> Probe | None:
    """Return the probe of the configured providers, or None if the mount has only static keys."""
    config = CONFIG.get(engine.view)
    sources = [] if config is None else config.split_by_key_set()
    return partial(_fetch_keys, sources) if sources else None


async def _fetch_keys(sources: list[Config]) -> None:
    for source in sources:
        try:
            await ProviderClient(source).fetch_keys()
        except ProviderThrottled as error:
            raise SystemThrottled(str(error)) from error
        except WebRequestFailed as error:
            raise (SystemUnreachable if isinstance(error, ProviderUnreachable) else SystemRejected)(
                str(error)
            ) from error
