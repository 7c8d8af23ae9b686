"""A tenant that overwrites the ring does not make other namespaces lose events or positions."""

import asyncio
import random

import aiohttp
import msgspec
import pytest
from support.harness.polling import wait_until
from support.samples.event_rings import RING_SLOTS, TENANT_EVENTS, emit_events, shrink_event_log

from strongroom_node.events import retention
from strongroom_node.events.event import generate_event_id, parse_run, parse_sequence
from strongroom_node.events.log import EventLog, EventsLost
from strongroom_node.events.selector import EventSelector
from strongroom_node.sdk.errors import TooManyRequests
from strongroom_node.sdk.namespace import ROOT_NAMESPACE
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros


@pytest.fixture(autouse=True)
async def small_log(node, monkeypatch):
    shrink_event_log(monkeypatch)
    await node.log.start_recording()


async def flood(node, namespace="loud/"):
    return await emit_events(node, namespace, *["flood"] * 2 * RING_SLOTS)


def read_paths(node, position, *namespaces):
    """Return the paths of the events that a subscriber of these namespaces gets. Raises EventsLost."""
    feed, selector, paths = node.core.components.event_feed, EventSelector(["*"], namespaces), []
    while (cached := feed.get_next(position, selector)) is not None:
        event = cached.logged_event.event
        paths += [event.path] * selector.matches(event)
        position = event.id
    return paths


async def test_subscriber_resumes_after_a_tenants_moves_have_overwritten_the_ring(node):
    await node.request("update", "sys/namespaces/loud")
    await node.request("update", "loud/sys/mounts/secret", type="kv-v2")
    for name in "ab":
        await node.put(f"0/{name}", "loud/")
    position = node.log.get_position()
    await node.put("before")
    for number in range(12):
        await node.request("update", "loud/sys/move", **{"from": f"secret/{number}/", "to": f"secret/{number + 1}/"})
    await node.put("after")
    assert not node.log.has_position(position)
    async with node.subscribe("root", after=position) as subscriber:
        assert [await subscriber.receive_path() for _ in range(2)] == ["secret/data/before", "secret/data/after"]
    with pytest.raises(aiohttp.WSServerHandshakeError, match="400"):
        async with node.subscribe("root", after=position, namespaces="loud"):
            pass


async def test_tenant_retains_exactly_its_share(node):
    start = node.log.get_position()
    after_first = await emit_events(node, "team/child/", "first")
    await flood(node)
    await emit_events(node, "team/", *["later"] * (TENANT_EVENTS - 1))
    await flood(node)
    assert read_paths(node, start, "team", "team/*") == ["first", "later", "later"]
    await emit_events(node, "team/", "later")
    await flood(node)
    assert read_paths(node, after_first, "team", "team/*") == ["later"] * TENANT_EVENTS
    with pytest.raises(EventsLost):
        read_paths(node, start, "team/child")


@pytest.mark.parametrize("seed", range(4))
async def test_reader_gets_all_selected_events_or_an_error_that_its_own_tenant_caused(node, seed):
    generator, history = random.Random(seed), []
    for number in range(150):
        tenant = generator.choices(["loud", "team", "", "rare"], [40, 4, 2, 1])[0]
        history.append((tenant, str(number), await emit_events(node, tenant and f"{tenant}/", str(number))))
        if generator.random() < 0.05:
            node.log.invalidate()
    for index, (_, _, position) in enumerate(history):
        for selected in ("loud", "team", "", "rare"):
            expected = [path for tenant, path, _ in history[index + 1 :] if tenant == selected]
            try:
                assert read_paths(node, position, selected) == expected
            except EventsLost:
                assert len(expected) > TENANT_EVENTS


@pytest.mark.parametrize(
    ("pattern", "tenants"),
    [("", [""]), ("*", ["", "a", "ab"]), ("a", ["a"]), ("a*", ["a", "ab"]), ("a/*", ["a"]), ("ab/c", ["ab"])],
)
async def test_selector_names_the_tenants_that_it_may_select(pattern, tenants):
    assert list(filter(EventSelector(["*"], [pattern]).may_select_tenant, ("", "a", "ab"))) == tenants


async def test_position_from_a_discarded_history_is_rejected_after_it_has_left_the_ring(node):
    saved = await emit_events(node, "", "saved")
    discarded = generate_event_id(parse_sequence(saved) + 1, parse_run(saved))
    node.core.on_state_replaced()
    head = await flood(node)
    assert read_paths(node, saved, "") == []
    for position in (discarded, generate_event_id(parse_sequence(head) + 1, parse_run(head))):
        with pytest.raises(EventsLost):
            read_paths(node, position, "")


async def test_restarted_recording_retains_no_event_or_position(node):
    position = await emit_events(node, "", "a")
    await flood(node)
    await node.log.stop_recording()
    assert node.log.view.walk() == ["stopped"]
    await node.log.start_recording()
    await flood(node)
    with pytest.raises(EventsLost):
        read_paths(node, position, "")


async def test_events_that_an_older_active_node_overwrote_are_reported_as_lost(node):
    position = await emit_events(node, "", "retained")
    await flood(node)
    older_log = EventLog(node.core.store.barrier, node.now)
    with older_log.view.transaction() as tx:
        for _ in range(RING_SLOTS):
            older_log.append(tx, ROOT_NAMESPACE, "test/write", {})
    await tx.commit()
    for _ in range(2):  # before and after this version has started over
        with pytest.raises(EventsLost):
            read_paths(node, position, "team")
        later = await emit_events(node, "team/", "a")
    await emit_events(node, "team/", "b")
    await flood(node)
    assert read_paths(node, later, "team") == ["b"]
    assert not any(name.startswith(f"{parse_sequence(position):012x}") for name in node.log.view.walk("retained/"))


async def test_total_limit_deletes_the_oldest_events_and_reports_it(node, monkeypatch):
    monkeypatch.setattr(retention, "RETAINED_EVENTS_MAX", 6)
    positions = [await emit_events(node, f"t{number}/", "a") for number in range(6)]
    await flood(node)
    assert len(node.log.view.walk("retained/")) == 6
    assert read_paths(node, positions[2], "t3") == ["a"]
    with pytest.raises(EventsLost):
        read_paths(node, positions[1], "t2")


async def test_loss_that_is_no_longer_recorded_for_its_tenant_is_still_reported(node, monkeypatch):
    monkeypatch.setattr(retention, "LOSSES_MAX", 1)
    position = node.log.get_position()
    await flood(node, "first/")
    await flood(node, "second/")
    with pytest.raises(EventsLost):
        read_paths(node, position, "first")


async def test_next_active_node_continues_with_the_stored_shares(node):
    await flood(node)
    feed = node.core.components.event_feed
    feed.retention = retention.EventRetention(node.log)
    await flood(node)
    assert len(node.log.view.walk("retained/")) == TENANT_EVENTS


async def test_active_node_copies_the_events_of_ordinary_writes(node, monkeypatch):
    monkeypatch.setattr(retention, "POLL_INTERVAL_SECONDS", 0.001)
    await node.core.active_duties.stop()
    await node.core.active_duties.start()
    for _ in range(RING_SLOTS // 2):
        await node.put("a")
    await wait_until(lambda: node.log.view.walk("retained/"))


async def test_concurrent_large_transactions_do_not_overwrite_events_before_they_are_copied(node):
    position = node.log.get_position()
    await emit_events(node, "", "a")
    await asyncio.gather(*(flood(node) for _ in range(6)))
    assert read_paths(node, position, "") == ["a"]


@pytest.mark.parametrize("namespace", ["team/", "team/child/"])
async def test_writes_of_moves_and_undos_are_charged_to_the_namespaces_rate(node, namespace):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/namespaces/child")
    await node.request("update", f"{namespace}sys/mounts/secret", type="kv-v2")
    for number in range(20):
        await node.put(f"a/{number}", namespace)
    await node.request("update", "sys/quotas/namespace/team", rate=10)
    move, back = {"from": "secret/a/", "to": "secret/b/"}, {"from": "secret/b/", "to": "secret/a/"}
    await node.request("update", f"{namespace}sys/move", **move)
    error = await node.expect_error("update", f"{namespace}sys/move", **back)
    assert (type(error), error.headers) == (TooManyRequests, {"Retry-After": "3"})
    await node.request("update", f"{namespace}sys/move", **back, dry_run=True)
    await node.request("read", f"{namespace}secret/data/b/0")
    before_move = format_micros(seconds_to_micros(node.time - 1))
    undo = ("update", f"{namespace}sys/undo")
    node.time += 2.9
    assert isinstance(await node.expect_error("update", f"{namespace}sys/move", **back), TooManyRequests)
    assert isinstance(await node.expect_error(*undo, "root", {"path": "secret/b/"}, to=before_move), TooManyRequests)
    node.time += 0.2
    await node.request("update", f"{namespace}sys/move", **back)
    node.step_clock(-3600)
    await node.request("update", f"{namespace}sys/move", **move)


@pytest.mark.parametrize("is_stopped", [False, True], ids=["advanced", "stopped"])
async def test_copying_does_not_overwrite_a_state_that_is_in_flight(node, is_stopped):
    await flood(node)
    with node.log.view.transaction() as tx:
        for _ in range(RING_SLOTS // 4):
            node.events.emit(tx, "a", {})
    await tx.commit()
    state = retention.RetentionState(position=node.log.get_position(), floor=0)
    packed = None if is_stopped else msgspec.msgpack.encode(state)
    with node.log.view.transaction() as tx:
        tx.delete("retention") if packed is None else tx.put("retention", packed)
    async with node.core.components.event_feed.retention.reserve_room():
        await tx.commit()
    assert node.log.view.get("retention") == packed


async def test_sequence_number_that_the_ring_lacks_has_no_position(node):
    with pytest.raises(EventsLost):
        node.log.get_position_at(1)
    await flood(node)
    with pytest.raises(EventsLost):
        node.log.get_position_at(1)
