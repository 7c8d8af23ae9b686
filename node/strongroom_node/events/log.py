"""The event log: a ring buffer of the latest events in the store, each written by the transaction that it describes.

The key `events/head` holds the latest event's ID, and the keys `events/ring/<slot>` hold the events. Recording is off
while `events/head` does not exist. The key `events/stopped` records that an operator stopped it.
A *position* is the ID of the last event that a consumer has processed. It is valid on every node, and on every
site (a cluster that takes part in replication).
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from strongroom_node.events.event import (
    Event,
    PluginInfo,
    decode_event,
    encode_event,
    generate_event_id,
    generate_run,
    parse_sequence,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.namespace import Namespace
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import Transaction

PREFIX: Final = "events/"

RING_SLOTS: Final = 1 << 16
"""The capacity of the ring buffer: two minutes of events at 500 writes per second, in about 25 MB."""


_HEAD: Final = "head"
_STOPPED: Final = "stopped"
_RING: Final = "ring/"
_DELETE_BATCH_SIZE: Final = 1024


class EventsLost(Exception):
    """The events after a position are unknown: the position was overwritten in the ring, or is from a diverged log."""


class RecordingStopped(BadRequest):
    """An operator stopped the recording, so a subscription may not start it."""

    def __init__(self) -> None:
        super().__init__("an operator stopped event recording; write to sys/events/recording in the root namespace")


class LoggedEvent(NamedTuple):
    """An event, and the index at which this site's log committed it."""

    event: Event
    log_index: int


class EventLog:
    """Appends and reads the events of all namespaces. `now` returns Unix seconds."""

    def __init__(self, barrier: Barrier, now: Callable[[], float]) -> None:
        self.view = barrier.view(PREFIX)
        self.may_be_recording = True
        """False once a transaction has found recording off, so that later writes need no lookup."""
        self._now = now
        self._run = generate_run()
        self._write_waiter: asyncio.Future[None] | None = None

    # --- writing, on the active node

    def invalidate(self) -> None:
        """Invalidate the cached recording state, because another node or a restore may have changed it.

        This also starts a new run, because the next sequence numbers may have been used in a discarded history.
        """
        self.may_be_recording = True
        self._run = generate_run()

    async def start_recording(self, *, is_for_subscriber: bool = False) -> None:
        """Start recording events, unless already started. Raises NotActive on a standby.

        With `is_for_subscriber`, raises RecordingStopped instead of overriding `stop_recording`.
        """
        with self.view.transaction() as tx:
            self.may_be_recording = True
            head = tx.get(_HEAD)
            if head is None:  # a sentinel event without a type provides the first position, and is never delivered
                if is_for_subscriber and tx.get(_STOPPED) is not None:
                    raise RecordingStopped
                tx.delete(_STOPPED)
                self._run = generate_run()
                _put_event(tx, Event(generate_event_id(0, self._run), self._now(), ""))
            else:
                tx.put(_HEAD, head)  # rewrite it, so that this commit waits for a concurrent `start_recording`
        await tx.commit()

    async def stop_recording(self) -> None:
        """Stop recording and delete all events, which invalidates every position."""
        with self.view.transaction() as tx:
            tx.delete(_HEAD)
            tx.put(_STOPPED, b"1")
        await tx.commit()
        deleted_count = _DELETE_BATCH_SIZE
        while deleted_count == _DELETE_BATCH_SIZE:
            with self.view.transaction() as tx:
                if tx.get(_HEAD) is not None:  # restarted
                    return
                deleted_count = tx.delete_tree("", _DELETE_BATCH_SIZE)
                tx.put(_STOPPED, b"1")
            await tx.commit()

    def append(
        self,
        tx: Transaction,
        namespace: Namespace,
        event_type: str,
        metadata: Mapping[str, Any],
        plugin: PluginInfo | None = None,
        entity_ids: Sequence[str] = (),
        note: str = "",
        audience: tuple[str, ...] = (),
    ) -> None:
        """Add an event to a transaction on any view, unless recording is off."""
        if not self.may_be_recording:
            return
        tx = tx.for_view(self.view)
        head = tx.get(_HEAD)
        if head is None:
            self.may_be_recording = bool(tx.list_unapplied_keys(""))  # an in-flight `stop_recording` may still fail
            return
        event_id = generate_event_id(parse_sequence(head.decode()) + 1, self._run)
        details = (dict(metadata), plugin, tuple(entity_ids), note)
        _put_event(tx, Event(event_id, self._now(), event_type, namespace.id, namespace.path, *details, audience))

    # --- reading, on any node

    @property
    def is_recording(self) -> bool:
        """Return whether events are recorded."""
        return self.view.get_modify_index(_HEAD) > 0

    @property
    def is_stopped(self) -> bool:
        """Return whether recording is off because an operator stopped it."""
        return not self.is_recording and self.view.get_modify_index(_STOPPED) > 0

    def get_position(self) -> str:
        """Return the position after the latest committed event, or "" if recording is off."""
        return self.view.get_cached(_HEAD, bytes.decode) or ""

    def read_after(self, position: str, limit: int) -> list[LoggedEvent]:
        """Return up to `limit` committed events that follow a position, in log order. Raises EventsLost."""
        head, sequence = self.get_position(), parse_sequence(position)
        if not head or sequence > parse_sequence(head) or self._read_slot(sequence).event.id != position:
            raise EventsLost
        last_sequence = min(parse_sequence(head), sequence + limit)
        return [self._read_slot(number) for number in range(sequence + 1, last_sequence + 1)]

    def has_position(self, position: str) -> bool:
        """Return whether the ring has the event of a position."""
        try:
            self.read_after(position, 0)
        except EventsLost:
            return False
        return True

    def get_position_at(self, sequence: int) -> str:
        """Return the ID of the ring's event with a sequence number. Raises EventsLost."""
        position = self._read_slot(sequence).event.id
        if parse_sequence(position) != sequence:
            raise EventsLost
        return position

    def _read_slot(self, sequence: int) -> LoggedEvent:
        key = _build_slot_key(sequence)
        stored = self.view.get(key)
        if stored is None:
            raise EventsLost
        return LoggedEvent(decode_event(stored), self.view.get_modify_index(key))

    async def wait_for_change(self, position: str) -> None:
        """Wait until the latest position differs from `position`. Only the core process is notified of writes."""
        while self.get_position() == position:
            if self._write_waiter is None:
                self._write_waiter = asyncio.get_running_loop().create_future()
            await asyncio.shield(self._write_waiter)

    def notify_write(self) -> None:
        """Wake the tasks in `wait_for_change`. Called after every applied batch, so it must be very cheap."""
        if self._write_waiter is not None:
            self._write_waiter.set_result(None)
            self._write_waiter = None


def _put_event(tx: Transaction, event: Event) -> None:
    tx.put(_build_slot_key(parse_sequence(event.id)), encode_event(event))
    tx.put(_HEAD, event.id.encode())


def _build_slot_key(sequence: int) -> str:
    return f"{_RING}{sequence % RING_SLOTS:04x}"
