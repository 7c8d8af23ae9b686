"""Encrypt, decrypt and index values, one at a time or in batches."""

import asyncio
import operator
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import TYPE_CHECKING, Any

from strongroom_client.common.clock import Clock
from strongroom_client.common.transit_cache import CACHE_SECONDS_MAX
from strongroom_client.errors import ContentInvalid, ItemInvalid, SettingsInvalid
from strongroom_client.transit.api import BatchOutcome, Operation, TransitAPI
from strongroom_client.transit.items import (
    Item,
    Source,
    check_key_name,
    iter_batches,
    parse_ciphertext,
    parse_index_input,
    parse_plaintext,
)

if TYPE_CHECKING:
    from strongroom_client.transit.key_cache import KeyCache

type LoopRunner = Callable[[Callable[[], Awaitable[Any]]], Awaitable[Any]]


class Transit:
    """Encrypts, decrypts and indexes values with the keys of one mount. `Client.transit` creates it.

    Its methods raise ContentInvalid for a bad value, and NotFound if the key is missing or deleted. Those that end in
    `_many` read any iterable in batches, and yield the results in order. After the results of all earlier items, a bad
    one raises ItemInvalid.
    """

    def __init__(self, api: TransitAPI, cache: KeyCache | None, on_loop: LoopRunner = operator.call) -> None:
        self._api = api
        self._cache = cache
        self._on_loop = on_loop

    def with_loop_runner(self, on_loop: LoopRunner) -> Transit:
        """Return a copy for other threads. `on_loop` makes every call that needs the client's event loop."""
        return Transit(self._api, self._cache, on_loop)

    async def encrypt(self, name: str, plaintext: bytes, associated_data: bytes) -> str:
        """Encrypt a value. Decrypting it needs the same `associated_data`, such as the name of its column."""
        ciphertext: str = await self._run("encrypt", name, parse_plaintext((plaintext, associated_data)))
        return ciphertext

    async def decrypt(self, name: str, ciphertext: str, associated_data: bytes) -> bytes:
        """Decrypt a value."""
        plaintext: bytes = await self._run("decrypt", name, parse_ciphertext((ciphertext, associated_data)))
        return plaintext

    async def index(self, name: str, value: bytes, *, version: int = 1) -> str:
        """Return the HMAC of a value, by which its row can be found. Rotating the key does not change it."""
        index: str = await self._run("hmac", name, parse_index_input(version, value))
        return index

    def encrypt_many(self, name: str, items: Source[tuple[bytes, bytes]]) -> AsyncGenerator[str]:
        """Encrypt pairs of a plaintext and its associated data."""
        return self._run_many("encrypt", name, items, parse_plaintext)

    def decrypt_many(self, name: str, items: Source[tuple[str, bytes]]) -> AsyncGenerator[bytes]:
        """Decrypt pairs of a ciphertext and its associated data."""
        return self._run_many("decrypt", name, items, parse_ciphertext)

    def index_many(self, name: str, values: Source[bytes], *, version: int = 1) -> AsyncGenerator[str]:
        """Compute the index of each value."""
        return self._run_many("hmac", name, values, partial(parse_index_input, version))

    def rewrap_many(self, name: str, items: Source[tuple[str, bytes]]) -> AsyncGenerator[str]:
        """Encrypt pairs of a ciphertext and its associated data again, with the latest version of the key."""
        return self._run_many("rewrap", name, items, parse_ciphertext)

    async def _run(self, operation: Operation, name: str, item: Item) -> Any:
        if (cache := self._cache) is None:
            return await self._on_loop(partial(self._api.run, operation, name, item))
        key_id = name, operation == "hmac"
        if (key := cache.get(self._api, key_id, item[2])) is None:
            key = await self._on_loop(partial(cache.fetch, self._api, key_id, item[2]))
        return key.run(operation, item)

    async def _run_many[T](
        self, operation: Operation, name: str, source: Source[T], parse: Callable[[T], Item]
    ) -> AsyncGenerator[Any]:
        check_key_name(name)  # it is no item's fault
        if operation == "rewrap" and self._cache is not None:  # the cached key may predate the rotation
            await self._on_loop(partial(self._cache.fetch, self._api, (name, False), None))
        result_count = 0
        try:
            async with aclosing(iter_batches(source, parse)) as batches:
                async for items in batches:
                    results, item_error = await self._run_batch(operation, name, items)
                    for result in results:
                        yield result
                    result_count += len(results)
                    if item_error is not None:
                        raise item_error
        except ContentInvalid as error:
            raise ItemInvalid(f"item {result_count}: {error}", index=result_count) from error

    async def _run_batch(self, operation: Operation, name: str, items: list[Item]) -> BatchOutcome:
        if self._cache is None:
            outcome: BatchOutcome = await self._on_loop(partial(self._api.run_batch, operation, name, items))
            return outcome
        await self._on_loop(partial(asyncio.sleep, 0))  # otherwise a long job would starve the loop's other tasks
        results: list[Any] = []
        for item in items:
            try:
                results.append(await self._run(operation, name, item))
            except ContentInvalid as error:
                return results, error
        return results, None


def create_key_cache(clock: Clock, seconds: float) -> KeyCache:
    """Create a cache, and import the library that only it needs. Raises SettingsInvalid."""
    if type(seconds) not in {int, float} or not 0 < seconds <= CACHE_SECONDS_MAX:
        raise SettingsInvalid(f"cache_seconds must be a number from 0 to {CACHE_SECONDS_MAX}")
    try:
        from strongroom_client.transit.key_cache import KeyCache  # noqa: PLC0415 -- needs an optional library
    except ImportError as error:
        raise SettingsInvalid('cache_seconds needs the client\'s extra "encryption": install cryptography') from error
    return KeyCache(clock, seconds)
