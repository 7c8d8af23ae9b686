"""The usage data of one namespace: request counts, the last read or activity of each object, and censuses.

A census is a periodic count of the namespace's tokens, leases, secrets and entities.
"""

import weakref
from collections import Counter
from collections.abc import AsyncGenerator, Callable
from functools import partial
from typing import Final

from strongroom_node.core.mounts.query_routing import find_route
from strongroom_node.core.mounts.router import Router
from strongroom_node.core.mounts.setting_names import list_role_names
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.engines.kv.catalog import SECRET_KEY_PREFIXES, has_secret, is_kv_mount, is_versioned_mount
from strongroom_node.expiration.key_scan import BACKGROUND_DELAY_FACTOR, count_keys, iter_key_pages
from strongroom_node.expiration.owner_scan import read_owned_lease
from strongroom_node.expiration.owners import OwnedLease
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.tokens.keys import TOKEN_PREFIX
from strongroom_node.usage.census import INTERVAL_SECONDS, CensusGroup, CensusStore, classify_lease
from strongroom_node.usage.counting import ProcessCounters, RequestCounter
from strongroom_node.usage.last_activity import Actor, LastActivity
from strongroom_node.usage.last_reads import KVSecretRef, LastReads
from strongroom_node.usage.rollup import DAY, RETENTION_SECONDS
from strongroom_node.usage.store import CounterStore
from strongroom_node.usage.totals import Counter as UsageCounter
from strongroom_storage.view import StorageView

PREFIX: Final = "counters/"

ERASE_BATCH_KEYS_MAX: Final = 1000

_DATA_PREFIXES: Final = ("requests/", "reads/", "active/", "census/")
_ERASE_TIME_KEY: Final = "erased"


class NamespaceUsage:
    """Counts a namespace's requests with `count`, and holds its usage stores, which are all below `PREFIX`."""

    def __init__(
        self,
        process_counters: ProcessCounters,
        namespace_id: str,
        open_view: Callable[[str], StorageView],
        mounts: MountTable,
        now: Callable[[], float],
        *,
        identity: IdentityStore,
        router: Router,
    ) -> None:
        """Create the stores without reading anything. `open_view` returns the namespace's storage below a prefix."""
        self.process_counters = process_counters
        self.requests = RequestCounter(process_counters, namespace_id, mounts.all)
        self.count = self.requests.count
        self.counters = CounterStore(open_view(PREFIX + "requests/"), now)
        # A proxy, so that an evicted namespace is freed without a garbage collection.
        self.last_reads = LastReads(open_view(PREFIX + "reads/"), weakref.proxy(self), now)
        self.last_activity = LastActivity(open_view(PREFIX + "active/"), partial(_find_mount_accessor, mounts))
        self.censuses = CensusStore(open_view(PREFIX + "census/"))
        self._view = open_view(PREFIX)
        self._open_view = open_view
        self._mounts = mounts
        self._identity = identity
        self._router = router
        self._now = now

    # --- KV secrets, for `LastReads`

    def resolve_secret(self, path: str) -> KVSecretRef | None:
        """Return the KV secret whose value an API path serves, whether or not it exists."""
        mounts = self._mounts.all()
        prefix_end = 0
        while prefix_end := path.find("/", prefix_end) + 1:
            if (mount := mounts.get(path[:prefix_end])) is not None:
                prefix = "data/" if is_versioned_mount(mount) else ""
                is_secret = is_kv_mount(mount) and path.startswith(prefix, prefix_end)
                return KVSecretRef(mount.accessor, path[prefix_end + len(prefix) :]) if is_secret else None
        return None

    def exists(self, secret: KVSecretRef) -> bool:
        """Return whether a KV secret exists."""
        mount = self._mounts.get_by_accessor(secret.mount_accessor)
        return mount is not None and has_secret(self._open_view(mount.storage_prefix), secret.name)

    # --- scans

    async def iter_leases(self, delay_factor: float) -> AsyncGenerator[OwnedLease]:
        """Yield every token and leased secret with its owner (the entity, auth mount and role of its token).

        After each page of keys, sleep for the time that the page took, multiplied by `delay_factor`.
        """
        leases = self._open_view(LEASE_ID_PREFIX)
        tokens = self._open_view(TOKEN_PREFIX)
        async for lease_ids in iter_key_pages(leases, "", delay_factor):
            for lease_id in lease_ids:
                if (lease := read_owned_lease(leases, tokens, lease_id, self._mounts.all())) is not None:
                    yield lease

    async def count_records(self, delay_factor: float) -> Counter[CensusGroup]:
        """Count the entities, and the secrets of each KV mount."""
        counts = Counter(
            {CensusGroup("entities", ""): await count_keys(self._open_view("identity/"), "entity/id", delay_factor)}
        )
        async for mount in iter_time_sliced(tuple(filter(is_kv_mount, self._mounts.all().values()))):
            for prefix in SECRET_KEY_PREFIXES:
                view = self._open_view(mount.storage_prefix)
                counts[CensusGroup("secrets", mount.path)] += await count_keys(view, prefix, delay_factor)
        return +counts

    # --- maintenance on the active node

    async def maintain(self) -> None:
        """Merge and expire counters, and take a census if one is due. Called only after new counters were stored."""
        # An expiring day has activity that is not stored yet if 0.9.0 merged its hours.
        await self.counters.compact(self._record_last_times, self.last_activity.record)
        now = int(self._now())
        # A census that a wrong clock has dated in the future must not delay the next one.
        last_census_time = max(
            (time for time in self.censuses.list_times() if time < now + INTERVAL_SECONDS), default=0
        )
        if now < last_census_time + INTERVAL_SECONDS:
            return
        counts = await self.count_records(BACKGROUND_DELAY_FACTOR)
        async for lease in self.iter_leases(BACKGROUND_DELAY_FACTOR):
            counts[classify_lease(lease)] += 1
        await self.censuses.store(now, counts)
        if last_census_time // DAY != now // DAY:
            await self.last_reads.prune()
            await self._prune_last_activity()

    async def _record_last_times(self, counters: list[UsageCounter]) -> None:
        await self.last_reads.record(counters)
        await self.last_activity.record(counters)

    async def _prune_last_activity(self) -> None:
        roles_by_accessor: dict[str, set[str]] = {}

        async def exists(actor: Actor) -> bool:
            if not actor.mount_accessor:
                return self._identity.get_entity(actor.name) is not None
            if actor.mount_accessor not in roles_by_accessor:
                mount = self._mounts.get_by_accessor(actor.mount_accessor)
                route = None if mount is None else find_route(self._router, mount.path)
                roles_by_accessor[actor.mount_accessor] = set() if route is None else await list_role_names(route)
            return actor.name in roles_by_accessor[actor.mount_accessor]

        await self.last_activity.prune(self._now() - RETENTION_SECONDS, exists)

    async def erase(self) -> None:
        """Delete all stored usage data of the namespace, and record when."""
        with self._view.transaction() as tx:
            tx.put(_ERASE_TIME_KEY, b"%d" % self._now())
        await tx.commit()
        for prefix in _DATA_PREFIXES:
            deleted_count = ERASE_BATCH_KEYS_MAX
            while deleted_count == ERASE_BATCH_KEYS_MAX:
                with self._view.transaction() as tx:
                    deleted_count = tx.delete_tree(prefix, ERASE_BATCH_KEYS_MAX)
                await tx.commit()

    def get_erase_time(self) -> int:
        """Return when the usage data was last erased, or 0."""
        return int(self._view.get(_ERASE_TIME_KEY) or 0)


def _find_mount_accessor(mounts: MountTable, path: str) -> str:
    mount = mounts.get(path)
    return "" if mount is None else mount.accessor
