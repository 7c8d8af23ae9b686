"""One tenant cannot make a webhook lose the events of others, and a receiver learns of discarded history."""

import pytest
from msgspec.structs import replace
from support.harness.problems import read_summaries
from support.harness.raft_node import Body, running_raft_node
from support.samples.event_rings import emit_events, shrink_event_log
from support.servers.webhook_receiver import WebhookReceiver

from strongroom_node.backup.continuity import CONTINUITY_MARKER_PREFIX, Consumer, Continuity
from strongroom_node.webhooks import collector, store

LOST = store.EVENTS_LOST
SNAPSHOT = "sys/storage/raft/snapshot"


def get_state(hook):
    webhooks = hook.node.core.webhooks.store
    return store.WEBHOOK_STATES.get(webhooks.view, webhooks.list_ids()["chat"])


async def test_tenant_fills_only_its_share_of_the_queue(hook, monkeypatch):
    monkeypatch.setattr(store, "QUEUE_EVENTS_MAX", 10)
    await hook.receiver.close()
    await hook.create(event_types="*", namespaces="*")
    await emit_events(hook.node, "loud/", "a", "b", "c")
    await emit_events(hook.node, "loud/child/", *"defghijklmno")
    await emit_events(hook.node, "quiet/", "quiet")
    await emit_events(hook.node, "", "root")
    await emit_events(hook.node, "loud/", "p")
    await hook.wait_for_status(queued=8, dropped=11)
    assert len(await read_summaries(hook.node.core, "webhook_lost_events")) == 1
    await hook.receiver.open()
    await hook.wait_for_status(queued=0)
    assert (get_state(hook).queued_by_tenant, get_state(hook).overflowing_tenants) == ({}, frozenset())
    await emit_events(hook.node, "loud/", "q")
    await hook.wait_for_status(delivered=9)
    assert hook.receiver.list_subjects() == [*"abcde", LOST, "quiet", "root", "q"]
    assert hook.receiver.requests[5].json["data"]["data"]["namespace"] == "loud/"


async def test_several_tenants_leave_room_in_the_queue_for_root(hook, monkeypatch):
    monkeypatch.setattr(store, "QUEUE_EVENTS_MAX", 40)
    await hook.receiver.close()
    await hook.create(event_types="*", namespaces="*")
    for tenant in "abc":
        await emit_events(hook.node, f"{tenant}/", *["flood"] * 40)
    await emit_events(hook.node, "", "root")
    await hook.wait_for_status(queued=38)
    webhooks = hook.node.core.webhooks.store
    assert webhooks.get_queued_event(webhooks.list_ids()["chat"], 37).event.path == "root"


@pytest.mark.parametrize(("namespaces", "gaps"), [("quiet", 0), ("*", 1)])
async def test_collector_that_a_tenant_outruns_still_gets_the_events_of_others(hook, monkeypatch, namespaces, gaps):
    shrink_event_log(monkeypatch)
    monkeypatch.setattr(collector, "BATCH_EVENTS", 1)
    await hook.create(event_types="*", namespaces=namespaces, filter='data_path != "flood"')
    await hook.node.core.active_duties.stop()
    for namespace, name in (("", "root"), ("quiet/", "quiet")):
        await emit_events(hook.node, namespace, name)
        await emit_events(hook.node, "loud/", *["flood"] * 100)
    await hook.node.core.active_duties.start()
    await hook.wait_for_status(delivered=2 + gaps, gaps=gaps)
    assert hook.receiver.list_subjects() == [*[LOST] * gaps, "root", "quiet"]


async def test_gap_is_reported_once_after_the_markers_were_discarded(hook):
    await hook.create()
    with hook.node.core.store.barrier.root_view.transaction() as tx:
        tx.delete_tree(CONTINUITY_MARKER_PREFIX)
    await tx.commit()
    for number in (1, 2):
        await hook.node.core.active_duties.stop()
        await hook.node.core.active_duties.start()
        await hook.write_secrets("a")
        await hook.wait_for_status(gaps=1, delivered=1 + number)
    assert hook.receiver.list_subjects() == [LOST, "a", "a"]


async def test_only_a_new_lossy_timeline_breaks_continuity(hook):
    barrier = hook.node.core.store.barrier

    async def start_duties(lossy_timeline):
        continuity = Continuity(barrier, lossy_timeline)
        await continuity.initialize()
        is_broken = continuity.is_broken(Consumer.WEBHOOKS)
        if is_broken:
            with barrier.root_view.transaction() as tx:
                continuity.acknowledge(tx, Consumer.WEBHOOKS)
            await tx.commit()
        return is_broken

    assert [await start_duties(number) for number in (0, 3, 3, 0, 2)] == [False, True, False, False, True]


async def test_data_of_an_older_version_is_not_taken_for_a_restore(hook):
    barrier = hook.node.core.store.barrier
    with barrier.root_view.transaction() as tx:
        tx.delete_tree("core/continuity/")
    await tx.commit()
    continuity = Continuity(barrier, 2)
    assert not continuity.is_broken(Consumer.WEBHOOKS)
    await continuity.initialize()
    assert not continuity.is_broken(Consumer.WEBHOOKS)


@pytest.mark.integration
@pytest.mark.parametrize("has_markers", [True, False], ids=["current", "older-version"])
async def test_receiver_gets_a_notice_after_a_snapshot_restore(hook, tmp_path, has_markers):
    async with WebhookReceiver() as receiver, running_raft_node(tmp_path / "n0") as node:
        hook = type(hook)(node, receiver)
        await node.request("update", "sys/mounts/hooked", type="kv")
        await hook.create(event_types="kv*")
        if not has_markers:
            with node.core.store.barrier.root_view.transaction() as tx:
                tx.delete_tree("core/continuity/")
            await tx.commit()
        archive = b"".join([chunk async for chunk in (await node.request("read", SNAPSHOT)).stream.pieces])
        await node.request("update", "hooked/discarded", k="v")
        await hook.wait_for_status(delivered=1)
        await node.request("update", SNAPSHOT, upload=Body(archive))
        await hook.wait_for_status(gaps=1, delivered=1)
        await node.request("update", "hooked/later", k="v")
        await hook.wait_for_status(gaps=1, delivered=2)
        assert receiver.list_subjects() == ["discarded", LOST, "later"]


@pytest.mark.parametrize("is_deleted", [False, True], ids=["advanced", "deleted"])
async def test_collector_does_not_queue_events_over_a_write_that_is_in_flight(hook, is_deleted):
    await hook.create()
    core = hook.node.core
    await core.active_duties.stop()
    await hook.write_secrets("a")
    webhooks, log = core.webhooks.store, core.components.node.event_log
    webhook_id, state = webhooks.list_ids()["chat"], get_state(hook)
    event_collector = collector.EventCollector(core.components.node, webhooks, "chat", webhook_id, lambda: None)
    event_collector._position, event_collector._stored_position = log.get_position(), state.position
    with webhooks.view.transaction() as tx:
        store.WEBHOOK_STATES.put(
            tx, webhook_id, state, None if is_deleted else replace(state, position=log.get_position())
        )
    await event_collector._store_progress(log.read_after(state.position, 1))
    await tx.commit()
    assert webhooks.view.walk("queue/") == []
