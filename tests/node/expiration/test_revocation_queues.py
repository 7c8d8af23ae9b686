"""Revocation when external systems reject, are slow or are unreachable."""

import asyncio

import pytest
from structlog.testing import capture_logs
from support.harness.due_work import revoke_all_due
from support.harness.tokens import DAY, CallsPerIteration

from strongroom_node.expiration import revocation as removal_module
from strongroom_node.expiration import revocation_queues as queues_module
from strongroom_node.expiration import schedule
from strongroom_node.expiration.owner_scan import read_owned_lease
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX
from strongroom_node.lease_index.lease import PendingCreation
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_storage.errors import FrameInvalid

MINUTE = 60.0


@pytest.fixture
async def owner(harness):
    _, entry = await harness.token(ttl=DAY)
    return entry


class Outage:
    """Makes systems of a harness unreachable, and records the calls to them."""

    def __init__(self, harness, *systems):
        self.unreachable, self.calls, self.harness = set(systems), [], harness
        harness.revoke_secret = self.revoke

    async def revoke(self, lease):
        self.calls.append(lease.system)
        if lease.system in self.unreachable:
            raise SystemUnreachable(f"{lease.system} cannot be reached")
        self.harness.revoked.append(lease.id)


async def run_until(harness, end):
    """Run the expiration worker at each due time until `end`."""
    while harness.clock() < end:
        next_due_time = await revoke_all_due(harness.worker)
        harness.clock.now = max(harness.clock(), min(end, next_due_time))
    await revoke_all_due(harness.worker)


def list_reported_errors(harness, lease_ids):
    """Return the distinct errors that `sys/leases/owners` shows for leases."""
    view = harness.barrier.view(LEASE_ID_PREFIX)
    return {read_owned_lease(view, harness.tokens.view, lease_id, ()).revocation_error for lease_id in lease_ids}


async def test_revocation_that_an_outage_postpones_has_its_error_even_without_an_attempt(harness, owner):
    Outage(harness, "pg")
    lease_ids = [(await harness.lease(owner, system="pg", ttl=ttl)).secret.lease_id for ttl in (10, 20)]
    await run_until(harness, harness.clock() + 21)
    assert list_reported_errors(harness, lease_ids) == {"failed to revoke entry: pg cannot be reached"}


@pytest.mark.integration
async def test_outage_of_one_system_neither_makes_leases_irrevocable_nor_delays_revocations_in_others(harness, owner):
    outage = Outage(harness, "pg")
    waiting = [(await harness.lease(owner, system="pg", ttl=10)).secret.lease_id for _ in range(200)]
    other = (await harness.lease(owner, system="my", ttl=20)).secret.lease_id
    start = harness.clock()
    with capture_logs() as logs:
        await run_until(harness, start + 21)
    assert [(line["system"], line["count"]) for line in logs] == [("pg", 200)]
    assert harness.revoked == [other]
    await run_until(harness, start + 30 * MINUTE)
    leases = [harness.leases.get(lease_id) for lease_id in waiting]
    assert {(lease.attempts, lease.is_irrevocable) for lease in leases} == {(0, False)}
    assert len(outage.calls) < 200  # the first 64 together, then one per minute
    harness.attach()  # another node takes over
    outage.unreachable.clear()
    await run_until(harness, start + 31 * MINUTE + 1)
    assert sorted(harness.revoked) == sorted([*waiting, other])
    assert harness.index.view.walk("held") == []


async def test_outage_causes_only_two_storage_writes_per_lease(harness, owner):
    outage = Outage(harness, "pg")
    lease_id = (await harness.lease(owner, system="pg", ttl=10)).secret.lease_id
    start = harness.clock()
    await run_until(harness, start + 11)
    held = harness.index.view.get_modify_index("id/" + lease_id)
    await run_until(harness, start + 30 * MINUTE)
    assert harness.index.view.get_modify_index("id/" + lease_id) == held
    outage.unreachable.clear()
    await run_until(harness, start + 31 * MINUTE + 1)
    assert harness.leases.get_stored(lease_id) is None


async def test_hanging_revocation_does_not_block_other_revocations_on_the_same_external_system(
    harness, owner, monkeypatch
):
    monkeypatch.setattr(removal_module, "REVOCATION_TIMEOUT_SECONDS", 0.01)
    leases = [(await harness.lease(owner, ttl=10)).secret.lease_id for _ in range(5)]
    stuck = leases[0]

    async def revoke(lease):
        if lease.id == stuck:
            await asyncio.Event().wait()
        harness.revoked.append(lease.id)

    harness.revoke_secret = revoke
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases[1:])
    assert harness.leases.get(stuck).attempts == 1


async def test_revocations_beyond_the_queue_limit_are_postponed_in_storage(harness, owner, monkeypatch):
    monkeypatch.setattr(schedule, "QUEUED_MAX", 8)
    monkeypatch.setattr(schedule, "BATCH_SIZE_MAX", 4)
    monkeypatch.setattr(queues_module, "CAPACITY_WAIT_SECONDS", 0.01)
    harness.attach()
    leases = [(await harness.lease(owner, ttl=10)).secret.lease_id for _ in range(50)]
    resume = asyncio.Event()

    async def revoke(lease):
        await resume.wait()
        harness.revoked.append(lease.id)

    harness.revoke_secret = revoke
    harness.clock.advance(11)
    await harness.worker.scan_due()
    assert len(harness.index.view.walk("held")) == 38  # 4 more are in flight, and 8 are queued
    assert list_reported_errors(harness, leases) == {""}
    resume.set()
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases)
    assert harness.index.view.walk("held") == []


async def test_no_revocation_is_postponed_while_revocations_are_fast(harness, owner, monkeypatch):
    monkeypatch.setattr(schedule, "QUEUED_MAX", 8)
    monkeypatch.setattr(schedule, "BATCH_SIZE_MAX", 4)
    leases = [(await harness.lease(owner, ttl=10)).secret.lease_id for _ in range(50)]
    held = []
    monkeypatch.setattr(harness.leases.revoker, "mark_postponed", held.append)
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases)
    assert not held


@pytest.mark.integration
async def test_mass_revocation_yields_to_the_event_loop(harness, owner, monkeypatch):
    for _ in range(20 * removal_module.SLICE_SIZE):
        await harness.lease(owner, ttl=10)
    stretches = CallsPerIteration(harness.index.get_in_transaction)
    monkeypatch.setattr(harness.index, "get_in_transaction", stretches)
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert harness.leases.list_page("db") == []
    assert max(stretches.counts) <= removal_module.SLICE_SIZE


async def test_secrets_are_revoked_in_batches_if_the_engine_supports_it(harness, owner):
    leases = {(await harness.lease(owner, ttl=10)).secret.lease_id for _ in range(100)}
    batches = []

    async def revoke_batch(batch_leases):
        batches.append({lease.id for lease in batch_leases})
        return True

    harness.revoke_together = revoke_batch
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert [len(batch) for batch in batches] == [64, 36]
    assert set.union(*batches) == leases
    assert harness.revoked == []
    assert harness.leases.list_page("db") == []


async def test_failing_lease_does_not_block_the_rest_of_its_batch(harness, owner):
    leases = [(await harness.lease(owner, ttl=10)).secret.lease_id for _ in range(10)]
    harness.failing[leases[3]] = RuntimeError("owns objects")

    async def revoke_batch(batch_leases):
        raise RuntimeError("the statement failed")

    harness.revoke_together = revoke_batch
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(set(leases) - {leases[3]})
    assert "owns objects" in harness.leases.get(leases[3]).error


async def test_corrupt_engine_record_does_not_block_other_revocations(harness, owner):
    broken = (await harness.lease(owner, ttl=10)).secret.lease_id
    good = (await harness.lease(owner, ttl=10)).secret.lease_id
    harness.failing[broken] = FrameInvalid("damaged")
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [good]
    assert harness.leases.get(broken).attempts == 1


async def test_revocation_of_an_irrevocable_lease_is_retried_once_a_day(harness, owner):
    lease_id = (await harness.lease(owner, ttl=10)).secret.lease_id
    harness.failing[lease_id] = RuntimeError("no such role")
    start = harness.clock()
    await run_until(harness, start + 12 * 60 * MINUTE)
    assert [lease.id for lease in harness.leases.list_irrevocable()] == [lease_id]
    harness.failing.clear()
    await run_until(harness, start + 23 * 60 * MINUTE)
    assert harness.revoked == []
    harness.clock.advance(2 * 60 * MINUTE)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lease_id]
    assert harness.leases.count_irrevocable() == {}


async def test_corrupt_lease_does_not_block_the_retry_of_irrevocable_leases(harness, owner):
    lease_id = (await harness.lease(owner, ttl=10)).secret.lease_id
    harness.failing[lease_id] = RuntimeError("no such role")
    await run_until(harness, harness.clock() + 12 * MINUTE)
    harness.failing.clear()
    with harness.index.view.transaction() as tx:
        tx.put("id/a/damaged", b"\xff")
        tx.put("irrevocable/a/damaged", b"")
    await tx.commit()
    await harness.index.retry_irrevocable_leases(lambda lease: lease.mount_accessor == "fake_1234", harness.clock())
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lease_id]


@pytest.mark.parametrize("waiting_max", [1024, 8], ids=["in memory", "held in the store"])
async def test_write_ahead_intents_left_by_crashes_do_not_delay_revocations_in_the_same_external_system(
    harness, owner, monkeypatch, waiting_max
):
    monkeypatch.setattr(schedule, "QUEUED_MAX", waiting_max)
    monkeypatch.setattr(schedule, "BATCH_SIZE_MAX", 4)
    monkeypatch.setattr(queues_module, "CAPACITY_WAIT_SECONDS", 0.0)
    wait_is_over, leases_are_revoked = asyncio.Event(), asyncio.Event()
    intents, leases, sleeps = [], [], []

    async def pause(seconds):
        sleeps.append(seconds)
        await wait_is_over.wait()

    async def revoke(lease):
        harness.revoked.append(lease.id)
        if set(leases) <= set(harness.revoked):
            leases_are_revoked.set()

    harness.pause, harness.revoke_secret = pause, revoke
    harness.attach()
    for _ in range(5):
        intent = harness.prepare_intent(owner, pending_creation=PendingCreation(wait_seconds=20.0), ttl=60)
        await intent.begin()
        intents.append(intent.lease_id)
        harness.clock.advance(1)
        leases += [(await harness.lease(owner, ttl=60)).secret.lease_id for _ in range(10)]
        harness.clock.advance(1)
    harness.clock.advance(60)
    await harness.worker.scan_due()
    async with asyncio.timeout(20):
        await leases_are_revoked.wait()
    assert sorted(harness.revoked) == sorted(leases), "no intent is removed before its wait is over"
    wait_is_over.set()
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases + intents)
    assert set(sleeps) == {20.0}
    assert len(sleeps) <= len(intents)


@pytest.mark.integration
async def test_revocation_backlog_of_an_external_system_is_logged_once_a_minute(harness, owner, monkeypatch):
    monkeypatch.setattr(schedule, "BATCH_SIZE_MAX", 1)
    for _ in range(8):
        await harness.lease(owner, system="pg", ttl=10)

    async def revoke(_lease):
        harness.clock.advance(20)

    harness.revoke_secret = revoke
    harness.clock.advance(10)
    with capture_logs() as logs:
        await revoke_all_due(harness.worker)
    assert {log["event"] for log in logs} == {"revocation backlog: expired credentials still exist"}
    assert [(log["system"], log["count"], log["seconds"]) for log in logs] == [("pg", 6, 40), ("pg", 3, 100)]
