"""Exported keys that are refreshed while they are in use, and dropped when their time is over.

A key's age counts from before its request, so a slow response never extends its use.
"""

import asyncio
from dataclasses import dataclass
from functools import partial
from typing import Final

from strongroom_client.common.clock import Clock
from strongroom_client.common.transit_cache import CACHEABLE_CIPHERS
from strongroom_client.errors import ClientError, RequestFailed, ResponseInvalid, SettingsInvalid
from strongroom_client.token_renewer import log_error
from strongroom_client.transit.api import TransitAPI
from strongroom_client.transit.exported_key import ExportedKey

KEYS_MAX: Final = 10_000
"""About 40 MB. Beyond that, the key that was fetched longest ago is dropped."""

REFRESH_INTERVAL_SECONDS_MIN: Final = 1.0

type KeyID = tuple[str, bool]
"""The name of a key, and whether it is used for HMACs."""


@dataclass(slots=True, repr=False)
class _Entry:
    key: ExportedKey
    refresh_at: float
    expires_at: float
    eviction: asyncio.Task[None]


class KeyCache:
    """The keys of one mount. Any thread may call `get`; the other methods run on the client's event loop."""

    def __init__(self, clock: Clock, seconds: float) -> None:
        self._clock = clock
        self._seconds = seconds
        self._entries: dict[KeyID, _Entry] = {}
        self._fetches: dict[KeyID, asyncio.Task[ExportedKey]] = {}
        self._refreshes: dict[KeyID, asyncio.Task[ExportedKey]] = {}

    def get(self, api: TransitAPI, key_id: KeyID, version: int) -> ExportedKey | None:
        """Return the key if it may be used now and has the version, where 0 is any. Start a refresh if one is due."""
        entry = self._entries.get(key_id)
        if entry is None or (now := self._clock.monotonic()) >= entry.expires_at:
            return None
        if version and version not in entry.key.versions:
            return None
        if now >= entry.refresh_at:
            entry.refresh_at = now + REFRESH_INTERVAL_SECONDS_MIN
            entry.eviction.get_loop().call_soon_threadsafe(self._start_refresh, api, key_id, entry)
        return entry.key

    async def fetch(self, api: TransitAPI, key_id: KeyID, version: int | None) -> ExportedKey:
        """Return the key after a miss. It lacks the version only if a request that started after this call says so.

        With None as the version, the key always comes from such a request.
        """
        if earlier_fetch := self._fetches.get(key_id):
            await asyncio.shield(earlier_fetch)
        while refresh := self._refreshes.get(key_id):
            await asyncio.wait([refresh])  # it is not retried, so its failure is not this call's
        if version is not None and (key := self.get(api, key_id, version)):
            return key
        if key_id not in self._fetches:
            self._fetches[key_id] = self._start_load(api, key_id, retries=None)
        return await asyncio.shield(self._fetches[key_id])

    async def clear(self) -> None:
        """Drop all keys, and cancel the requests for them."""
        tasks = [*self._fetches.values(), *self._refreshes.values()]
        evictions = [entry.eviction for entry in self._entries.values()]
        for table in (self._entries, self._fetches, self._refreshes):
            table.clear()
        for task in (*tasks, *evictions):
            task.cancel()
        await asyncio.gather(*tasks, *evictions, return_exceptions=True)

    def _start_refresh(self, api: TransitAPI, key_id: KeyID, entry: _Entry) -> None:
        # Only one request is in flight for a key, so an older response cannot replace a newer one.
        if self._entries.get(key_id) is entry and key_id not in self._fetches and key_id not in self._refreshes:
            self._refreshes[key_id] = self._start_load(api, key_id, retries=0)

    def _start_load(self, api: TransitAPI, key_id: KeyID, retries: int | None) -> asyncio.Task[ExportedKey]:
        task = asyncio.create_task(self._load(api, key_id, retries))
        task.add_done_callback(partial(_report_failure, is_refresh=retries == 0))
        return task

    async def _load(self, api: TransitAPI, key_id: KeyID, retries: int | None) -> ExportedKey:
        requested_at = self._clock.monotonic()
        entry = self._entries.get(key_id)
        try:
            key = await _export_key(api, key_id, entry.key if entry else None, retries)
        except ClientError as error:
            if not (isinstance(error, RequestFailed) and error.is_transient):
                self._drop(key_id)
            raise
        finally:
            self._fetches.pop(key_id, None)
            self._refreshes.pop(key_id, None)
        self._drop(key_id)
        if len(self._entries) >= KEYS_MAX:
            self._drop(next(iter(self._entries)))
        expires_at = requested_at + self._seconds
        eviction = asyncio.create_task(self._evict(key_id, expires_at))
        self._entries[key_id] = _Entry(key, requested_at + self._seconds / 2, expires_at, eviction)
        return key

    async def _evict(self, key_id: KeyID, expires_at: float) -> None:
        await self._clock.sleep(expires_at - self._clock.monotonic())
        del self._entries[key_id]

    def _drop(self, key_id: KeyID) -> None:
        if entry := self._entries.pop(key_id, None):
            entry.eviction.cancel()


async def _export_key(api: TransitAPI, key_id: KeyID, cached: ExportedKey | None, retries: int | None) -> ExportedKey:
    name, is_hmac = key_id
    export = (await api.read("export/hmac-key" if is_hmac else "export/encryption-key", name, retries)).get("keys")
    if not export:
        raise ResponseInvalid(f"the export of key {name} has no version")
    if cached is not None and cached.export == export and not is_hmac:
        return cached
    # The name may now be another key's. The server could not decrypt what a wrong cipher or a master key encrypts.
    settings = await api.read("keys", name, retries)
    allowed_types = {"hmac"} if is_hmac else CACHEABLE_CIPHERS
    if settings.get("derived") is not False or settings.get("type") not in allowed_types:
        type_names = " or ".join(sorted(allowed_types))
        raise SettingsInvalid(f"to be cached for this use, key {name} must be of type {type_names}, and not derived")
    if is_hmac:  # the export has the versions that may only verify, too
        version_min = settings.get("min_encryption_version") or 0
        export = {number: text for number, text in export.items() if int(number) >= version_min}
    return ExportedKey(export, is_hmac=is_hmac)


def _report_failure(task: asyncio.Task[ExportedKey], *, is_refresh: bool) -> None:
    """Retrieve a load's error, whose callers may have left. Log that of a refresh, which no caller gets."""
    if not task.cancelled() and isinstance(error := task.exception(), ClientError) and is_refresh:
        log_error("refresh of a transit key", error)
