"""Query a cloud for a node's peers, within the cloud's rate limits."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Final

import msgspec

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.clock import Clock
from strongroom_node.ha.join.clouds.aws import EC2Provider, ECSProvider
from strongroom_node.ha.join.clouds.azure import AzureProvider
from strongroom_node.ha.join.clouds.gce import GCEProvider
from strongroom_node.ha.join.clouds.machines import CloudProvider, MachineListing, find_group_mismatch
from strongroom_node.ha.join.clouds.queries import AWSQuery, AzureQuery, CloudQuery
from strongroom_node.sdk.cloud import rest
from strongroom_node.sdk.cloud.aws.client import AWSErrorResponse
from strongroom_node.sdk.errors import RequestError

LISTING_TTL_SECONDS: Final = 10.0
"""Joins and searches for members repeat every two seconds, and share the rate limit of the whole account."""

FAILURE_BACKOFF: Final = Backoff(4.0, 60.0, 0.25)
TIMEOUT_SECONDS: Final = 60.0
"""The limit on a login and all pages of one listing, with their retries."""

_QUERIES_MAX: Final = 16
"""A configuration has one query for each region. Join requests can add eight."""

_AWS_DENIAL_CODES: Final = frozenset({"UnauthorizedOperation", "AccessDenied", "AccessDeniedException"})


class _CallGuard:
    """Limits the duration of one kind of call, backs off after its failures, and converts them to OSError."""

    def __init__(self, permissions: str, clock: Clock) -> None:
        self._permissions = permissions
        self._clock = clock
        self._failures = 0
        self._reason = ""
        self._retry_at = -math.inf

    @asynccontextmanager
    async def attempt(self) -> AsyncIterator[None]:
        """Run a call, or raise the previous error again during the backoff."""
        if self._clock.monotonic() < self._retry_at:
            raise OSError(self._reason)
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                yield
        except (RequestError, TimeoutError, msgspec.ValidationError) as error:
            self._failures += 1
            self._reason = self._describe_error(error)
            delay = FAILURE_BACKOFF.compute_delay(self._failures, self._clock.random())
            self._retry_at = self._clock.monotonic() + delay
            raise OSError(self._reason) from None
        self._failures = 0

    def _describe_error(self, error: Exception) -> str:
        if isinstance(error, TimeoutError):
            return f"the cloud did not respond within {TIMEOUT_SECONDS:.0f} s"
        if isinstance(error, msgspec.ValidationError):
            return f"the cloud sent an unexpected response: {error}"
        is_denied = (isinstance(error, rest.CloudError) and error.status == 403) or (
            isinstance(error, AWSErrorResponse) and error.code in _AWS_DENIAL_CODES
        )
        return f"{error}; allow {self._permissions}" if is_denied else str(error)


class CloudDiscovery:
    """Runs one query. The methods raise OSError."""

    def __init__(self, provider: CloudProvider, clock: Clock) -> None:
        self._provider = provider
        self._clock = clock
        self._listing_guard = _CallGuard(provider.listing_permissions, clock)
        self._group_guard = _CallGuard(provider.group_permissions, clock)
        self._cached_listing = MachineListing(())
        self._expires_at = -math.inf
        self._refresh_lock = asyncio.Lock()

    async def find_addresses(self) -> list[str]:
        """Return the addresses of the running machines, from a listing that may be cached."""
        async with self._refresh_lock:  # concurrent callers share one listing
            is_cached = self._clock.monotonic() < self._expires_at
            listing = self._cached_listing if is_cached else await self.list_machines()
        addresses = [address for machine in listing.machines for address in machine.addresses]
        if not addresses:
            raise OSError(listing.gap or f"{len(listing.machines)} machines match, and none is running with an address")
        return addresses

    async def list_machines(self) -> MachineListing:
        """Return a new listing. The bootstrap election must never use a cached one."""
        async with self._listing_guard.attempt():
            listing = await self._provider.list_machines()
        self._cached_listing = listing
        self._expires_at = self._clock.monotonic() + LISTING_TTL_SECONDS
        return listing

    async def require_complete(self, listing: MachineListing) -> None:
        """Raise OSError unless a scaling group confirms that a listing has all nodes."""
        if listing.gap or not listing.machines:
            raise OSError(listing.gap or "no machine matches")
        async with self._group_guard.attempt():
            group = await self._provider.fetch_group(listing.machines[0])
        if reason := find_group_mismatch(listing.machines, group):
            raise OSError(reason)


@lru_cache(maxsize=_QUERIES_MAX)
def get_discovery(query: CloudQuery) -> CloudDiscovery:
    """Return this process's discovery for a query, so that all its users share the tokens, cache and backoff."""
    return CloudDiscovery(_create_provider(query), rest.default_clock)


def _create_provider(query: CloudQuery) -> CloudProvider:
    if isinstance(query, AWSQuery):
        return ECSProvider(query) if query.service == "ecs" else EC2Provider(query)
    return AzureProvider(query) if isinstance(query, AzureQuery) else GCEProvider(query)
