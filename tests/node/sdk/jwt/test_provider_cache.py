"""The provider cache limits requests to a provider, however many logins arrive."""

import asyncio

import pytest
from support.harness.clocks import FakeClock

from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.jwt.provider_cache import (
    CACHE_TTL_SECONDS,
    REFRESH_INTERVAL_SECONDS_MIN,
    STALE_SECONDS_MAX,
    ProviderCache,
)
from strongroom_node.sdk.web import WebRequestFailed


class Provider:
    def __init__(self):
        self.clock, self.fetch_count, self.is_unreachable = FakeClock(), 0, False
        self.cache = ProviderCache(self.fetch, self.clock)

    async def fetch(self):
        self.fetch_count += 1
        await asyncio.sleep(0)
        if self.is_unreachable:
            raise WebRequestFailed("cannot connect")
        return self.fetch_count


@pytest.fixture
def provider():
    return Provider()


async def test_concurrent_misses_share_one_fetch(provider):
    assert await asyncio.gather(*(provider.cache.get(lambda _: False) for _ in range(50))) == [1] * 50
    provider.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    assert await asyncio.gather(*(provider.cache.get(lambda _: False) for _ in range(50))) == [2] * 50


async def test_value_is_cached_for_its_ttl(provider):
    for seconds, expected in ((0, 1), (CACHE_TTL_SECONDS - 1, 1), (1, 2)):
        provider.clock.advance(seconds)
        assert await provider.cache.get() == expected


async def test_value_that_was_fetched_while_the_clock_was_ahead_is_refreshed(provider):
    await provider.cache.get()
    provider.clock.advance(-CACHE_TTL_SECONDS)
    assert await provider.cache.get() == 2


async def test_concurrent_callers_wait_for_one_fetch_of_a_stale_value(provider):
    await provider.cache.get()
    provider.clock.advance(STALE_SECONDS_MAX)
    assert await asyncio.gather(*(provider.cache.get() for _ in range(50))) == [2] * 50


async def test_stale_value_is_served_for_a_limited_time_during_an_outage(provider):
    await provider.cache.get()
    provider.is_unreachable = True
    provider.clock.advance(STALE_SECONDS_MAX - 1)
    assert await provider.cache.get() == 1
    provider.clock.advance(1)
    with pytest.raises(UpstreamFailed, match="cannot connect"):
        await provider.cache.get()
    provider.is_unreachable = False
    with pytest.raises(UpstreamFailed):
        await provider.cache.get()
    provider.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    assert await provider.cache.get()


async def test_insufficient_value_is_replaced_by_the_failure_until_the_provider_recovers(provider):
    await provider.cache.get()
    provider.is_unreachable = True
    provider.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    for _ in range(2):  # with and without a request
        with pytest.raises(UpstreamFailed, match="cannot connect"):
            await provider.cache.get(lambda _: False)
    assert await provider.cache.get(lambda _: True) == 1
    provider.is_unreachable = False
    provider.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    assert await provider.cache.get(lambda _: False) == 3
