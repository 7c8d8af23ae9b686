"""Cached OAuth access tokens."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

from strongroom_client.common.clock import Clock

REFRESH_MARGIN_SECONDS: Final = 300.0
"""A token is replaced this long before it expires, which covers the longest request and some clock skew."""


@dataclass(frozen=True, slots=True)
class AccessToken:
    """A bearer token and its remaining lifetime in seconds."""

    value: str = field(repr=False)
    expires_in: float


class TokenCache:
    """Caches one access token. Concurrent callers share one call of `fetch`."""

    def __init__(self, fetch: Callable[[], Awaitable[AccessToken]], clock: Clock) -> None:
        self._fetch = fetch
        self._clock = clock
        self._lock = asyncio.Lock()
        self._token: AccessToken | None = None
        self._refresh_at = 0.0
        self._failure: Exception | None = None

    async def get(self) -> str:
        """Return a valid token, fetching one if necessary. Propagates the errors of `fetch`."""
        earlier_failure = self._failure
        async with self._lock:
            if self._token is not None and self._clock.monotonic() < self._refresh_at:
                return self._token.value
            if self._failure is not None and self._failure is not earlier_failure:
                raise self._failure  # otherwise each waiting caller would fetch and time out in turn
            started_at = self._clock.monotonic()
            try:
                token = await self._fetch()
            except Exception as error:
                self._failure = error
                raise
            self._token, self._failure = token, None
            self._refresh_at = started_at + max(token.expires_in - REFRESH_MARGIN_SECONDS, token.expires_in / 2)
            return token.value

    def invalidate(self, value: str) -> None:
        """Discard a token that a service has rejected, unless it has been replaced already."""
        if self._token is not None and self._token.value == value:
            self._token = None
