"""`sys/roll-lock` has one holder at a time."""

import asyncio

import pytest
from support.harness.clusters.backups import running_backed_up_node
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest

LOCK = "sys/roll-lock"


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def acquire(node, lock_id, ttl=100):
    try:
        return (await node.request("update", LOCK, id=lock_id, ttl=ttl)).data["id"] == lock_id
    except BadRequest:
        return False


async def test_one_of_several_concurrent_requests_gets_the_lock(node):
    results = await asyncio.gather(*(acquire(node, name) for name in "abc"))
    assert results.count(True) == 1
    assert (await node.request("read", LOCK)).data["id"] == "abc"[results.index(True)]
    assert 'as "token". Wait for it' in str(await node.expect_error("update", LOCK, id="d", ttl=1))


@pytest.mark.parametrize(
    ("ttl", "seconds", "is_free"),
    [(100, 99, False), (100, 100, True), (100, -60, False), (100, -61, True), ("48h", 86400, True)],
)
async def test_lock_expires_after_its_last_renewal(node, ttl, seconds, is_free):
    assert await acquire(node, "a", ttl)
    node.time += 50
    assert await acquire(node, "a", ttl)
    node.time += seconds
    assert await acquire(node, "b") is is_free
    assert await acquire(node, "a") is not is_free


@pytest.mark.parametrize(
    ("fields", "is_free"), [({}, True), ({"id": "a"}, True), ({"id": "b"}, False), ({"id": ""}, False)]
)
async def test_delete_with_an_id_releases_only_that_lock(node, fields, is_free):
    assert await acquire(node, "a")
    for _ in range(2):
        await node.request("delete", LOCK, **fields)
    assert await acquire(node, "c") is is_free


@pytest.mark.parametrize("fields", [{"id": "a"}, {"ttl": 1}, {"id": "", "ttl": 1}, {"id": "a", "ttl": 0}])
async def test_lock_without_an_id_or_a_ttl_is_rejected(node, fields):
    assert "are required" in str(await node.expect_error("update", LOCK, **fields))


@pytest.mark.integration
async def test_restore_keeps_the_current_lock_and_revives_none(tmp_path):
    async with running_backed_up_node(tmp_path, archive_log=False) as node:
        assert await acquire(node, "a", "1h")
        snapshot = await node.save()
        await node.request("delete", LOCK)
        await node.restore(snapshot)
        assert await acquire(node, "b", "1h")
        await node.restore(snapshot)
        assert (await node.request("read", LOCK)).data["id"] == "b"
