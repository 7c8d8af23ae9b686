"""The replicated lock of a rolling restart. A second roll or a failover drill could stop another voter.

See docs/design/audit-and-tools.md#rolling-restarts.
"""

import math
from typing import Final

from msgspec import Struct, msgpack

from strongroom_node.backup.snapshots.layout import ROLL_LOCK_KEY
from strongroom_node.ha.drill_record import DRILL_KEY, decode_drill_record
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

TTL_SECONDS_MAX: Final = 24 * 3600
"""Longer than any restart. A longer TTL is capped, so that an abandoned lock ends."""

_CLOCK_SKEW_SECONDS_MAX: Final = 60


class RollLock(Struct, frozen=True, kw_only=True):
    """The lock. Its command chooses `id`, `holder` is a token's display name, and the times are in Unix seconds."""

    id: str
    holder: str
    renew_time: float
    expire_time: float

    def describe(self, now: float) -> str:
        """Explain the lock to an operator whom it excludes."""
        return (
            f'"operator roll" is restarting this cluster as "{self.holder}". Wait for it. If it no longer runs,'
            f" delete sys/roll-lock, which otherwise expires in {math.ceil(self.expire_time - now)} s"
        )


def find_roll_lock(root: StorageView | Transaction, now: float) -> RollLock | None:
    """Return the lock unless it has expired. One from the far future is due to a wrong clock, and is ignored."""
    lock = root.get_cached(ROLL_LOCK_KEY, _decode_lock)
    return lock if lock and lock.renew_time - _CLOCK_SKEW_SECONDS_MAX <= now < lock.expire_time else None


async def acquire_roll_lock(root: StorageView, lock: RollLock) -> None:
    """Acquire or renew the lock. Raises BadRequest during another roll or a failover drill."""
    now = lock.renew_time
    with root.transaction() as tx:
        if (current := find_roll_lock(tx, now)) and current.id != lock.id:
            raise BadRequest(f"another {current.describe(now)}")
        drill = tx.get_cached(DRILL_KEY, decode_drill_record)
        if drill and drill.state == "running" and not drill.is_expired(now):
            raise BadRequest("a failover drill is running; retry when it has ended")
        tx.put(ROLL_LOCK_KEY, msgpack.encode(lock))
    await tx.commit()


async def release_roll_lock(root: StorageView, lock_id: str | None) -> None:
    """Release the lock with this ID, or with None, any lock."""
    with root.transaction() as tx:
        if lock_id is None or ((current := tx.get_cached(ROLL_LOCK_KEY, _decode_lock)) and current.id == lock_id):
            tx.delete(ROLL_LOCK_KEY)
    await tx.commit()


def _decode_lock(packed: bytes) -> RollLock:
    return msgpack.decode(packed, type=RollLock)
