"""What the workflow needs from a DNS provider."""

from typing import NamedTuple, Protocol

import msgspec

from strongroom_node.engines.pki_external_ca.records import TXTRecord
from strongroom_node.sdk.errors import UpstreamFailed


class DNSFailed(UpstreamFailed):
    """A provider failed or rejected a call. The order retries it, so that an operator can correct the provider."""


class ProviderConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of every provider. An identifier is a name, or `*.` and a domain for all names below it."""

    identifiers: tuple[str, ...] = ()
    ttl: float = 60.0
    created: float = 0.0
    updated: float = 0.0


class Obstacle(NamedTuple):
    """Why the CA must not validate yet. `is_silence` means that no server lacks the value, but one does not respond."""

    reason: str
    is_silence: bool = False


class DNSClient(Protocol):
    """Changes one value of a TXT record, and keeps the others. Each method is idempotent, and raises DNSFailed."""

    async def find_cname(self, name: str, /) -> str | None:
        """Return the target of a CNAME in lower case, "" if there is none, or None if the provider cannot tell."""

    async def add_value(self, record: TXTRecord) -> str:
        """Add the value, and return the receipt of the change, if the provider has such."""

    async def find_propagation_obstacle(self, record: TXTRecord) -> Obstacle | None:
        """Return why the zone's name servers may lack a published value, or None."""

    async def remove_value(self, record: TXTRecord) -> None:
        """Remove the value."""
