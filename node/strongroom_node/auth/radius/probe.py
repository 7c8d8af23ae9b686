"""Check that the RADIUS server responds. Many servers ignore Status-Server (RFC 5997), so this tries a login."""

from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.auth.radius.engine import Config, RADIUSEngine
from strongroom_node.auth.radius.exchange import RADIUSTimeout, is_password_accepted
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.diagnosis.connection_errors import describe_connection_error
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_storage.crypto.entropy import random_base62

PROBE_USERNAME: Final = "strongroom-probe"
_PASSWORD_CHARACTERS: Final = 16
_TIMEOUT_SECONDS: Final = 8.0


def create_probe(engine: RADIUSEngine) -> Probe | None:
    """Return the probe of the configured server, or None without a configuration."""
    config = engine.get_config()
    return None if config is None else partial(_probe_server, config)


async def _probe_server(config: Config) -> None:
    # A timeout that ends before the probe's own reports why no response has arrived.
    config = replace(config, read_timeout=min(config.read_timeout or _TIMEOUT_SECONDS, _TIMEOUT_SECONDS))
    try:
        await is_password_accepted(config, PROBE_USERNAME, random_base62(_PASSWORD_CHARACTERS))
    except (RADIUSTimeout, OSError, UnicodeError) as error:
        raise SystemUnreachable(describe_connection_error(error)) from None
