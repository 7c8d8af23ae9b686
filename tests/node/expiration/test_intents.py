"""Secrets that are noted before they are made."""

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


def own_records(harness):
    return harness.barrier.view(MOUNT.storage_prefix).walk()


def is_stored(harness, lease_id):
    return IntentStore(harness.barrier, harness.index, harness.tokens, harness.clock, harness.require_active).is_stored(
        lease_id
    )


async def test_all_of_a_lease_is_known_before_the_secret_is_made(harness, owner):
    intent = harness.intend(owner, ttl=100)
    assert intent.lease_id.startswith("db/creds/app/")
    assert (intent.ttl, intent.expire_time) == (100, harness.clock() + 100)
    before = harness.records()
    await intent.begin(lambda tx: tx.put("user/ann", b"1"))
    await intent.check()
    assert harness.leases.get(intent.lease_id) is None
    assert is_stored(harness, intent.lease_id)
    harness.clock.pass_(5)
    made = await intent.settle({"username": "ann"}, lambda tx: tx.put("user/ann", b"2"))
    assert (made.data, made.secret.lease_id, made.secret.ttl) == ({"username": "ann"}, intent.lease_id, 100)
    assert harness.leases.get(intent.lease_id).expire_time == intent.expire_time
    assert own_records(harness) == ["user/ann"]
    harness.clock.pass_(95)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.records() == before
    assert not is_stored(harness, intent.lease_id)


async def test_what_is_in_the_store_itself_is_written_with_its_lease(harness, owner):
    intent = harness.intend(owner)
    await intent.settle({}, lambda tx: tx.put("otp/1", b"x"))
    assert own_records(harness) == ["otp/1"]
    assert harness.leases.get(intent.lease_id) is not None


async def test_what_was_begun_and_not_settled_is_removed_a_minute_later(harness, owner):
    intent = harness.intend(owner, pending_creation=SLOW, internal={"user": "ann"})
    await intent.begin()
    harness.clock.pass_(59)
    await revoke_all_due(harness.worker)
    assert harness.revoked == []
    harness.clock.pass_(2)
    harness.attach()
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.pauses == [10.0]
    with pytest.raises(Unavailable):
        await intent.check()
    with pytest.raises(Unavailable):
        await intent.settle({})
    assert harness.leases.get_stored(intent.lease_id) is None


async def test_nothing_can_be_made_once_its_removal_was_claimed(harness, owner):
    intent = harness.intend(owner, pending_creation=SLOW)
    await intent.begin()
    refused = []

    async def pause(seconds):
        for step in (intent.check(), intent.settle({})):
            with pytest.raises(Unavailable):
                await step
            refused.append(seconds)

    harness.pause = pause
    harness.attach()
    await harness.leases.revoke(intent.lease_id)
    assert refused == [10.0, 10.0]
    assert harness.revoked == [intent.lease_id]


async def test_a_removal_that_may_come_too_early_runs_twice(harness, owner):
    intent = harness.intend(owner, pending_creation=PendingCreation(again_seconds=600.0))
    await intent.begin()
    harness.clock.pass_(61)
    await revoke_all_due(harness.worker)
    harness.clock.pass_(599)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    harness.clock.pass_(2)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id] * 2
    assert harness.leases.get_stored(intent.lease_id) is None


async def test_what_was_not_made_after_all_is_dropped(harness, owner):
    before = harness.records()
    intent = harness.intend(owner)
    await intent.drop()
    await intent.begin(lambda tx: tx.put("user/ann", b"1"))
    await intent.drop(lambda tx: tx.delete("user/ann"))
    assert (harness.records(), own_records(harness)) == (before, [])


async def test_an_intent_goes_with_its_token(harness, owner):
    intent = harness.intend(owner)
    await intent.begin()
    await harness.tokens.revoke(owner.key)
    with pytest.raises(PermissionDenied):
        await intent.settle({})
    await revoke_all_due(harness.worker)
    assert harness.revoked == [intent.lease_id]
    assert harness.records() == []


async def test_an_intent_goes_with_its_mount(harness, owner):
    intent = harness.intend(owner, pending_creation=SLOW)
    await intent.begin()
    await harness.leases.revoke_prefix("db/")
    assert harness.revoked == [intent.lease_id]
    assert harness.pauses == [10.0]
    with pytest.raises(Unavailable):
        await intent.settle({})


async def test_a_mount_that_is_about_to_go_gives_nothing_more(harness, owner):
    def gone():
        raise NotFound("no handler for route")

    harness.require_live = gone
    for step in (harness.intend(owner).begin(), harness.intend(owner).settle({})):
        with pytest.raises(NotFound):
            await step
    assert harness.leases.list_page("db") == []


async def test_a_node_that_was_replaced_makes_nothing(harness, owner):
    async def replaced():
        raise NotActive("not active")

    harness.require_active = replaced
    intent = harness.intend(owner)
    await intent.begin()
    with pytest.raises(NotActive):
        await intent.check()


async def test_an_intent_is_no_lease(harness, owner):
    intent = harness.intend(owner)
    await intent.begin()
    with pytest.raises(BadRequest, match="lease not found"):
        await harness.leases.renew(intent.lease_id, 0, None, lambda _: LIMITS)
