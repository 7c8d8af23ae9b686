"""The status that a node reports while it becomes active."""

import asyncio

import pytest
from support.harness.node import running_node
from support.harness.raft_node import running_raft_node

from strongroom_cluster.health.conditions import Condition
from strongroom_node.http.local import is_healthy

pytestmark = pytest.mark.integration


async def test_active_time_is_set_before_the_active_duties_start_and_is_unchanged_afterwards(tmp_path, monkeypatch):
    clock = [1_700_000_000.0]
    async with running_raft_node(tmp_path, now=lambda: clock[0]) as node:
        await node.core.seal_manager.seal()
        clock[0] += 100
        statuses = []
        on_became_active = node.cluster.on_became_active

        async def record_status_and_advance_clock():
            statuses.append(node.core.build_leader_status())
            clock[0] += 100
            await on_became_active()

        monkeypatch.setattr(node.cluster, "on_became_active", record_status_and_advance_clock)
        await node.unseal()
        async with asyncio.timeout(60):
            while not node.core.active_duties.is_running:
                await asyncio.sleep(0.005)

        for status in (statuses[0], node.core.build_leader_status()):
            assert (status["is_self"], status["active_time"]) == (True, "2023-11-14T22:15:00Z")


@pytest.mark.parametrize("restriction", [*Condition, "sealed", "removed", "secondary"])
async def test_listeners_skip_the_health_check_only_without_any_restriction(restriction, monkeypatch):
    async with running_node() as node:
        core = node.core
        assert (core.has_no_restriction, is_healthy(core)) == (True, True)
        if restriction == "sealed":
            await core.seal_manager.seal()
        elif restriction == "removed":
            monkeypatch.setattr(type(core.cluster), "is_removed", True)
        elif restriction == "secondary":
            core.replication.gate.is_restricted = True
        else:
            core.store.conditions.add_detector(restriction, lambda: True)
        assert not core.has_no_restriction
