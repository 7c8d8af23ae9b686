"""The stored steps and the windows of a password rotation."""

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.rotation.password_schedule import RotationScheduler, RotationTimes
from strongroom_node.sdk.rotation.passwords import Account, Passwords

CURRENT = Passwords(given=Account(username="app", password="old"), changed_at=1.0)
PENDING = msgspec.structs.replace(CURRENT, next="new")


class StaticRole(msgspec.Struct, frozen=True):
    passwords: Passwords

    @property
    def rotation_times(self):
        return RotationTimes(period=60)

    def with_rotation_step(self, passwords):
        return StaticRole(passwords)


ROLES = Records("role/", StaticRole)
SCHEDULER = RotationScheduler("rotate", ROLES, noun="role")


@pytest.fixture
async def engine():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Mounted(store, EngineType("static", "", Engine), build_mount("static"), clock).engine
    await store.close()


async def test_rotation_step_is_rejected_if_another_step_was_stored_concurrently(engine):
    with engine.view.transaction() as tx:
        SCHEDULER.put(engine, tx, "r", StaticRole(CURRENT))
    await tx.commit()
    await SCHEDULER.store_step(engine, "r", CURRENT, PENDING, is_task=False)
    with pytest.raises(Unavailable, match="modified concurrently"):
        await SCHEDULER.store_step(engine, "r", CURRENT, msgspec.structs.replace(CURRENT, next="x"), is_task=False)
    assert ROLES.get(engine.view, "r").passwords == PENDING


async def test_rotation_does_not_recreate_a_deleted_role(engine):
    await SCHEDULER.replace_existing(engine, "r", StaticRole(CURRENT))
    with pytest.raises(Unavailable, match="modified concurrently"):
        await SCHEDULER.store_step(engine, "r", CURRENT, PENDING, is_task=False)
    assert ROLES.get(engine.view, "r") is None


def test_closed_window_postpones_a_new_rotation_but_not_an_interrupted_one():
    times = RotationTimes(schedule="0 0 * * *", window=3600)
    assert times.find_next_window(CURRENT, 86400 + 3599) is None
    assert times.find_next_window(CURRENT, 86400 + 3600) == 2 * 86400
    assert times.find_next_window(PENDING, 86400 + 3600) is None
