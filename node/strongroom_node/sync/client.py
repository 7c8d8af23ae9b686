"""The client interface for secret sync destinations, and the per-namespace cache of those clients."""

import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final, Protocol

from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.system import SystemView
from strongroom_node.sync.destination_types import DESTINATION_TYPES
from strongroom_node.sync.records import Destination

VAULT_TAG: Final = "hashicorp:vault"
"""The tag that Vault sets on remote secrets. The IAM policies in Vault's documentation require it."""
OWNER_TAG: Final = "strongroom-owner"
"""Identifies the cluster, namespace and destination that created a remote secret."""


class ForeignSecret(BadRequest):
    """A remote secret with the name exists, and was not created by this destination. It stays untouched."""

    def __init__(self, name: str, hint: str = "delete it at the destination, or change secret_name_template") -> None:
        super().__init__(
            f'the remote secret "{name}" exists, and cannot be verified as owned by this destination: {hint}'
        )


@dataclass(slots=True)
class ProviderState:
    """Stored metadata of one remote secret, such as its ARN, which proves that this destination created the secret.

    `store` is the callback that persists `values`.
    """

    values: dict[str, str] = field(repr=False)
    store: Callable[[dict[str, str]], Awaitable[None]]

    def get(self, name: str) -> str:
        """Return a value, or ""."""
        return self.values.get(name, "")

    async def save(self, **changes: str) -> None:
        """Update the values and persist them. An empty value removes its key."""
        values = {name: value for name, value in (self.values | changes).items() if value}
        if values != self.values:
            await self.store(values)
            self.values = values


class DestinationClient(Protocol):
    """Writes and deletes the secrets of one destination.

    `put` and `delete` are idempotent, and raise ForeignSecret instead of changing another owner's secret. They raise
    SystemUnreachable for an outage or throttling, SystemRejected for invalid credentials, and another RequestError
    for a rejected call.
    """

    url: str
    """The service's URL, or "" if the node's operator has overridden it."""
    location: str
    """Identifies where the secrets are. It must not change while the destination has associations."""

    async def put(self, name: str, value: str, provider_state: ProviderState) -> None:
        """Create a secret, or make `value` its current version."""

    async def delete(self, name: str, provider_state: ProviderState, *, is_recoverable: bool) -> bool:
        """Make a secret unreadable, if it exists. `is_recoverable` says that Strongroom can undo the deletion.

        Return whether the secret is in a recovery window, so that a later `put` or `delete` needs `provider_state`.
        """

    async def close(self) -> None:
        """Close the connections."""


def build_tags(destination: Destination, owner: str) -> dict[str, str]:
    """Return the tags of the destination's secrets."""
    return {**destination.tags, VAULT_TAG: "", OWNER_TAG: owner}


async def create_client(destination: Destination, owner: str, system: SystemView) -> DestinationClient:
    """Create a destination's client, without a call to the cloud. Raises BadRequest for invalid settings."""
    module = DESTINATION_TYPES[destination.type].module
    await import_in_thread(module)
    create = sys.modules[module].create_client
    client: DestinationClient = await create(destination.settings, build_tags(destination, owner), system)
    return client


class ClientCache:
    """Caches the client of each destination, with its connections and access token."""

    def __init__(self) -> None:
        self._clients: dict[str, tuple[object, DestinationClient]] = {}
        self._is_closed = False

    async def get(self, destination: Destination, owner: str, system: SystemView) -> DestinationClient:
        """Return the client for a destination's current settings. Only the destination's task calls this."""
        settings, cached = (destination.settings, destination.tags), self._clients.get(destination.key)
        if cached is not None and cached[0] == settings:
            return cached[1]
        await self.evict(destination.key)
        client = await create_client(destination, owner, system)
        if self._is_closed:
            await client.close()  # a closed client still works, but without a connection pool
        else:
            self._clients[destination.key] = (settings, client)
        return client

    async def evict(self, key: str) -> None:
        """Close a destination's client, if there is one."""
        if (cached := self._clients.pop(key, None)) is not None:
            await cached[1].close()

    async def close(self) -> None:
        """Close all clients."""
        self._is_closed = True
        for key in list(self._clients):
            await self.evict(key)
