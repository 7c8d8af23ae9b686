"""The comparison of a restore's two states, and the copy from one to the other."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.restore.states import RestoreStates

SNAPSHOT = {"config": b"old", "config2": b"old", "a/same": b"1", "a/changed": b"1", "a/deleted": b"1", "ab/x": b"1"}
CURRENT = {"config": b"new", "config2": b"new", "a/same": b"1", "a/changed": b"2", "a/later": b"1"}


@pytest.fixture
async def states():
    """The nodes have different keys, so all ciphertexts differ."""
    async with running_node() as restored, running_node() as current:
        barriers = [node.core.components.barrier for node in (restored, current)]
        for barrier, records in zip(barriers, (SNAPSHOT, CURRENT), strict=True):
            with barrier.view("compared/").transaction() as tx:
                for key, value in records.items():
                    tx.put(key, value)
            await tx.commit()
        yield RestoreStates(*barriers, copy_index=1, prefix="compared/")


async def test_names_of_a_directory_are_later_changed_or_deleted(states):
    assert await states.compare_names("a/") == (["later"], ["changed"], ["deleted"])


async def test_single_key_does_not_cover_a_longer_one(states):
    assert await states.list_changed("config") == [""]
