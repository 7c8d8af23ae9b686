"""The registry of service registration types, and their interface."""

from collections.abc import Mapping
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final, Protocol

BUILTIN: Final = {
    "consul": "strongroom_node.registration.consul",
    "kubernetes": "strongroom_node.registration.kubernetes",
}


@dataclass(frozen=True, slots=True)
class ServiceState:
    """A node's current state."""

    is_active: bool = False
    is_sealed: bool = True
    is_initialized: bool = False


@dataclass(frozen=True, slots=True)
class ServiceEndpoint:
    """The address at which clients reach this node, and its version."""

    host: str
    port: int
    version: str


class PublishFailed(Exception):
    """Publishing the state failed. The message gives the reason and contains no secrets."""


class ServiceRegistration(Protocol):
    """A service discovery system to which a node publishes its state."""

    renew_interval_seconds: float
    """Interval for republishing an unchanged state."""

    async def publish(self, state: ServiceState) -> None:
        """Publish the node's state. Raises PublishFailed."""
        ...

    async def deregister(self) -> None:
        """Deregister the node at shutdown. Raises PublishFailed."""
        ...


def create_registration(
    kind: str, settings: Mapping[str, Any], endpoint: ServiceEndpoint, environ: Mapping[str, str]
) -> ServiceRegistration:
    """Create a registration from its stanza. Raises ValueError for invalid settings."""
    registration: ServiceRegistration = import_module(BUILTIN[kind]).create_registration(settings, endpoint, environ)
    return registration
