import asyncio

import pytest
from msgspec.structs import replace
from support.harness.due_work import revoke_all_due
from support.harness.faults.pauses import counted_calls

from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.tokens.record import LAST_USE, encode_entry
from strongroom_node.tokens.ttl import GrantedTTL


@pytest.mark.guarantee(label="G1")
async def test_token_can_be_looked_up_but_is_never_stored_in_plaintext(harness):
    token, entry = await harness.token()
    assert token.startswith("hvs.")
    assert len(token) >= 28
    assert harness.tokens.lookup(token) == entry
    assert entry.lease_id == f"auth/token/create/{entry.key}"
    view = harness.barrier.view("")
    stored = b"".join(key.encode() + (view.get(key) or b"") for key in harness.records())
    assert token.encode() not in stored
    assert token.removeprefix("hvs.").encode() not in stored


async def test_token_is_rejected_at_its_expiry_while_it_is_still_stored(harness):
    token, entry = await harness.token(ttl=10)
    harness.clock.advance(9.999)
    assert harness.tokens.lookup(token) is not None
    harness.clock.now = entry.expire_time
    assert harness.tokens.lookup(token) is None
    assert harness.tokens.lookup_accessor(entry.accessor) is None
    assert harness.tokens.lookup_key(entry.key) is None
    assert harness.tokens.get_stored(entry.key) is not None


async def test_accessor_resolves_to_the_token_entry_but_is_not_accepted_as_a_token(harness):
    token, entry = await harness.token()
    assert harness.tokens.lookup_accessor(entry.accessor) == entry
    assert harness.tokens.lookup(entry.accessor) is None
    assert harness.tokens.lookup("hvs." + entry.accessor) is None
    assert harness.tokens.lookup_accessor(token) is None
    assert harness.tokens.lookup(entry.key) is None
    assert harness.tokens.lookup("hvs." + entry.key) is None


@pytest.mark.parametrize(
    "text", ["", "x", "hvs.", "hvs." + "é" * 24, "\udcff", "a/../b", "x" * 100_000, "hvb.", "\x00"]
)
async def test_lookup_of_a_malformed_token_or_accessor_returns_none(harness, text):
    assert harness.tokens.lookup(text) is None
    assert harness.tokens.lookup_accessor(text) is None


async def test_lookup_works_in_a_new_process_and_after_seal_and_unseal(harness):
    token, entry = await harness.token()
    harness.attach()
    assert harness.tokens.lookup(token) == entry
    harness.barrier.seal()
    from support.harness.tokens import ROOT_KEY

    harness.barrier.unseal(ROOT_KEY)
    assert harness.tokens.lookup(token) == entry
    assert harness.tokens.lookup_accessor(entry.accessor) == entry


async def test_stale_salt_is_reloaded_after_a_restore(harness):
    token, _ = await harness.token()
    assert harness.tokens.lookup(token) is not None
    with harness.tokens.view.transaction() as tx:
        tx.put("salt", b"another salt of another cluster!")
    await tx.commit()
    fresh, _ = await harness.token()
    other = await harness.tokens.create_root()
    harness.tokens._salt = b"stale"
    assert harness.tokens.lookup(other) is not None
    harness.tokens._salt = b"stale"
    assert harness.tokens.lookup_accessor(harness.tokens.lookup(other).accessor) is not None
    assert harness.tokens.lookup(token) is None
    assert harness.tokens.lookup(fresh) is not None


async def test_exactly_one_concurrent_use_of_a_single_use_token_succeeds(harness):
    token, entry = await harness.token(num_uses=1)
    results = await asyncio.gather(*(harness.tokens.consume_use(entry) for _ in range(8)), return_exceptions=True)
    winners = [result for result in results if not isinstance(result, Exception)]
    assert [winner.num_uses for winner in winners] == [LAST_USE]
    assert all(isinstance(result, PermissionDenied) for result in results if isinstance(result, Exception))
    assert harness.tokens.lookup(token) is None
    await harness.tokens.revoke_after_last_use(winners[0])
    assert harness.records() == []


async def test_uses_count_down_until_the_token_is_invalid(harness):
    token, _ = await harness.token(num_uses=3)
    remaining = []
    for _ in range(3):
        remaining.append((await harness.tokens.consume_use(harness.tokens.lookup(token))).num_uses)
    assert remaining == [2, 1, LAST_USE]
    assert harness.tokens.lookup(token) is None


async def test_token_whose_last_use_was_interrupted_by_a_crash_is_revoked_later(harness):
    await harness.tokens.create_root()
    _, entry = await harness.token(ttl=0.0, policies=("root",), num_uses=1)
    await harness.tokens.consume_use(entry)
    harness.attach()
    await revoke_all_due(harness.worker)
    assert harness.tokens.get_stored(entry.key) is not None
    harness.clock.advance(301)
    await revoke_all_due(harness.worker)
    assert harness.tokens.get_stored(entry.key) is None


async def test_revoked_parent_cannot_create_children(harness):
    _, parent = await harness.token()
    await harness.tokens.revoke(parent.key)
    with pytest.raises(BadRequest, match="no parent found"):
        await harness.token(parent)
    with pytest.raises(BadRequest, match="no parent found"):
        await harness.token(parent, type="batch")
    assert harness.records() == []


async def test_duplicate_token_id_is_rejected(harness):
    await harness.tokens.create_root(token_id="mine")
    with pytest.raises(BadRequest, match="duplicate ID"):
        await harness.tokens.create_root(token_id="mine")
    assert harness.tokens.lookup("mine").is_root


async def test_concurrent_creations_with_one_id_yield_one_token(harness):
    results = await asyncio.gather(
        *(harness.tokens.create_root(token_id="mine") for _ in range(4)), return_exceptions=True
    )
    assert sorted(type(result).__name__ for result in results) == ["BadRequest", "BadRequest", "BadRequest", "str"]


async def test_the_first_root_token_has_no_lease_and_cannot_be_renewed(harness):
    entry = harness.tokens.lookup(await harness.tokens.create_root())
    assert (entry.lease_id, entry.expire_time, entry.due) == ("", 0.0, 0.0)
    with pytest.raises(BadRequest, match="invalid lease ID"):
        await harness.tokens.renew(entry, lambda _: GrantedTTL(1, 1))
    leased = harness.tokens.lookup(await harness.tokens.create_root(token_id="root", has_lease=True))
    with pytest.raises(BadRequest, match="lease is not renewable"):
        await harness.tokens.renew(leased, lambda _: GrantedTTL(1, 1))


async def test_renewal_updates_the_expiry_and_reschedules_the_revocation(harness):
    token, entry = await harness.token(ttl=100)
    harness.clock.advance(50)
    renewed, _ = await harness.tokens.renew(entry, lambda _: GrantedTTL(200, harness.clock() + 200))
    assert harness.tokens.lookup(token) == renewed
    assert renewed.last_renewal == harness.clock()
    assert [due.token for due in harness.index.list_due(10)] == [entry.key]
    harness.clock.advance(199)
    await revoke_all_due(harness.worker)
    assert harness.tokens.lookup(token) is not None
    harness.clock.advance(1)
    await revoke_all_due(harness.worker)
    assert harness.records() == []


async def test_expired_or_revoked_token_cannot_be_renewed(harness):
    _, entry = await harness.token(ttl=10)
    harness.clock.advance(10)
    with pytest.raises(BadRequest, match="lease expired"):
        await harness.tokens.renew(entry, lambda _: GrantedTTL(1, harness.clock() + 1))
    _, other = await harness.token()
    await harness.tokens.revoke(other.key)
    with pytest.raises(BadRequest):
        await harness.tokens.renew(other, lambda _: GrantedTTL(1, harness.clock() + 1))
    assert harness.tokens.get_stored(other.key) is None


async def test_accessor_pages_omit_expired_tokens(harness):
    accessors = {(await harness.token())[1].accessor for _ in range(7)}
    await harness.token(ttl=1)
    harness.clock.advance(2)
    listed, after = [], ""
    while True:
        page, after = harness.tokens.list_accessors(after, 3)
        listed += page
        if not after:
            break
    assert set(listed) == accessors
    assert len(listed) == 7


async def test_cached_token_lookup_is_fast(harness):
    token, entry = await harness.token()
    harness.tokens.lookup(token)
    with counted_calls() as calls:
        assert harness.tokens.lookup(token) == entry
    assert not [name for name in calls.by_name if "decrypt" in name or "decode" in name]
    assert calls.total < 30


async def change_stored_entry(harness, entry, **changes):
    with harness.tokens.view.transaction() as tx:
        tx.put("id/" + entry.key, encode_entry(replace(entry, **changes)))
    await tx.commit()


@pytest.mark.guarantee(label="G10")
@pytest.mark.parametrize("state", ["expired", "tree", "spare"])
async def test_stored_token_that_is_expired_or_being_revoked_is_rejected_by_every_operation(harness, state):
    """The caller still holds the entry that it looked up earlier."""
    token, entry = await harness.token(ttl=10, num_uses=5)
    if state == "expired":
        harness.clock.now = entry.expire_time
    else:
        await change_stored_entry(harness, entry, revoked=state)
    tokens = harness.tokens
    assert (tokens.lookup(token), tokens.lookup_key(entry.key), tokens.lookup_accessor(entry.accessor)) == (None,) * 3
    with pytest.raises(PermissionDenied):
        await tokens.consume_use(entry)
    with pytest.raises(BadRequest, match="lease expired"):
        await tokens.renew(entry, lambda _: GrantedTTL(1, harness.clock() + 1))
    for kind in ("service", "batch"):
        with pytest.raises(BadRequest, match="no parent found"):
            await harness.token(entry, type=kind)
    with tokens.view.transaction() as tx:
        assert not tokens.is_usable(tx, entry.key)
        with pytest.raises(PermissionDenied):
            tokens.require_existing(tx, entry.key)
    await tx.commit()


async def test_uses_are_counted_from_the_stored_entry_and_not_from_a_stale_one(harness):
    _, entry = await harness.token(num_uses=2)
    assert [(await harness.tokens.consume_use(entry)).num_uses for _ in range(2)] == [1, LAST_USE]


async def test_last_use_does_not_postpone_an_earlier_expiry(harness):
    _, entry = await harness.token(ttl=10, num_uses=1)
    assert (await harness.tokens.consume_use(entry)).due == entry.expire_time


async def test_renewal_during_the_last_use_of_a_token_neither_revives_it_nor_postpones_its_revocation(harness):
    token, entry = await harness.token(num_uses=1)
    used = await harness.tokens.consume_use(entry)
    renewed, _ = await harness.tokens.renew(entry, lambda _: GrantedTTL(9000, harness.clock() + 9000))
    assert renewed.due == used.due
    assert harness.tokens.lookup(token) is None


async def test_renewal_checks_that_the_stored_entry_is_renewable(harness):
    _, entry = await harness.token()
    await change_stored_entry(harness, entry, renewable=False)
    with pytest.raises(BadRequest, match="lease is not renewable"):
        await harness.tokens.renew(entry, lambda _: GrantedTTL(1, harness.clock() + 1))


async def test_lease_of_a_token_that_is_being_revoked_is_not_found(harness):
    _, entry = await harness.token()
    await change_stored_entry(harness, entry, revoked="tree")
    assert harness.leases.get(entry.lease_id) is None
