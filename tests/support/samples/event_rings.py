"""A small event log, and events of any namespace."""

from strongroom_node.events import log, retention
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace

RING_SLOTS = 32
TENANT_EVENTS = 3


def shrink_event_log(monkeypatch):
    monkeypatch.setattr(log, "RING_SLOTS", RING_SLOTS)
    monkeypatch.setattr(retention, "LAG_EVENTS_MAX", RING_SLOTS // 4)
    monkeypatch.setattr(retention, "SPAN_EVENTS", RING_SLOTS // 4)
    monkeypatch.setattr(retention, "TENANT_EVENTS_MAX", TENANT_EVENTS)
    monkeypatch.setattr(retention, "_BATCH_EVENTS", 2)


async def emit_events(node, namespace_path, *names):
    """Commit an event for each name, in transactions like those of a move. Return the position after the last."""
    feed = node.core.components.event_feed
    namespace = Namespace(namespace_path, namespace_path) if namespace_path else ROOT_NAMESPACE
    for start in range(0, len(names), RING_SLOTS // 4):
        async with feed.retention.reserve_room():
            with feed.log.view.transaction() as tx:
                for name in names[start : start + RING_SLOTS // 4]:
                    feed.log.append(tx, namespace, "test/write", {"path": name, "data_path": name})
            await tx.commit()
    return feed.log.get_position()
