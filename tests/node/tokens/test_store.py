import asyncio
import time

import pytest
from support.harness.due_work import revoke_all_due

from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.tokens.record import LAST_USE
from strongroom_node.tokens.ttl import GrantedTTL


async def test_a_token_is_found_and_nothing_stored_tells_it(harness):
    token, entry = await harness.token()
    assert token.startswith("hvs.")
    assert len(token) >= 28
    assert harness.tokens.lookup(token) == entry
    assert entry.lease_id == f"auth/token/create/{entry.key}"
    view = harness.barrier.view("")
    everything = b"".join(key.encode() + (view.get(key) or b"") for key in harness.records())
    assert token.encode() not in everything
    assert token.removeprefix("hvs.").encode() not in everything


async def test_a_token_is_refused_at_the_moment_it_ends_whether_swept_or_not(harness):
    token, entry = await harness.token(ttl=10)
    harness.clock.pass_(9.999)
    assert harness.tokens.lookup(token) is not None
    harness.clock.at = entry.expire_time
    assert harness.tokens.lookup(token) is None
    assert harness.tokens.lookup_accessor(entry.accessor) is None
    assert harness.tokens.lookup_key(entry.key) is None
    assert harness.tokens.get_stored(entry.key) is not None


async def test_an_accessor_leads_to_the_token_but_is_none(harness):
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
async def test_anything_else_is_no_token(harness, text):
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


async def test_a_restored_cluster_with_another_salt_is_noticed(harness):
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


async def test_of_two_last_uses_at_once_exactly_one_wins(harness):
    token, entry = await harness.token(num_uses=1)
    results = await asyncio.gather(*(harness.tokens.consume_use(entry) for _ in range(8)), return_exceptions=True)
    winners = [result for result in results if not isinstance(result, Exception)]
    assert [winner.num_uses for winner in winners] == [LAST_USE]
    assert all(isinstance(result, PermissionDenied) for result in results if isinstance(result, Exception))
    assert harness.tokens.lookup(token) is None
    await harness.tokens.revoke_after_last_use(winners[0])
    assert harness.records() == []


async def test_uses_are_counted_down_and_then_over(harness):
    token, _ = await harness.token(num_uses=3)
    left = []
    for _ in range(3):
        left.append((await harness.tokens.consume_use(harness.tokens.lookup(token))).num_uses)
    assert left == [2, 1, LAST_USE]
    assert harness.tokens.lookup(token) is None


async def test_a_last_use_that_a_crash_interrupted_is_swept(harness):
    await harness.tokens.create_root()
    _, entry = await harness.token(ttl=0.0, policies=("root",), num_uses=1)
    await harness.tokens.consume_use(entry)
    harness.attach()
    await revoke_all_due(harness.worker)
    assert harness.tokens.get_stored(entry.key) is not None
    harness.clock.pass_(301)
    await revoke_all_due(harness.worker)
    assert harness.tokens.get_stored(entry.key) is None


async def test_a_revoked_parent_has_no_more_children(harness):
    _, parent = await harness.token()
    await harness.tokens.revoke(parent.key)
    with pytest.raises(BadRequest, match="no parent found"):
        await harness.token(parent)
    with pytest.raises(BadRequest, match="no parent found"):
        await harness.token(parent, type="batch")
    assert harness.records() == []


async def test_an_id_is_given_once(harness):
    await harness.tokens.create_root(token_id="mine")
    with pytest.raises(BadRequest, match="duplicate ID"):
        await harness.tokens.create_root(token_id="mine")
    assert harness.tokens.lookup("mine").is_root


async def test_two_creations_of_one_id_at_once_make_one(harness):
    results = await asyncio.gather(
        *(harness.tokens.create_root(token_id="mine") for _ in range(4)), return_exceptions=True
    )
    assert sorted(type(result).__name__ for result in results) == ["BadRequest", "BadRequest", "BadRequest", "str"]


async def test_the_first_root_token_has_no_lease_and_cannot_be_renewed(harness):
    entry = harness.tokens.lookup(await harness.tokens.create_root())
    assert (entry.lease_id, entry.expire_time, entry.due) == ("", 0.0, 0.0)
    with pytest.raises(BadRequest, match="invalid lease ID"):
        await harness.tokens.renew(entry, lambda _: GrantedTTL(1, 1))
    leased = harness.tokens.lookup(await harness.tokens.create_root(token_id="root", leased=True))
    with pytest.raises(BadRequest, match="lease is not renewable"):
        await harness.tokens.renew(leased, lambda _: GrantedTTL(1, 1))


async def test_renewing_moves_the_end_and_the_place_in_the_index(harness):
    token, entry = await harness.token(ttl=100)
    harness.clock.pass_(50)
    renewed, _ = await harness.tokens.renew(entry, lambda _: GrantedTTL(200, harness.clock() + 200))
    assert harness.tokens.lookup(token) == renewed
    assert renewed.last_renewal == harness.clock()
    assert [due.token for due in harness.index.list_due(10)] == [entry.key]
    harness.clock.pass_(199)
    await revoke_all_due(harness.worker)
    assert harness.tokens.lookup(token) is not None
    harness.clock.pass_(1)
    await revoke_all_due(harness.worker)
    assert harness.records() == []


async def test_renewing_what_ended_or_is_revoked_is_refused(harness):
    _, entry = await harness.token(ttl=10)
    harness.clock.pass_(10)
    with pytest.raises(BadRequest, match="lease expired"):
        await harness.tokens.renew(entry, lambda _: GrantedTTL(1, harness.clock() + 1))
    _, other = await harness.token()
    await harness.tokens.revoke(other.key)
    with pytest.raises(BadRequest):
        await harness.tokens.renew(other, lambda _: GrantedTTL(1, harness.clock() + 1))
    assert harness.tokens.get_stored(other.key) is None


async def test_accessors_are_listed_by_page_and_dead_tokens_left_out(harness):
    made = {(await harness.token())[1].accessor for _ in range(7)}
    await harness.token(ttl=1)
    harness.clock.pass_(2)
    found, after = [], ""
    while True:
        page, after = harness.tokens.list_accessors(after, 3)
        found += page
        if not after:
            break
    assert set(found) == made
    assert len(found) == 7


async def test_lookup_costs_microseconds(harness):
    token, _ = await harness.token()
    lookup = harness.tokens.lookup
    for _ in range(100):
        lookup(token)
    best = min(_seconds(lookup, token) for _ in range(5))
    # 2 us on the machine this was written on; the limit only catches a lookup that began to decrypt or decode.
    assert best < 40e-6


def _seconds(lookup, token):
    begin = time.process_time()
    for _ in range(200):
        lookup(token)
    return (time.process_time() - begin) / 200
