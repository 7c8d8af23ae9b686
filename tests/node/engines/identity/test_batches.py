"""Changes of many memberships take several transactions, and never grant access in between."""

import pytest
from support.harness.node import running_node
from support.samples.crowds import create_ids

from strongroom_node.engines.identity import entity, group
from strongroom_node.identity import groups


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(entity, "_MEMBERSHIP_BATCH_SIZE", 2)
    monkeypatch.setattr(group, "_MEMBERSHIP_BATCH_SIZE", 2)
    monkeypatch.setattr(group, "_REMOVAL_BATCH_SIZE", 2)
    async with running_node() as node:
        yield node


async def test_entity_whose_deletion_is_interrupted_is_disabled_and_can_be_deleted_again(node):
    identity = node.core.components.identity
    [entity_id] = await create_ids(node, "identity/entity", 1)
    group_ids = await create_ids(node, "identity/group", 5, {"member_entity_ids": [entity_id]})
    with identity.view.transaction() as tx:
        assert entity._remove_excess_memberships(tx, [identity.get_entity(entity_id)])
    await tx.commit()
    assert not identity.is_active(entity_id)
    await node.request("delete", f"identity/entity/id/{entity_id}")
    assert identity.get_entity(entity_id) is None
    assert not any(groups.list_members(identity.view, each) for each in group_ids)


async def test_member_groups_are_replaced_and_unlinked_in_batches(node):
    ids = sorted(await create_ids(node, "identity/group", 8))
    for children in (ids[:5], ids[3:]):
        await node.request("update", "identity/group/name/g", member_group_ids=children)
        await node.expect_error("update", "identity/group/name/g", member_group_ids=[*ids, "unknown"])
        assert (await node.request("read", "identity/group/name/g")).data["member_group_ids"] == children
    await node.request("delete", "identity/group/name/g")
    assert groups.list_ancestors(node.core.components.identity.view, ids) == []


async def test_ancestor_that_is_reached_on_several_paths_counts_once_toward_the_limit(node, monkeypatch):
    children = await create_ids(node, "identity/group", 1)
    parents = await create_ids(node, "identity/group", 2, {"member_group_ids": children})
    await node.request("update", "identity/group", member_group_ids=parents)
    monkeypatch.setattr(groups, "GROUPS_MAX", 4)
    await node.request("update", "identity/group", member_group_ids=children)
    assert "limit of 4" in str(await node.expect_error("update", "identity/group", member_group_ids=children))
