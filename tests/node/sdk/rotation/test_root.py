"""The steps of a root rotation, in a cloud that names its keys and needs the old one for ten more minutes."""

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import SystemUnreachable, Unavailable
from strongroom_node.sdk.rotation import root as root_rotation
from strongroom_node.sdk.rotation.root import RootKey, RootRotation


class Change(msgspec.Struct):
    old: str
    new: str


class NamedKeyRotation(RootRotation[Change]):
    cloud = "The cloud"
    overlap_seconds = 600.0

    def __init__(self, engine):
        super().__init__(engine, Change)
        self.configured, self.keys, self.count = "k0", {"k0"}, 0
        self.loses_response = self.lags = False

    def find_configured_key(self, change):
        return {change.old: RootKey.OLD, change.new: RootKey.NEW}.get(self.configured)

    async def create_key(self):
        self.count += 1
        change = Change(self.configured, f"k{self.count}")
        await self.record_attempt(change)
        self.keys.add(change.new)
        if self.loses_response:
            raise SystemUnreachable("no response")
        return change

    async def is_new_key_accepted(self, change):
        return change.new in self.keys and not self.lags

    async def has_new_key(self, change):
        return change.new in self.keys

    def configure_new_key(self, tx, change):
        self.configured = change.new

    async def delete_key(self, change, key):
        self.keys.discard(getattr(change, key))


@pytest.fixture
async def rotation():
    clock = FakeClock()
    store = await open_memory(clock)
    engine = Mounted(store, EngineType("cloud", "", Engine), build_mount("cloud"), clock).engine
    yield NamedKeyRotation(engine)
    await store.close()


async def advance(rotation, seconds):
    system = rotation.system
    system.now.advance(seconds)
    for (kind, name), task in list(system.tasks.items()):
        if task.at <= system.now():
            await (rotation.resume() if kind == root_rotation.TASK.name else rotation.run_deletion(name))
            system.tasks.pop((kind, name), None)


async def test_each_old_key_is_deleted_after_its_own_overlap_period(rotation):
    await rotation.rotate()
    await advance(rotation, 300)
    await rotation.rotate()
    assert (rotation.configured, rotation.keys) == ("k2", {"k0", "k1", "k2"})
    await advance(rotation, 300)
    assert rotation.keys == {"k1", "k2"}
    await advance(rotation, 300)
    assert rotation.keys == {"k2"}
    assert not rotation.view.list_page("")


async def test_new_key_is_deleted_if_the_response_to_its_creation_was_lost(rotation):
    rotation.loses_response = True
    with pytest.raises(SystemUnreachable):
        await rotation.rotate()
    await advance(rotation, root_rotation.ORPHANED_KEY_DELETION_DELAY_SECONDS)
    assert (rotation.configured, rotation.keys) == ("k0", {"k0"})


async def test_rotation_task_switches_to_the_new_key_once_it_is_accepted(rotation):
    rotation.lags = True
    _, warnings = await rotation.rotate()
    assert "does not accept the new key yet" in warnings[0]
    assert rotation.configured == "k0"
    rotation.lags = False
    await advance(rotation, root_rotation.RESUME_DELAY_SECONDS)
    await advance(rotation, 600)
    assert (rotation.configured, rotation.keys) == ("k1", {"k1"})


async def test_an_old_key_that_an_operator_configures_again_is_kept(rotation):
    await rotation.rotate()
    rotation.configured = "k0"
    await advance(rotation, 600)
    assert "k0" in rotation.keys


async def test_key_that_an_operator_configures_during_a_rotation_is_not_replaced(rotation):
    rotation.lags = True
    await rotation.rotate()
    rotation.configured = "manual"
    rotation.lags = False
    await advance(rotation, root_rotation.RESUME_DELAY_SECONDS)
    await advance(rotation, 600)
    assert (rotation.configured, rotation.keys) == ("manual", {"k0"})


async def test_second_request_continues_a_pending_rotation_without_creating_a_key(rotation):
    rotation.lags = True
    for _ in range(2):
        await rotation.rotate()
    assert (rotation.configured, rotation.keys) == ("k0", {"k0", "k1"})


@pytest.mark.parametrize("overlap_seconds", [0.0, 600.0])
async def test_node_that_is_no_longer_active_deletes_no_key(rotation, monkeypatch, overlap_seconds):
    async def reject():
        raise Unavailable("not active")

    async def rotate_and_delete():
        await rotation.rotate()
        await advance(rotation, 600)

    rotation.overlap_seconds = overlap_seconds
    monkeypatch.setattr(rotation.system, "require_active", reject)
    with pytest.raises(Unavailable, match="not active"):
        await rotate_and_delete()
    assert rotation.keys == {"k0", "k1"}
