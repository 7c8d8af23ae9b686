"""The stored size of a group always equals the number of its members."""

import pytest

from strongroom_node.identity import groups, keys
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.view import StorageView

ANN, BOB, EVE = (random_uuid() for _ in range(3))


async def change(identity, group_id, *steps):
    with identity.view.transaction() as tx:
        for function, entity_id in steps:
            function(tx, group_id, entity_id)
    await tx.commit()


@pytest.fixture
async def group(identity):
    with identity.view.transaction() as tx:
        group = groups.build_group(tx, 0, "team", "internal")
        groups.put(tx, None, group)
    await tx.commit()
    return group


async def test_group_size_ignores_repeated_adds_and_removes_and_needs_no_scan(identity, group, monkeypatch):
    add, remove = groups.add_member, groups.remove_member
    await change(identity, group.id, (add, ANN), (add, BOB), (add, ANN), (remove, EVE))
    await change(identity, group.id, (add, EVE), (remove, BOB), (remove, BOB))
    monkeypatch.delattr(StorageView, "count")
    assert groups.count_members(identity.view, group.id) == 2


async def test_group_without_a_stored_size_is_counted_and_gets_one_at_its_next_change(identity, group):
    await change(identity, group.id, (groups.add_member, ANN), (groups.add_member, BOB))
    with identity.view.transaction() as tx:
        tx.delete(keys.GROUP_SIZE + group.id)
    await tx.commit()
    assert groups.count_members(identity.view, group.id) == 2
    await change(identity, group.id, (groups.add_member, EVE))
    assert identity.view.get(keys.GROUP_SIZE + group.id) == b"3"


async def test_deleting_a_group_deletes_its_stored_size(identity, group):
    await change(identity, group.id, (groups.add_member, ANN))
    with identity.view.transaction() as tx:
        groups.delete(tx, group)
    await tx.commit()
    assert identity.view.walk("group/") == []
