"""Automatic key rotation, which the active node drives from an index of due times."""

import pytest
from support.harness.node import running_node

from strongroom_node.engines.transit import ENGINE, record, rotation
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

HOUR = 3600


async def list_due(transit):
    """Return the key names and due times of the index, in order."""
    entries = [entry.partition("/") for entry in transit.view.walk("due")]
    return [(name, int(at, 16) / MICROSECONDS) for at, _, name in entries]


async def read_latest_version(transit, name="k"):
    return (await transit.get(f"keys/{name}"))["latest_version"]


async def run_periodic(transit):
    await ENGINE.periodic(transit.engine)


async def test_key_rotates_after_its_auto_rotate_period(transit, clock):
    await transit.key(auto_rotate_period="2h")
    await transit.key("never")
    start = clock()
    assert await list_due(transit) == [("k", start + 2 * HOUR)]
    clock.advance(2 * HOUR - 1)
    await run_periodic(transit)
    assert await read_latest_version(transit) == 1
    clock.advance(1)
    await run_periodic(transit)
    await run_periodic(transit)
    assert await read_latest_version(transit) == 2
    assert await read_latest_version(transit, "never") == 1
    assert await list_due(transit) == [("k", start + 4 * HOUR)]


async def test_manual_rotation_restarts_the_period(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    clock.advance(1800)
    await transit.post("keys/k/rotate")
    assert await list_due(transit) == [("k", clock() + HOUR)]


async def test_auto_rotate_period_can_be_changed_and_disabled(transit, clock):
    await transit.key()
    assert await list_due(transit) == []
    await transit.post("keys/k/config", auto_rotate_period="24h")
    assert await list_due(transit) == [("k", clock() + 24 * HOUR)]
    await transit.post("keys/k/config", auto_rotate_period="1h")
    assert await list_due(transit) == [("k", clock() + HOUR)]
    await transit.post("keys/k/config", auto_rotate_period=0)
    assert await list_due(transit) == []


async def test_overdue_key_rotates_only_once(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    clock.advance(1000 * HOUR)
    await run_periodic(transit)
    assert await read_latest_version(transit) == 2
    assert await list_due(transit) == [("k", clock() + HOUR)]


async def test_soft_deleted_and_deleted_keys_do_not_rotate(transit, clock):
    for name in ("aside", "gone"):
        await transit.key(name, auto_rotate_period=HOUR)
        await transit.post(f"keys/{name}/config", deletion_allowed=True)
    await transit.body("delete", "keys/aside/soft-delete")
    await transit.request("delete", "keys/gone")
    assert await list_due(transit) == []
    clock.advance(2 * HOUR)
    await run_periodic(transit)
    assert await read_latest_version(transit, "aside") == 1
    await transit.post("keys/aside/soft-delete-restore")
    await run_periodic(transit)
    assert await read_latest_version(transit, "aside") == 2


@pytest.mark.parametrize("count", [1, rotation.PAGE_SIZE, 2 * rotation.PAGE_SIZE + 3])
async def test_all_due_keys_are_rotated_even_if_the_key_list_has_several_pages(transit, clock, count):
    for number in range(count):
        await transit.key(f"k{number}", auto_rotate_period=HOUR)
    clock.advance(HOUR)
    await run_periodic(transit)
    assert {await read_latest_version(transit, f"k{number}") for number in range(count)} == {2}


@pytest.mark.integration
async def test_key_that_cannot_rotate_does_not_block_others(transit, clock, monkeypatch):
    await transit.key("full", type="rsa-2048", auto_rotate_period=HOUR)
    await transit.post("keys/full/rotate")
    await transit.key("other", auto_rotate_period=HOUR)
    monkeypatch.setattr(record, "VERSIONS_MAX", 2)
    clock.advance(HOUR)
    calls_before = transit.system.blocking_calls
    await run_periodic(transit)
    assert transit.system.blocking_calls == calls_before, "a key was generated needlessly"
    assert await read_latest_version(transit, "full") == 2
    assert await read_latest_version(transit, "other") == 2
    assert [name for name, _ in await list_due(transit)] == ["full", "other"]


async def test_stale_index_entries_are_removed(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    with transit.view.transaction() as tx:
        tx.put("due/0000000000000001/none", b"")
        tx.put("due/0000000000000002/k", b"")
    await tx.commit()
    await run_periodic(transit)
    assert await list_due(transit) == [("k", clock() + HOUR)]
    assert await read_latest_version(transit) == 1


@pytest.mark.integration
async def test_auto_rotation_works_for_signing_and_hmac_keys(transit, clock):
    for kind in ("ed25519", "ecdsa-p256", "rsa-2048"):
        await transit.key(kind, type=kind, auto_rotate_period=HOUR)
    await transit.key("hmac", type="hmac", key_size=48, auto_rotate_period=HOUR)
    clock.advance(HOUR)
    await run_periodic(transit)
    for name in ("ed25519", "ecdsa-p256", "rsa-2048", "hmac"):
        assert await read_latest_version(transit, name) == 2
        assert (await transit.post(f"hmac/{name}", input="aGk="))["hmac"].startswith("vault:v2:")


async def test_node_runs_automatic_key_rotation_for_its_transit_mounts():
    async with running_node() as node:
        await node.request("update", "sys/mounts/transit", type="transit")
        await node.request("update", "transit/keys/k", auto_rotate_period=HOUR)
        await node.core.periodic.run_hooks()
        assert (await node.request("read", "transit/keys/k")).data["latest_version"] == 1
        node.time += HOUR
        await node.core.periodic.run_hooks()
        assert (await node.request("read", "transit/keys/k")).data["latest_version"] == 2
