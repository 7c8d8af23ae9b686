"""Leases whose systems refuse, are slow, or cannot be reached."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.token_house import DAY, Stretches

from strongroom_node.expiration import queue as queue_module
from strongroom_node.expiration import revocation as removal_module
from strongroom_node.expiration import systems as systems_module
from strongroom_node.expiration.lease import Making
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_storage.errors import FrameInvalid

MINUTE = 60.0


@pytest.fixture
async def owner(house):
    _, entry = await house.token(ttl=DAY)
    return entry


class Outage:
    """Systems of a house that do not answer; counts who was asked."""

    def __init__(self, house, *systems):
        self.away, self.asked, self.house = set(systems), [], house
        house.revoke_secret = self.revoke

    async def revoke(self, lease):
        self.asked.append(lease.system)
        if lease.system in self.away:
            raise SystemUnreachable(f"{lease.system} cannot be reached")
        self.house.revoked.append(lease.id)


async def run_until(house, end):
    """Sweep whenever there is something to do."""
    while house.clock() < end:
        next_at = await house.worker.sweep()
        house.clock.at = max(house.clock(), min(end, next_at))
    await house.worker.sweep()


async def test_an_outage_gives_up_no_lease_and_delays_no_other_system(house, owner):
    outage = Outage(house, "pg")
    waiting = [(await house.lease(owner, system="pg", ttl=10)).secret.lease_id for _ in range(200)]
    other = (await house.lease(owner, system="my", ttl=20)).secret.lease_id
    start = house.clock()
    with capture_logs() as said:
        await run_until(house, start + 21)
    assert [(line["system"], line["number"]) for line in said] == [("pg", 200)]
    assert house.revoked == [other]
    await run_until(house, start + 30 * MINUTE)
    leases = [house.leases.get(lease_id) for lease_id in waiting]
    assert {(lease.attempts, lease.is_irrevocable) for lease in leases} == {(0, False)}
    assert len(outage.asked) < 200  # the first 64 at once, then one a minute
    house.attach()  # another node takes over
    outage.away.clear()
    await run_until(house, start + 31 * MINUTE + 1)
    assert sorted(house.revoked) == sorted([*waiting, other])
    assert house.index.view.walk("held") == []


async def test_an_outage_costs_a_lease_two_writes(house, owner):
    outage = Outage(house, "pg")
    lease_id = (await house.lease(owner, system="pg", ttl=10)).secret.lease_id
    start = house.clock()
    await run_until(house, start + 11)
    held = house.index.view.index_of("id/" + lease_id)
    await run_until(house, start + 30 * MINUTE)
    assert house.index.view.index_of("id/" + lease_id) == held
    outage.away.clear()
    await run_until(house, start + 31 * MINUTE + 1)
    assert house.leases.stored(lease_id) is None


async def test_one_that_never_gets_an_answer_keeps_no_other_of_its_system_back(house, owner, monkeypatch):
    monkeypatch.setattr(removal_module, "REMOVAL_SECONDS_MAX", 0.01)
    leases = [(await house.lease(owner, ttl=10)).secret.lease_id for _ in range(5)]
    stuck = leases[0]

    async def revoke(lease):
        if lease.id == stuck:
            await asyncio.Event().wait()
        house.revoked.append(lease.id)

    house.revoke_secret = revoke
    house.clock.pass_(11)
    await house.worker.sweep()
    assert sorted(house.revoked) == sorted(leases[1:])
    assert house.leases.get(stuck).attempts == 1


async def test_more_than_fits_into_memory_waits_in_the_store(house, owner, monkeypatch):
    monkeypatch.setattr(queue_module, "WAITING_MAX", 8)
    monkeypatch.setattr(queue_module, "AT_ONCE_MAX", 4)
    monkeypatch.setattr(systems_module, "PATIENCE_SECONDS", 0.01)
    house.attach()
    leases = [(await house.lease(owner, ttl=10)).secret.lease_id for _ in range(50)]
    answers = asyncio.Event()

    async def revoke(lease):
        await answers.wait()
        house.revoked.append(lease.id)

    house.revoke_secret = revoke
    house.clock.pass_(11)
    await house.worker.scan()
    assert len(house.index.view.walk("held")) == 38  # beside 4 that are being removed, and 8 that wait
    answers.set()
    await house.worker.sweep()
    assert sorted(house.revoked) == sorted(leases)
    assert house.index.view.walk("held") == []


async def test_what_its_system_soon_has_done_is_not_held(house, owner, monkeypatch):
    monkeypatch.setattr(queue_module, "WAITING_MAX", 8)
    monkeypatch.setattr(queue_module, "AT_ONCE_MAX", 4)
    leases = [(await house.lease(owner, ttl=10)).secret.lease_id for _ in range(50)]
    held = []
    monkeypatch.setattr(house.leases.removal, "hold", held.append)
    house.clock.pass_(11)
    await house.worker.sweep()
    assert sorted(house.revoked) == sorted(leases)
    assert not held


async def test_requests_have_their_turn_while_many_leases_go(house, owner, monkeypatch):
    for _ in range(20 * removal_module.SLICE):
        await house.lease(owner, ttl=10)
    stretches = Stretches(house.index.stored)
    monkeypatch.setattr(house.index, "stored", stretches)
    house.clock.pass_(11)
    await house.worker.sweep()
    assert house.leases.list_page("db") == []
    assert max(stretches.counts) <= removal_module.SLICE


async def test_secrets_are_taken_back_together_where_the_engine_can(house, owner):
    leases = {(await house.lease(owner, ttl=10)).secret.lease_id for _ in range(100)}
    batches = []

    async def together(some):
        batches.append({lease.id for lease in some})
        return True

    house.revoke_together = together
    house.clock.pass_(11)
    await house.worker.sweep()
    assert [len(batch) for batch in batches] == [64, 36]
    assert set.union(*batches) == leases
    assert house.revoked == []
    assert house.leases.list_page("db") == []


async def test_one_that_is_refused_does_not_keep_its_batch(house, owner):
    leases = [(await house.lease(owner, ttl=10)).secret.lease_id for _ in range(10)]
    house.failing[leases[3]] = RuntimeError("owns objects")

    async def together(some):
        raise RuntimeError("the statement failed")

    house.revoke_together = together
    house.clock.pass_(11)
    await house.worker.sweep()
    assert sorted(house.revoked) == sorted(set(leases) - {leases[3]})
    assert "owns objects" in house.leases.get(leases[3]).error


async def test_a_record_of_the_engine_that_cannot_be_read_stops_nobody_else(house, owner):
    broken = (await house.lease(owner, ttl=10)).secret.lease_id
    good = (await house.lease(owner, ttl=10)).secret.lease_id
    house.failing[broken] = FrameInvalid("damaged")
    house.clock.pass_(11)
    await house.worker.sweep()
    assert house.revoked == [good]
    assert house.leases.get(broken).attempts == 1


async def test_an_irrevocable_lease_is_tried_once_a_day(house, owner):
    lease_id = (await house.lease(owner, ttl=10)).secret.lease_id
    house.failing[lease_id] = RuntimeError("no such role")
    start = house.clock()
    await run_until(house, start + 12 * 60 * MINUTE)
    assert [lease.id for lease in house.leases.irrevocable()] == [lease_id]
    house.failing.clear()
    await run_until(house, start + 23 * 60 * MINUTE)
    assert house.revoked == []
    house.clock.pass_(2 * 60 * MINUTE)
    await house.worker.sweep()
    assert house.revoked == [lease_id]
    assert house.leases.count_irrevocable() == {}


async def test_a_lease_that_cannot_be_read_keeps_no_other_from_being_tried_again(house, owner):
    lease_id = (await house.lease(owner, ttl=10)).secret.lease_id
    house.failing[lease_id] = RuntimeError("no such role")
    await run_until(house, house.clock() + 12 * MINUTE)
    house.failing.clear()
    with house.index.view.transaction() as tx:
        tx.put("id/a/damaged", b"\xff")
        tx.put("irrevocable/a/damaged", b"")
    await tx.commit()
    await house.index.retry_irrevocable(lambda lease: lease.mount_accessor == "fake_1234", house.clock())
    await house.worker.sweep()
    assert house.revoked == [lease_id]


@pytest.mark.parametrize("waiting_max", [1024, 8], ids=["in memory", "held in the store"])
async def test_intents_that_crashes_left_do_not_delay_the_leases_of_their_system(
    house, owner, monkeypatch, waiting_max
):
    monkeypatch.setattr(queue_module, "WAITING_MAX", waiting_max)
    monkeypatch.setattr(queue_module, "AT_ONCE_MAX", 4)
    monkeypatch.setattr(systems_module, "PATIENCE_SECONDS", 0.0)
    wait_is_over, leases_are_revoked = asyncio.Event(), asyncio.Event()
    intents, leases, pauses = [], [], []

    async def pause(seconds):
        pauses.append(seconds)
        await wait_is_over.wait()

    async def revoke(lease):
        house.revoked.append(lease.id)
        if set(leases) <= set(house.revoked):
            leases_are_revoked.set()

    house.pause, house.revoke_secret = pause, revoke
    house.attach()
    for _ in range(5):
        intent = house.intend(owner, making=Making(wait_seconds=20.0), ttl=60)
        await intent.begin()
        intents.append(intent.lease_id)
        house.clock.pass_(1)
        leases += [(await house.lease(owner, ttl=60)).secret.lease_id for _ in range(10)]
        house.clock.pass_(1)
    house.clock.pass_(60)
    await house.worker.scan()
    async with asyncio.timeout(20):
        await leases_are_revoked.wait()
    assert sorted(house.revoked) == sorted(leases), "no intent is removed before its wait is over"
    wait_is_over.set()
    await house.worker.sweep()
    assert sorted(house.revoked) == sorted(leases + intents)
    assert set(pauses) == {20.0}
    assert len(pauses) <= len(intents)


async def test_a_system_that_falls_behind_is_logged_once_a_minute(house, owner, monkeypatch):
    monkeypatch.setattr(queue_module, "AT_ONCE_MAX", 1)
    for _ in range(8):
        await house.lease(owner, system="pg", ttl=10)

    async def revoke(_lease):
        house.clock.pass_(20)

    house.revoke_secret = revoke
    house.clock.pass_(10)
    with capture_logs() as logs:
        await house.worker.sweep()
    assert {log["event"] for log in logs} == {"revocation is behind, expired credentials still exist"}
    assert [(log["system"], log["number"], log["seconds"]) for log in logs] == [("pg", 6, 40), ("pg", 3, 100)]
