"""Rotation by time, which the active node drives through the index of what is due."""

import pytest
from support.harness.node import running_node

from strongroom_node.engines.transit import ENGINE, record, rotation
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

HOUR = 3600


async def due(transit):
    """Names and seconds of the index, in its order."""
    entries = [entry.partition("/") for entry in transit.view.walk("due")]
    return [(name, int(at, 16) / MICROSECONDS) for at, _, name in entries]


async def latest(transit, name="k"):
    return (await transit.get(f"keys/{name}"))["latest_version"]


async def sweep(transit):
    await ENGINE.periodic(transit.engine)


async def test_a_key_rotates_when_its_period_is_over(transit, clock):
    await transit.key(auto_rotate_period="2h")
    await transit.key("never")
    start = clock()
    assert await due(transit) == [("k", start + 2 * HOUR)]
    clock.advance(2 * HOUR - 1)
    await sweep(transit)
    assert await latest(transit) == 1
    clock.advance(1)
    await sweep(transit)
    await sweep(transit)
    assert await latest(transit) == 2
    assert await latest(transit, "never") == 1
    assert await due(transit) == [("k", start + 4 * HOUR)]


async def test_rotating_by_hand_begins_the_period_anew(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    clock.advance(1800)
    await transit.post("keys/k/rotate")
    assert await due(transit) == [("k", clock() + HOUR)]


async def test_the_period_can_be_changed_and_taken_away(transit, clock):
    await transit.key()
    assert await due(transit) == []
    await transit.post("keys/k/config", auto_rotate_period="24h")
    assert await due(transit) == [("k", clock() + 24 * HOUR)]
    await transit.post("keys/k/config", auto_rotate_period="1h")
    assert await due(transit) == [("k", clock() + HOUR)]
    await transit.post("keys/k/config", auto_rotate_period=0)
    assert await due(transit) == []


async def test_after_a_long_time_away_a_key_rotates_once(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    clock.advance(1000 * HOUR)
    await sweep(transit)
    assert await latest(transit) == 2
    assert await due(transit) == [("k", clock() + HOUR)]


async def test_keys_that_are_put_aside_or_deleted_do_not_rotate(transit, clock):
    for name in ("aside", "gone"):
        await transit.key(name, auto_rotate_period=HOUR)
        await transit.post(f"keys/{name}/config", deletion_allowed=True)
    await transit.body("delete", "keys/aside/soft-delete")
    await transit.request("delete", "keys/gone")
    assert await due(transit) == []
    clock.advance(2 * HOUR)
    await sweep(transit)
    assert await latest(transit, "aside") == 1
    await transit.post("keys/aside/soft-delete-restore")
    await sweep(transit)
    assert await latest(transit, "aside") == 2


@pytest.mark.parametrize("count", [1, rotation.PAGE_SIZE, 2 * rotation.PAGE_SIZE + 3])
async def test_many_keys_in_pages(transit, clock, count):
    for number in range(count):
        await transit.key(f"k{number}", auto_rotate_period=HOUR)
    clock.advance(HOUR)
    await sweep(transit)
    assert {await latest(transit, f"k{number}") for number in range(count)} == {2}


@pytest.mark.integration
async def test_a_key_that_cannot_rotate_keeps_no_other_from_it(transit, clock, monkeypatch):
    await transit.key("full", type="rsa-2048", auto_rotate_period=HOUR)
    await transit.post("keys/full/rotate")
    await transit.key("other", auto_rotate_period=HOUR)
    monkeypatch.setattr(record, "VERSIONS_MAX", 2)
    clock.advance(HOUR)
    made = transit.system.blocking_calls
    await sweep(transit)
    assert transit.system.blocking_calls == made, "a key was made for nothing"
    assert await latest(transit, "full") == 2
    assert await latest(transit, "other") == 2
    assert [name for name, _ in await due(transit)] == ["full", "other"]


async def test_an_entry_that_nothing_stands_behind_is_taken_away(transit, clock):
    await transit.key(auto_rotate_period=HOUR)
    with transit.view.transaction() as tx:
        tx.put("due/0000000000000001/none", b"")
        tx.put("due/0000000000000002/k", b"")
    await tx.commit()
    await sweep(transit)
    assert await due(transit) == [("k", clock() + HOUR)]
    assert await latest(transit) == 1


@pytest.mark.integration
async def test_every_type_rotates(transit, clock):
    for kind in ("ed25519", "ecdsa-p256", "rsa-2048"):
        await transit.key(kind, type=kind, auto_rotate_period=HOUR)
    await transit.key("hmac", type="hmac", key_size=48, auto_rotate_period=HOUR)
    clock.advance(HOUR)
    await sweep(transit)
    for name in ("ed25519", "ecdsa-p256", "rsa-2048", "hmac"):
        assert await latest(transit, name) == 2
        assert (await transit.post(f"hmac/{name}", input="aGk="))["hmac"].startswith("vault:v2:")


async def test_the_node_drives_the_rotation_of_its_mounts():
    async with running_node() as node:
        await node.request("update", "sys/mounts/transit", type="transit")
        await node.request("update", "transit/keys/k", auto_rotate_period=HOUR)
        await node.core.periodic.run_hooks()
        assert (await node.request("read", "transit/keys/k")).data["latest_version"] == 1
        node.time += HOUR
        await node.core.periodic.run_hooks()
        assert (await node.request("read", "transit/keys/k")).data["latest_version"] == 2
