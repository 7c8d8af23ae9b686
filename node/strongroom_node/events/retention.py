"""Each tenant's share of the event log: its latest events stay readable after other tenants have overwritten the ring.

The active node copies events to `events/retained/<sequence>-<tenant key>` before the ring overwrites them, so that a
write pays nothing for it. See docs/design/audit-and-tools.md#events.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from strongroom_node.events.event import Event, decode_event, encode_event, parse_run, parse_sequence
from strongroom_node.events.log import RING_SLOTS, EventLog, EventsLost, LoggedEvent
from strongroom_node.events.selector import EventSelector
from strongroom_node.sdk.concurrency.pacing import Pacer
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.transaction import Transaction

TENANT_EVENTS_MAX: Final = 1024
"""The share of each tenant, and of the root namespace."""
RETAINED_EVENTS_MAX: Final = RING_SLOTS
"""The limit for all tenants together, which 64 full shares reach. Beyond it, the oldest events are deleted."""

LAG_EVENTS_MAX: Final = RING_SLOTS // 4
"""How far copying stays behind the latest event. The rest of the ring absorbs the largest transaction three times."""
SPAN_EVENTS: Final = 8 * TENANT_EVENTS_MAX
"""Events that are read before any is copied, so that only an eighth of a busy tenant's events is written again."""
POLL_INTERVAL_SECONDS: Final = 1.0

RUNS_MAX: Final = 256
"""Runs that are remembered. Each election or restore starts one, and a position in an older run is invalid."""
LOSSES_MAX: Final = 256
"""Tenants whose losses are recorded separately. An older loss counts as one of all tenants."""

_BATCH_EVENTS: Final = 256
"""Events per transaction: at most 1 MB."""
_STATE_KEY: Final = "retention"
_PREFIX: Final = "retained/"


class RetentionState(msgspec.Struct, frozen=True, kw_only=True):
    """Which events are retained. All numbers are sequence numbers."""

    position: str
    """The last event of the ring that was copied or skipped."""
    floor: int
    """Events of any tenant may be missing up to this one."""
    losses: dict[str, int] = {}
    """For each tenant that has exceeded its share, the latest event that is missing."""
    runs: tuple[tuple[int, str], ...] = ()
    """The first event and the ID of each run, which validate a position whose own event is not retained."""

    def has_position(self, position: str) -> bool:
        """Return whether a position is in the retained part of this history."""
        sequence = parse_sequence(position)
        run = next((run for first, run in reversed(self.runs) if first <= sequence), None)
        return run == parse_run(position) and sequence <= parse_sequence(self.position)

    def add_losses(self, new_losses: dict[str, int]) -> RetentionState:
        """Return the state after tenants have lost events."""
        losses = self.losses | {tenant: max(last, self.losses.get(tenant, 0)) for tenant, last in new_losses.items()}
        latest_first = sorted(losses.items(), key=lambda loss: loss[1], reverse=True)
        floor = max([self.floor, *(last for _, last in latest_first[LOSSES_MAX:])])
        return replace(self, floor=floor, losses=dict(latest_first[:LOSSES_MAX]))


class RetainedEvents(NamedTuple):
    """Events after a position, and the sequence number of the latest selected event that is missing, or 0."""

    events: list[LoggedEvent]
    last_lost_sequence: int


_decode_state: Final = msgspec.msgpack.Decoder(RetentionState).decode


class EventRetention:
    """Reads the event log beyond its ring on any node, and copies events out of the ring on the active node."""

    def __init__(self, log: EventLog) -> None:
        self._log = log
        self._view = log.view
        self._lock = asyncio.Lock()
        self._names_by_tenant_key: defaultdict[str, deque[str]] = defaultdict(deque)
        self._names_position = ""
        """The stored position for which `_names_by_tenant_key` is valid."""

    # --- reading, on any node

    def read_after(self, position: str, limit: int, selector: EventSelector) -> RetainedEvents:
        """Return up to `limit` events after a position that has left the ring. Raises EventsLost if it is unknown."""
        state = self._get_state()
        if state is None or not state.has_position(position):
            raise EventsLost
        sequence = parse_sequence(position)
        names = self._view.walk(_PREFIX, f"{sequence:012x}~", limit)
        events = [*filter(None, map(self._read_event, names))] or self._log.read_after(state.position, limit)
        lost_sequences = [
            last for tenant, last in state.losses.items() if last > sequence and selector.may_select_tenant(tenant)
        ]
        return RetainedEvents(events, max([state.floor if state.floor > sequence else 0, *lost_sequences]))

    def read_complete(self, position: str, limit: int, selector: EventSelector) -> list[LoggedEvent]:
        """Read like `read_after`, but also raise EventsLost if a selected event may be missing."""
        events, last_lost_sequence = self.read_after(position, limit, selector)
        if last_lost_sequence:
            raise EventsLost
        return events

    def _get_state(self) -> RetentionState | None:
        """Return the state, unless the ring does not continue it, as after an older version was active."""
        state = self._view.get_cached(_STATE_KEY, _decode_state)
        return state if state is not None and self._log.has_position(state.position) else None

    def _read_event(self, name: str) -> LoggedEvent | None:
        stored = self._view.get(_PREFIX + name)
        return (
            None if stored is None else LoggedEvent(decode_event(stored), self._view.get_modify_index(_PREFIX + name))
        )

    # --- copying, on the active node

    async def run(self) -> None:
        """Copy events before the ring overwrites them, until cancelled."""
        while True:
            await sleep_aligned(POLL_INTERVAL_SECONDS)
            async with self.reserve_room():
                pass

    @asynccontextmanager
    async def reserve_room(self) -> AsyncIterator[None]:
        """Make room in the ring for one transaction with thousands of events, which the block must commit.

        Such blocks run one at a time. Otherwise a few of them could overwrite events before those are copied.
        """
        if not self._log.is_recording:
            yield
            return
        async with self._lock:
            with suppress(EventsLost):  # recording was stopped, or the next call starts over
                await self._catch_up()
            yield

    async def _catch_up(self) -> None:
        head = parse_sequence(self._log.get_position() or "0")
        if head <= LAG_EVENTS_MAX:
            return
        state = self._get_state() or await self._start_over(max(0, head - 3 * LAG_EVENTS_MAX))
        while head - parse_sequence(state.position) > LAG_EVENTS_MAX:
            state = await self._copy_span(state)

    async def _start_over(self, sequence: int) -> RetentionState:
        """Delete all retained events, and continue after the ring's event with this sequence number."""
        deleted_count = _BATCH_EVENTS
        while deleted_count == _BATCH_EVENTS:
            with self._view.transaction() as tx:
                deleted_count = tx.delete_tree(_PREFIX, _BATCH_EVENTS)
            await tx.commit()
        position = self._log.get_position_at(sequence)
        state = RetentionState(position=position, floor=sequence, runs=((sequence, parse_run(position)),))
        with self._view.transaction() as tx:
            tx.put(_STATE_KEY, msgspec.msgpack.encode(state))
        await tx.commit()
        return state

    async def _copy_span(self, stored_state: RetentionState) -> RetentionState:
        """Copy each tenant's latest events among the next `SPAN_EVENTS`, and return the new state."""
        await self._load_names(stored_state.position)
        state, events = await self._select_events(stored_state)
        for start in range(0, len(events), _BATCH_EVENTS):
            batch = events[start : start + _BATCH_EVENTS]
            self._names_position = ""
            with self._view.transaction() as tx:
                packed = tx.get(_STATE_KEY)
                if packed is None or _decode_state(packed) != stored_state:  # a cancelled write was in flight
                    raise EventsLost
                stored_state = state = self._store_batch(tx, state, batch)
            await tx.commit()
            self._names_position = state.position
        return state

    async def _load_names(self, position: str) -> None:
        if self._names_position == position:
            return
        self._names_position = after = ""
        self._names_by_tenant_key.clear()
        while names := self._view.walk(_PREFIX, after, _BATCH_EVENTS):
            for name in names:
                self._names_by_tenant_key[name.partition("-")[2]].append(name)
            after = names[-1]
            await asyncio.sleep(0)
        self._names_position = position

    async def _select_events(self, state: RetentionState) -> tuple[RetentionState, list[Event]]:
        """Read a span. Return the state with the span's runs and losses, and the events to copy in log order."""
        events_by_tenant: defaultdict[str, deque[Event]] = defaultdict(deque)
        losses: dict[str, int] = {}
        runs = deque(state.runs, RUNS_MAX)
        position = state.position
        last_sequence = parse_sequence(position) + SPAN_EVENTS
        pacer = Pacer()
        while batch := self._log.read_after(position, min(_BATCH_EVENTS, last_sequence - parse_sequence(position))):
            for event, _ in batch:
                position = event.id
                if parse_run(position) != runs[-1][1] and parse_sequence(position) > runs[-1][0]:
                    runs.append((parse_sequence(position), parse_run(position)))
                share = events_by_tenant[event.tenant]
                share.append(event)
                if len(share) > TENANT_EVENTS_MAX:
                    losses[event.tenant] = parse_sequence(share.popleft().id)
            await pacer.add_work(len(batch))
        events = [event for share in events_by_tenant.values() for event in share]
        events.sort(key=lambda event: parse_sequence(event.id))
        return replace(state.add_losses(losses), runs=tuple(runs)), events

    def _store_batch(self, tx: Transaction, state: RetentionState, events: list[Event]) -> RetentionState:
        """Add events, delete those beyond a share or the total limit, and store and return the new state."""
        losses: dict[str, int] = {}
        for event in events:
            names = self._names_by_tenant_key[event.tenant_key]
            names.append(f"{parse_sequence(event.id):012x}-{event.tenant_key}")
            tx.put(_PREFIX + names[-1], encode_event(event))
            if len(names) > TENANT_EVENTS_MAX:
                losses[event.tenant] = self._delete_oldest(tx, event.tenant_key)
        excess_count = sum(map(len, self._names_by_tenant_key.values())) - RETAINED_EVENTS_MAX
        for name in tx.walk(_PREFIX, limit=excess_count) if excess_count > 0 else ():
            state = replace(state, floor=max(state.floor, self._delete_oldest(tx, name.partition("-")[2])))
        state = replace(state.add_losses(losses), position=events[-1].id)
        tx.put(_STATE_KEY, msgspec.msgpack.encode(state))
        return state

    def _delete_oldest(self, tx: Transaction, tenant_key: str) -> int:
        """Delete a tenant's oldest retained event, and return its sequence number."""
        name = self._names_by_tenant_key[tenant_key].popleft()
        if not self._names_by_tenant_key[tenant_key]:
            del self._names_by_tenant_key[tenant_key]
        tx.delete(_PREFIX + name)
        return int(name.partition("-")[0], 16)
