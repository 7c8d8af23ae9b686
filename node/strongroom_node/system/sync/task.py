"""The secrets sync task of one destination, which processes the destination's queue on the active node.

No other code calls the destination.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from strongroom_node.core.components import Components
from strongroom_node.expiration.clock_steps import CLOCK_STEP_SECONDS_MIN
from strongroom_node.sync.store import BATCH_SIZE, SyncStore, compute_digest
from strongroom_node.system.sync.delivery import Delivery, DestinationSession

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

CONCURRENT_DELIVERIES_MAX: Final = 8
"""Concurrent deliveries per destination. At 100 ms per call, this is near the cloud quotas of 10 to 50 writes/s."""
PAUSED_POLL_SECONDS: Final = 60.0
"""How often a destination with queued changes checks whether sync has been resumed."""

RESPONSE_WAIT_SECONDS: Final = 15.0
"""How long an API request waits for the task.

This is longer than the timeout of a call to the destination, and than the delay before tasks start after a failover.
"""
RESPONSE_POLL_SECONDS: Final = 0.02


def compute_owner_tag(engine: SystemEngine, destination_key: str) -> str:
    """Return the value of the owner tag, which marks the external secrets that were synced to this destination.

    The value stays the same after a snapshot restore, and if the destination is deleted and created again.
    """
    return compute_digest(f"{engine.mount.uuid}/{destination_key}")


async def process_queue(engine: SystemEngine, destination_key: str) -> float | None:
    """Deliver a destination's due secrets. Return when the next one is due, or None if the queue is empty."""
    store, now = engine.components.sync, engine.components.now
    while (destination := store.get_destination(destination_key)) is not None:
        if destination.resync_cursor is not None:  # a resync, which queues all associations in batches, is in progress
            with store.view.transaction() as tx:
                store.continue_resync(tx, destination_key)
            await tx.commit()
            continue
        due_secret_ids = [
            secret_id
            for due_time, secret_id in store.list_queue(destination_key, CONCURRENT_DELIVERIES_MAX)
            if due_time <= now() + 0.001
        ]
        if not due_secret_ids:
            if await _requeue_future_dated_entries(store, destination_key, now()):
                continue
            break
        if store.get_config().disabled and not destination.keeps_remote_secrets:
            return now() + PAUSED_POLL_SECONDS
        session = DestinationSession(engine, destination, compute_owner_tag(engine, destination_key))
        deliveries = (Delivery(session, secret_id).run() for secret_id in due_secret_ids)
        for outcome in await asyncio.gather(*deliveries, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
        if session.retry_at:
            return session.retry_at
    await _finish_purge(engine, destination_key)
    with store.view.transaction() as tx:  # sees a change whose commit is still in flight
        destination = store.get_destination(destination_key, tx)
        if destination is not None and destination.resync_cursor is not None:
            return now()
        return next((due_time for due_time, _ in store.list_queue(destination_key, 1, tx)), None)


async def _requeue_future_dated_entries(store: SyncStore, destination_key: str, now: float) -> bool:
    """Requeue the first entries if a clock that ran ahead gave them future timestamps. Return whether any had one."""
    is_requeued = False
    with store.view.transaction() as tx:
        for _, secret_id in store.list_queue(destination_key, BATCH_SIZE, tx):
            association = store.get_association(destination_key, secret_id, tx)
            if association is not None and association.updated_at > now + CLOCK_STEP_SECONDS_MIN:
                store.enqueue(tx, destination_key, secret_id)
                is_requeued = True
    if is_requeued:
        await tx.commit()
    return is_requeued


async def _finish_purge(engine: SystemEngine, destination_key: str) -> None:
    store = engine.components.sync
    with store.view.transaction() as tx:
        destination = store.get_destination(destination_key, tx)
        if destination is None or not destination.purged_at or store.list_associations(destination_key, limit=1, tx=tx):
            return
        store.delete_destination(tx, destination_key)
    await tx.commit()
    await engine.sync_clients.evict(destination_key)


async def wait_for_sync_task(
    components: Components, is_done: Callable[[], bool], *, runs_while_paused: bool = False
) -> None:
    """Wait until a condition on the store holds, sync is paused, or `RESPONSE_WAIT_SECONDS` have passed."""
    if components.takeover_hold.is_on_hold():
        return
    store = components.sync
    with suppress(TimeoutError):
        async with asyncio.timeout(RESPONSE_WAIT_SECONDS):
            while not is_done() and (runs_while_paused or not store.get_config().disabled):  # noqa: ASYNC110 -- reads the store
                await asyncio.sleep(RESPONSE_POLL_SECONDS)
