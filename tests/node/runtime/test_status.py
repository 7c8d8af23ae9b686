"""The conditions in the body of `sys/health`."""

from types import SimpleNamespace

import pytest
from support.harness.node import running_node

from strongroom_cluster.health.conditions import Condition
from strongroom_node.runtime.status import build_health_status


@pytest.mark.parametrize(
    ("conditions", "has_healthy_majority", "has_healthy_peer", "is_last_resort"),
    [
        ([], False, False, False),
        ([Condition.SLOW], False, True, True),
        ([Condition.SLOW], True, True, False),
        ([Condition.CLOCK_WRONG], False, False, True),
        ([Condition.CLOCK_WRONG], False, True, False),
        ([Condition.SLOW, Condition.CLOCK_WRONG], False, True, False),
    ],
)
async def test_slow_node_is_the_last_resort_without_a_healthy_majority_and_any_other_without_a_healthy_peer(
    conditions, has_healthy_majority, has_healthy_peer, is_last_resort
):
    async with running_node() as node:
        for condition in conditions:
            node.core.store.conditions.add_detector(condition, lambda: True)
        state = build_health_status(
            node.core.components,
            node.core.audit_manager,
            SimpleNamespace(describe_health=dict),
            node.core.store,
            SimpleNamespace(describe_health=dict, has_healthy_peer=has_healthy_peer),
            is_initialized=True,
            is_active=True,
            cluster_conflict="",
            participant=SimpleNamespace(has_healthy_majority=has_healthy_majority),
        )
    assert state.get("last_resort", False) == is_last_resort
