"""Which node records the active node of a database storage deletes when it stores one."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from support.harness.node import running_node

from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore
from strongroom_node.runtime.cluster.database import DatabaseCoordination


def build_coordination(node_records):
    """Return the coordination of the node `active`. Every other node but `stopped` uses the database."""
    log = SimpleNamespace(
        after_apply=lambda _callback: None, is_node_connected=lambda node_id: asyncio.sleep(0, node_id != "stopped")
    )
    store = SimpleNamespace(
        log=log,
        forward=None,
        restorer=None,
        handover=SimpleNamespace(),
        peer_connections=SimpleNamespace(has_connection_from=lambda _node_id: False),
    )
    member = SimpleNamespace(
        node_id="active", node_records=node_records, statuses=SimpleNamespace(list_peer_reports=dict)
    )
    return DatabaseCoordination(member, store=store, lock=None, lifetime_tasks=None, on_initialized=lambda: None)


@pytest.mark.parametrize(
    ("node_id", "host", "has_moved", "is_deleted"),
    [
        ("active", "active", False, False),
        ("active", "elsewhere", True, True),  # the first node on a copy of the database
        ("standby", "elsewhere", True, False),
        ("standby", "stopped", True, True),
        ("new", "elsewhere", False, True),
    ],
)
async def test_stopped_node_is_replaced_by_a_new_node_a_moved_active_node_or_one_with_its_address(
    node_id, host, has_moved, is_deleted
):
    async with running_node() as node:
        node_records = NodeRecordStore(node.core.store.barrier, time.monotonic)
        for name in ("active", "standby", "stopped"):
            await node_records.store_record(name, NodeRecord(cluster_address=f"https://{name}:8201"))
        record = NodeRecord(cluster_address=f"https://{host}:8201")
        await build_coordination(node_records).store_record(node_id, record, has_moved=has_moved)
        assert set(node_records.all()) == {"active", "standby", node_id, *([] if is_deleted else ["stopped"])}
