"""The event log returns committed events in order, and reports a position that it cannot continue from."""

import pytest

from strongroom_node.events import log as log_module
from strongroom_node.events.event import generate_event_id
from strongroom_node.events.log import EventLog, EventsLost
from strongroom_node.sdk.errors import BadRequest


def read_types(node, position):
    return [logged.event.type for logged in node.log.read_after(position, 100)]


async def test_nothing_is_stored_until_recording_starts(node):
    with node.log.view.transaction() as tx:
        node.events.emit(tx, "a", {})
    assert (tx.has_written, node.events.is_enabled, node.log.get_position()) == (False, False, "")
    await node.log.start_recording()
    position = node.log.get_position()
    await node.events.send("b", {})
    assert read_types(node, position) == ["b"]


async def test_event_is_readable_only_after_its_transaction_commits(node):
    await node.log.start_recording()
    position = node.log.get_position()
    with pytest.raises(BadRequest), node.log.view.transaction() as tx:  # noqa: PT012
        node.events.emit(tx, "discarded", {})
        node.events.emit(tx, "too large", {"path": "x" * 4096})
    with node.log.view.transaction() as tx:
        node.events.emit(tx, "a", {})
        node.events.emit(tx, "b", {})
    assert read_types(node, position) == []
    index = await tx.commit()
    assert [(event.type, at) for event, at in node.log.read_after(position, 9)] == [("a", index), ("b", index)]


async def test_reading_from_a_position_outside_the_retention_window_raises_events_lost(node, monkeypatch):
    monkeypatch.setattr(log_module, "RING_SLOTS", 4)
    await node.log.start_recording()
    position = node.log.get_position()
    for name in "abc":
        await node.events.send(name, {})
    assert read_types(node, position) == list("abc")
    await node.events.send("d", {})
    assert len(node.log.view.walk("ring/")) == 4
    with pytest.raises(EventsLost):
        read_types(node, position)


@pytest.mark.parametrize("sequence", [0, 1, 2])
async def test_reading_from_a_position_of_another_event_log_raises_events_lost(node, sequence):
    await node.log.start_recording()
    await node.events.send("a", {})
    with pytest.raises(EventsLost):
        read_types(node, generate_event_id(sequence))


async def test_stop_recording_deletes_the_events_and_invalidates_positions(node):
    await node.log.start_recording()
    position = node.log.get_position()
    await node.log.stop_recording()
    assert node.log.view.walk() == ["stopped"]
    with pytest.raises(BadRequest, match="operator stopped"):
        await node.log.start_recording(is_for_subscriber=True)
    await node.log.start_recording()
    with pytest.raises(EventsLost):
        read_types(node, position)


@pytest.mark.parametrize("hook", ["on_state_replaced", "on_role_changed"])
async def test_event_recording_enabled_elsewhere_takes_effect_after_a_restore_or_site_role_change(node, hook):
    await node.put("before")
    await EventLog(node.core.store.barrier, node.now).start_recording()
    position = node.log.get_position()
    getattr(node.core, hook)()
    await node.put("after")
    assert read_types(node, position) == ["kv-v2/data-write"]


async def test_event_without_a_type_is_rejected(node):
    await node.log.start_recording()
    with pytest.raises(BadRequest, match="must have a type"):
        await node.events.send("", {})
