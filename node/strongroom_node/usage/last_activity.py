"""The day of the last login or request of each entity and role. Unlike usage counters, it does not expire.

The dates are copied from the counters during their maintenance, so no request or login waits for a write.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Iterator
from itertools import batched
from typing import Final, NamedTuple

import msgspec

from strongroom_node.expiration.key_scan import iter_key_pages
from strongroom_node.usage.last_reads import TRANSACTION_RECORDS_MAX
from strongroom_node.usage.rollup import DAY
from strongroom_node.usage.totals import Caller, Counter
from strongroom_storage.view import StorageView


class Actor(NamedTuple):
    """A role, by its auth mount's accessor and its lowercase name, or an entity, by an empty accessor and its ID."""

    mount_accessor: str
    name: str


class _LastActivity(msgspec.Struct, array_like=True):
    actor: Actor
    time: int


_decode: Final = msgspec.msgpack.Decoder(_LastActivity).decode


class LastActivity:
    """One record for each entity and role that has been active. It is written at most once a day."""

    def __init__(self, view: StorageView, find_mount_accessor: Callable[[str], str]) -> None:
        """Create the store without reading anything. `find_mount_accessor` returns "" for a path without a mount."""
        self._view = view
        self._find_mount_accessor = find_mount_accessor

    def get(self, actor: Actor) -> int:
        """Return a time on the UTC day of the last stored activity, or 0. The counters may have a later one."""
        record = self._view.get(_build_key(actor))
        return 0 if record is None else _decode(record).time

    def iter_actors(self, caller: Caller) -> Iterator[Actor]:
        """Yield the entity and the role of a caller, if it has them."""
        if caller.entity_id:
            yield Actor("", caller.entity_id)
        if caller.role and (accessor := self._find_mount_accessor(caller.auth_mount)):
            yield Actor(accessor, caller.role.lower())

    async def record(self, counters: list[Counter]) -> None:
        """Store the last times of the callers of these usage counters."""
        times: dict[Actor, int] = {}
        for key, total in counters:
            for actor in self.iter_actors(key.caller):
                times[actor] = max(times.get(actor, 0), total.last_time)
        for batch in batched(times.items(), TRANSACTION_RECORDS_MAX, strict=False):
            with self._view.transaction() as tx:
                for actor, time in batch:
                    if time // DAY > self.get(actor) // DAY:
                        tx.put(_build_key(actor), msgspec.msgpack.encode(_LastActivity(actor, time)))
            await tx.commit()
            await asyncio.sleep(0)  # a commit without writes does not yield

    async def prune(self, cutoff: float, exists: Callable[[Actor], Awaitable[bool]]) -> None:
        """Delete the records of deleted entities and roles. Those after `cutoff` stay, in case a mount is restored."""
        async for keys in iter_key_pages(self._view, ""):
            records = {key: _decode(record) for key in keys if (record := self._view.get(key)) is not None}
            stale_keys = [key for key, last in records.items() if last.time < cutoff and not await exists(last.actor)]
            with self._view.transaction() as tx:
                for key in stale_keys:
                    tx.delete(key)
            await tx.commit()


def _build_key(actor: Actor) -> str:
    return hashlib.sha256(msgspec.msgpack.encode(actor)).hexdigest()[:32]
