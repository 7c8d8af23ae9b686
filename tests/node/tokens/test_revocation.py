import asyncio

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.due_work import revoke_all_due
from support.harness.tokens import Stretches, TokenHarness

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.tokens import revocation


async def tree(harness, parents):
    """Tokens whose i-th has the parent `parents[i]` (an index, or None)."""
    made = []
    for parent in parents:
        made.append(await harness.token(None if parent is None else made[parent][1]))
    return made


def alive(harness, made):
    return [number for number, (token, _) in enumerate(made) if harness.tokens.lookup(token) is not None]


async def test_children_go_along_and_others_stay(harness):
    made = await tree(harness, [None, 0, 1, None, 0])
    await harness.tokens.revoke(made[0][1].key)
    assert alive(harness, made) == [3]
    assert len(harness.records()) == len(await_records(harness, 1))


def await_records(harness, tokens):
    # an orphan has: id, accessor, lease, due
    return range(4 * tokens)


async def test_revoke_orphan_spares_the_children(harness):
    made = await tree(harness, [None, 0, 1, 0])
    await harness.tokens.revoke_orphan(made[0][1].key)
    assert alive(harness, made) == [1, 2, 3]
    assert [harness.tokens.lookup(token).is_orphan for token, _ in made[1:]] == [True, False, True]


async def test_cubbyhole_and_leases_go_with_the_token(harness):
    _, entry = await harness.token()
    await harness.lease(entry)
    with harness.barrier.view("cubbyhole/").transaction() as tx:
        for number in range(600):
            tx.put(f"{entry.key}/{number}", b"x")
    await tx.commit()
    await harness.tokens.revoke(entry.key)
    assert [key for key in harness.records() if not key.startswith("lease/")] == []
    await revoke_all_due(harness.worker)
    assert harness.records() == []
    assert len(harness.revoked) == 1


async def test_many_leases_and_children_take_many_small_transactions(harness, monkeypatch):
    monkeypatch.setattr(revocation, "STEPS_MAX", 5)
    made = await tree(harness, [None] + [0] * 23 + [5] * 7)
    for _ in range(12):
        await harness.lease(made[3][1])
    await harness.tokens.revoke(made[0][1].key)
    assert alive(harness, made) == []
    await revoke_all_due(harness.worker)
    assert harness.records() == []


@pytest.mark.integration
async def test_a_chain_deeper_than_the_stack_of_calls(harness, monkeypatch):
    monkeypatch.setattr(revocation, "STEPS_MAX", 64)
    made = await tree(harness, [None, *range(1500)])
    await harness.tokens.revoke(made[0][1].key)
    assert harness.records() == []


@pytest.mark.parametrize("how", ["revoke", "revoke_orphan"])
async def test_a_revocation_that_was_cut_off_is_carried_on_by_the_next_node(harness, monkeypatch, how):
    monkeypatch.setattr(revocation, "STEPS_MAX", 4)
    made = await tree(harness, [None] + [0] * 10)
    commits = 0

    async def fail_second(tx):
        nonlocal commits
        commits += 1
        if commits == 2:
            raise asyncio.CancelledError
        return await original(tx)

    from strongroom_storage.transaction import Transaction

    original = Transaction.commit
    monkeypatch.setattr(Transaction, "commit", fail_second)
    with pytest.raises(asyncio.CancelledError):
        await getattr(harness.tokens, how)(made[0][1].key)
    monkeypatch.setattr(Transaction, "commit", original)
    await asyncio.sleep(0)
    assert harness.tokens.lookup(made[0][0]) is None
    with pytest.raises(BadRequest):
        await harness.token(made[0][1])
    harness.attach()
    await revoke_all_due(harness.worker)
    assert alive(harness, made) == ([] if how == "revoke" else list(range(1, 11)))
    if how == "revoke":
        assert harness.records() == []


async def test_a_child_made_while_its_parent_goes_is_refused_or_goes_too(harness, monkeypatch):
    monkeypatch.setattr(revocation, "STEPS_MAX", 3)
    made = await tree(harness, [None] + [0] * 9)

    async def breed(entry):
        return await harness.token(entry)

    results = await asyncio.gather(
        harness.tokens.revoke(made[0][1].key), *(breed(entry) for _, entry in made), return_exceptions=True
    )
    for result in results[1:]:
        if isinstance(result, Exception):
            assert isinstance(result, BadRequest)
        else:
            assert harness.tokens.lookup(result[0]) is None
    assert harness.records() == []


async def test_dangling_index_entries_do_not_stop_a_revocation_and_are_tidied(harness):
    made = await tree(harness, [None, 0])
    with harness.tokens.view.transaction() as tx:
        tx.put(f"parent/{made[0][1].key}/hghost", b"")
        tx.put("parent/hghost/hghost2", b"")
        tx.delete(f"id/{made[1][1].key}")
        tx.at(harness.barrier.view("cubbyhole/")).put("hghost/x", b"1")
    await tx.commit()
    await harness.tokens.revoke(made[0][1].key)
    assert await harness.tokens.tidy() == 1
    assert [key for key in harness.records() if not key.startswith("lease/")] == []


async def test_tidy_leaves_what_is_sound(harness):
    made = await tree(harness, [None, 0])
    with harness.barrier.view("cubbyhole/").transaction() as tx:
        tx.put(f"{made[1][1].key}/x", b"1")
    await tx.commit()
    before = harness.records()
    assert await harness.tokens.tidy() == 0
    assert harness.records() == before


async def test_requests_have_their_turn_while_sound_tokens_are_tidied(harness, monkeypatch):
    await tree(harness, [None, 0, 0, 0, 0, 0, 0, 0])
    monkeypatch.setattr(revocation, "STEPS_MAX", 2)
    read = Stretches(harness.barrier.read)
    monkeypatch.setattr(harness.barrier, "read", read)
    assert await harness.tokens.tidy() == 0
    assert 0 < max(read.counts) <= 2 * 2  # the entry of an index, and its token


steps = st.lists(
    st.tuples(st.sampled_from(["make", "make", "make", "revoke", "orphan"]), st.integers(0, 40)), max_size=25
)


@pytest.mark.integration
@settings(max_examples=25, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(steps, st.integers(1, 8))
def test_the_tree_is_as_the_model(plan, steps_max):
    asyncio.run(compare(plan, steps_max))


async def compare(plan, steps_max):
    harness = await TokenHarness.open()
    before, revocation.STEPS_MAX = revocation.STEPS_MAX, steps_max
    parents, made, living = {}, [], set()
    try:
        for what, number in plan:
            chosen = number % (len(made) + 1) - 1
            if what == "make":
                parent = chosen if chosen in living else None
                parents[len(made)] = parent
                living.add(len(made))
                made.append(await harness.token(None if parent is None else made[parent][1]))
            elif chosen >= 0 and what == "revoke":
                await harness.tokens.revoke(made[chosen][1].key)
                gone = {chosen} if chosen in living else set()
                while more := {n for n in living - gone if parents[n] in gone}:
                    gone |= more
                living -= gone
            elif chosen >= 0:
                await harness.tokens.revoke_orphan(made[chosen][1].key)
                living.discard(chosen)
                parents = {n: None if p == chosen else p for n, p in parents.items()}
            assert set(alive(harness, made)) == living
        assert len(harness.records()) == 4 * len(living) + sum(parents[n] is not None for n in living)
    finally:
        revocation.STEPS_MAX = before
        await harness.close()
