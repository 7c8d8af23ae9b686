"""Publication of a node's state to each configured `service_registration`."""

from collections.abc import Callable, Iterator, Mapping
from urllib.parse import urlsplit

import structlog

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.registration.publisher import StatePublisher
from strongroom_node.registration.registry import ServiceEndpoint, ServiceState, create_registration
from strongroom_node.runtime.core import Core

_log = structlog.get_logger("server")


def create_state_reader(core: Core) -> Callable[[], ServiceState]:
    """Return a function that reads whether the node is active, sealed and initialized."""

    def read() -> ServiceState:
        return ServiceState(
            is_active=core.is_active,
            is_sealed=core.components.barrier.is_sealed,
            is_initialized=core.seal_manager.is_initialized,
        )

    return read


def check_registrations(config: ServerConfig, environ: Mapping[str, str]) -> None:
    """Raise ConfigInvalid if there is no address to publish or no pod to label. Vault does not start then either."""
    for kind, settings in config.service_registration.items():
        if settings.get("disable_registration"):
            continue
        try:
            endpoint = _parse_endpoint(config.api_addr)
            if kind == "kubernetes":
                create_registration(kind, settings, endpoint, environ)
        except ValueError as error:
            raise ConfigInvalid(f'service_registration "{kind}": {error}; correct that, or remove the stanza') from None


def create_publishers(
    config: ServerConfig, read_state: Callable[[], ServiceState], environ: Mapping[str, str]
) -> Iterator[tuple[str, StatePublisher]]:
    """Yield the type and the `StatePublisher` of each `service_registration` stanza.

    Unusable settings of the connection to Consul are only logged, because Vault starts with an unreadable CA file too.
    Raises ConfigInvalid.
    """
    check_registrations(config, environ)
    for kind, settings in config.service_registration.items():
        if settings.get("disable_registration"):
            continue
        try:
            yield (
                kind,
                StatePublisher(
                    kind, create_registration(kind, settings, _parse_endpoint(config.api_addr), environ), read_state
                ),
            )
        except ValueError as error:
            _log.error("service registration failed", service_registration=kind, reason=str(error))


def _parse_endpoint(api_addr: str) -> ServiceEndpoint:
    """Parse `api_addr` into the address to publish. Raises ValueError."""
    try:
        url = urlsplit(api_addr)
        port = url.port
    except ValueError:  # its message quotes a part of the address
        raise ValueError("api_addr is not a URL") from None
    if not url.hostname:
        raise ValueError("api_addr must be set, because it is the address to publish")
    return ServiceEndpoint(url.hostname, port or (80 if url.scheme == "http" else 443), PRODUCT_VERSION)
