"""Lease intents, which are stored before their secret is created."""

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.tokens import DAY, LIMITS, MOUNT

from strongroom_node.expiration.intents import IntentStore
from strongroom_node.lease_index.lease import PendingCreation
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, Unavailable
from strongroom_storage.errors import NotActive

SLOW = PendingCreation(wait_seconds=10.0)


@pytest.fixture
async def owner(harness):
    _, entry = await harness.token(ttl=DAY)
    return entry


def list_engine_records(harness):
    return harness.barrier.view(MOUNT.storage_prefix).walk()


def is_stored(harness, lease_id):
    return IntentStore(harness.barrier, harness.index, harness.tokens, harness.clock, harness.require_active).is_stored(
        lease_id
    )


async def test_intent_determines_the_lease_id_and_ttl_before_the_secret_is_created(harness, owner):
    intent = harness.prepare_intent(owner, ttl=100)
    assert intent.lease_id.startswith("db/creds/app/")
    assert (intent.ttl, intent.expire_time) == (100, harness.clock() + 100)
    before = harness.records()
    await intent.begin(lambda tx: tx.put("user/ann", b"1"))
    await intent.check()
    assert harness.leases.get(intent.lease_id) is None
    assert is_stored(harness, intent.lease_id)
    harness.clock.advance(5)
    response = await intent.issue_lease({"username": "ann"}, lambda tx: tx.put("user/ann", b"2"))
    assert (response.data, response.secret.lease_id, response.secret.ttl) == ({"username": "ann"}, intent.lease_id, 100)
    assert harness.leases.get(intent.lease_id).expire_time == intent.expire_time
    assert list_engine_records(harness) == ["user/ann"]
    harness.clock.advance(95)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.records() == before
    assert not is_stored(harness, intent.lease_id)


async def test_engine_records_are_written_when_a_write_ahead_intent_becomes_a_lease(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.issue_lease({}, lambda tx: tx.put("otp/1", b"x"))
    assert list_engine_records(harness) == ["otp/1"]
    assert harness.leases.get(intent.lease_id) is not None


async def test_intent_without_a_lease_is_revoked_after_a_minute(harness, owner):
    intent = harness.prepare_intent(owner, pending_creation=SLOW, internal={"user": "ann"})
    await intent.begin()
    harness.clock.advance(59)
    await revoke_all_due(harness.worker)
    assert harness.revoked == []
    harness.clock.advance(2)
    harness.attach()
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.pauses == [10.0]
    with pytest.raises(Unavailable):
        await intent.check()
    with pytest.raises(Unavailable):
        await intent.issue_lease({})
    assert harness.leases.get_stored(intent.lease_id) is None


async def test_intent_cannot_become_a_lease_once_its_revocation_has_started(harness, owner):
    intent = harness.prepare_intent(owner, pending_creation=SLOW)
    await intent.begin()
    rejected_during = []

    async def pause(seconds):
        for step in (intent.check(), intent.issue_lease({})):
            with pytest.raises(Unavailable):
                await step
            rejected_during.append(seconds)

    harness.pause = pause
    harness.attach()
    await harness.leases.revoke(intent.lease_id)
    assert rejected_during == [10.0, 10.0]
    assert harness.revoked == [intent.lease_id]


async def test_intent_is_revoked_twice_if_the_creation_of_its_secret_may_complete_late(harness, owner):
    intent = harness.prepare_intent(owner, pending_creation=PendingCreation(second_revocation_seconds=600.0))
    await intent.begin()
    harness.clock.advance(61)
    await revoke_all_due(harness.worker)
    harness.clock.advance(599)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    harness.clock.advance(2)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id] * 2
    assert harness.leases.get_stored(intent.lease_id) is None


async def test_discarded_write_ahead_intent_leaves_no_records(harness, owner):
    before = harness.records()
    intent = harness.prepare_intent(owner)
    await intent.drop()
    await intent.begin(lambda tx: tx.put("user/ann", b"1"))
    await intent.drop(lambda tx: tx.delete("user/ann"))
    assert (harness.records(), list_engine_records(harness)) == (before, [])


async def test_intent_is_revoked_with_its_token(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.begin()
    await harness.tokens.revoke(owner.key)
    with pytest.raises(PermissionDenied):
        await intent.issue_lease({})
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.records() == []


async def test_intent_is_revoked_with_its_mount(harness, owner):
    intent = harness.prepare_intent(owner, pending_creation=SLOW)
    await intent.begin()
    await harness.leases.revoke_prefix("db/")
    assert harness.revoked == [intent.lease_id]
    assert harness.pauses == [10.0]
    with pytest.raises(Unavailable):
        await intent.issue_lease({})


async def test_mount_being_disabled_issues_no_lease(harness, owner):
    def raise_not_found():
        raise NotFound("no handler for route")

    harness.require_mounted = raise_not_found
    for step in (harness.prepare_intent(owner).begin(), harness.prepare_intent(owner).issue_lease({})):
        with pytest.raises(NotFound):
            await step
    assert harness.leases.list_page("db") == []


async def test_intent_check_fails_on_a_node_that_is_no_longer_active(harness, owner):
    async def raise_not_active():
        raise NotActive("not active")

    harness.require_active = raise_not_active
    intent = harness.prepare_intent(owner)
    await intent.begin()
    with pytest.raises(NotActive):
        await intent.check()


async def test_intent_cannot_be_renewed(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.begin()
    with pytest.raises(BadRequest, match="lease not found"):
        await harness.leases.renew(intent.lease_id, 0, None, lambda _: LIMITS)


async def test_intent_check_fails_once_revocation_has_claimed_the_intent(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.begin()
    await harness.leases.revoker.claim_intents([harness.leases.get_stored(intent.lease_id)])
    with pytest.raises(Unavailable):
        await intent.check()


async def test_intent_cannot_be_discarded_once_it_is_claimed_for_revocation(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.begin()
    await harness.leases.revoker.claim_intents([harness.leases.get_stored(intent.lease_id)])
    await intent.drop()
    assert is_stored(harness, intent.lease_id)


async def test_intent_is_not_claimed_for_revocation_if_it_became_a_lease_after_the_expiry_scan(harness, owner):
    intent = harness.prepare_intent(owner)
    await intent.begin()
    due_intent = harness.leases.get_stored(intent.lease_id)
    await intent.issue_lease({})
    assert await harness.leases.revoker.claim_intents([due_intent]) == []


async def test_shorten_lowers_the_lease_ttl_of_an_intent_but_never_raises_it(harness, owner):
    intent = harness.prepare_intent(owner, ttl=100)
    intent.shorten(101, "of a limit")
    assert intent.ttl == 100
    intent.shorten(99, "of a limit")
    await intent.issue_lease({})
    lease = harness.leases.get(intent.lease_id)
    assert lease.expire_time == lease.due == harness.clock() + 99
