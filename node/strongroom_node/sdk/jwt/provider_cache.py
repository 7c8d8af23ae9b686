"""A cache of an identity provider's responses, so that a flood of logins does not cause a flood of requests."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.web import WebRequestFailed

CACHE_TTL_SECONDS: Final = 600.0
"""Cache TTL, which bounds how long a withdrawn key is trusted while the provider is reachable."""
STALE_SECONDS_MAX: Final = 3600.0
"""Maximum age of a cached response that is still used while the provider is unreachable."""
REFRESH_INTERVAL_SECONDS_MIN: Final = 5.0
"""Minimum interval between requests. Tokens with forged key IDs cause at most twelve requests a minute."""


_log = structlog.get_logger("auth")


class ProviderCache[T]:
    """One cached provider response. `fetch` requests it and may raise WebRequestFailed; `now` returns Unix seconds."""

    def __init__(self, fetch: Callable[[], Awaitable[T]], now: Callable[[], float]) -> None:
        """Start empty. The first `get` fetches the response."""
        self._fetch = fetch
        self._now = now
        self._cached: T | None = None
        self._cached_at = self._last_attempt_at = -STALE_SECONDS_MAX
        self._failure = ""
        self._fetch_lock = asyncio.Lock()

    @property
    def cached(self) -> T | None:
        """Return the latest response, however old it is."""
        return self._cached

    async def get(self, is_enough: Callable[[T], bool] = lambda _: True) -> T:
        """Return the response, refreshing it first if it has expired or the predicate `is_enough` rejects it.

        The refresh is skipped if one was attempted within REFRESH_INTERVAL_SECONDS_MIN. Raises UpstreamFailed if there
        is no response, only one older than STALE_SECONDS_MAX, or only an insufficient one after a failed refresh.
        """
        cached = self._get_usable_response()
        is_insufficient = cached is None or not is_enough(cached)
        is_expired = abs(self._now() - self._cached_at) >= CACHE_TTL_SECONDS
        if is_insufficient or (is_expired and not self._fetch_lock.locked()):
            async with self._fetch_lock:  # waiters reuse the first caller's result
                if abs(self._now() - self._last_attempt_at) >= REFRESH_INTERVAL_SECONDS_MIN:
                    await self._refresh()
        cached = self._get_usable_response()
        if cached is None or (self._failure and not is_enough(cached)):
            raise UpstreamFailed(f"the request to the provider failed: {self._failure}")
        return cached

    def _get_usable_response(self) -> T | None:
        """Return the latest response, or None if it is too old to use."""
        return self._cached if abs(self._now() - self._cached_at) < STALE_SECONDS_MAX else None

    async def _refresh(self) -> None:
        try:
            self._cached, self._cached_at = await self._fetch(), self._now()
        except WebRequestFailed as error:
            self._failure = str(error)
            _log.warning("request to an identity provider failed", reason=self._failure)
        else:
            self._failure = ""
        finally:
            self._last_attempt_at = self._now()
