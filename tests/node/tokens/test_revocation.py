import asyncio

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.due_work import revoke_all_due
from support.harness.tokens import CallsPerIteration, TokenHarness

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.tokens import revocation


async def create_tree(harness, parents):
    """Create tokens where the i-th has the parent `parents[i]`, an index or None."""
    tokens = []
    for parent in parents:
        tokens.append(await harness.token(None if parent is None else tokens[parent][1]))
    return tokens


def list_valid(harness, tokens):
    return [number for number, (token, _) in enumerate(tokens) if harness.tokens.lookup(token) is not None]


async def test_revocation_includes_descendants_and_no_other_tokens(harness):
    tokens = await create_tree(harness, [None, 0, 1, None, 0])
    await harness.tokens.revoke(tokens[0][1].key)
    assert list_valid(harness, tokens) == [3]
    assert len(harness.records()) == len(count_orphan_records(harness, 1))


def count_orphan_records(harness, tokens):
    # an orphan has four records: id, accessor, lease and due
    return range(4 * tokens)


async def test_revoke_orphan_does_not_revoke_the_children(harness):
    tokens = await create_tree(harness, [None, 0, 1, 0])
    await harness.tokens.revoke_orphan(tokens[0][1].key)
    assert list_valid(harness, tokens) == [1, 2, 3]
    assert [harness.tokens.lookup(token).is_orphan for token, _ in tokens[1:]] == [True, False, True]


async def test_revocation_deletes_the_cubbyhole_and_revokes_the_leases(harness):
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


async def test_large_token_tree_is_revoked_in_small_transactions(harness, monkeypatch):
    monkeypatch.setattr(revocation, "TRANSACTION_COST_MAX", 5)
    tokens = await create_tree(harness, [None] + [0] * 23 + [5] * 7)
    for _ in range(12):
        await harness.lease(tokens[3][1])
    await harness.tokens.revoke(tokens[0][1].key)
    assert list_valid(harness, tokens) == []
    await revoke_all_due(harness.worker)
    assert harness.records() == []


@pytest.mark.integration
async def test_token_chain_deeper_than_the_recursion_limit_is_revoked(harness, monkeypatch):
    monkeypatch.setattr(revocation, "TRANSACTION_COST_MAX", 64)
    tokens = await create_tree(harness, [None, *range(1500)])
    await harness.tokens.revoke(tokens[0][1].key)
    assert harness.records() == []


@pytest.mark.parametrize("method", ["revoke", "revoke_orphan"])
async def test_interrupted_revocation_is_resumed_by_the_next_active_node(harness, monkeypatch, method):
    monkeypatch.setattr(revocation, "TRANSACTION_COST_MAX", 4)
    tokens = await create_tree(harness, [None] + [0] * 10)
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
        await getattr(harness.tokens, method)(tokens[0][1].key)
    monkeypatch.setattr(Transaction, "commit", original)
    await asyncio.sleep(0)
    assert harness.tokens.lookup(tokens[0][0]) is None
    with pytest.raises(BadRequest):
        await harness.token(tokens[0][1])
    harness.attach()
    await revoke_all_due(harness.worker)
    assert list_valid(harness, tokens) == ([] if method == "revoke" else list(range(1, 11)))
    if method == "revoke":
        assert harness.records() == []


async def test_child_created_during_the_parent_revocation_is_rejected_or_revoked(harness, monkeypatch):
    monkeypatch.setattr(revocation, "TRANSACTION_COST_MAX", 3)
    tokens = await create_tree(harness, [None] + [0] * 9)

    async def create_child(entry):
        return await harness.token(entry)

    results = await asyncio.gather(
        harness.tokens.revoke(tokens[0][1].key), *(create_child(entry) for _, entry in tokens), return_exceptions=True
    )
    for result in results[1:]:
        if isinstance(result, Exception):
            assert isinstance(result, BadRequest)
        else:
            assert harness.tokens.lookup(result[0]) is None
    assert harness.records() == []


async def test_dangling_index_entries_do_not_stop_a_revocation_and_are_tidied(harness):
    tokens = await create_tree(harness, [None, 0])
    with harness.tokens.view.transaction() as tx:
        tx.put(f"parent/{tokens[0][1].key}/hghost", b"")
        tx.put("parent/hghost/hghost2", b"")
        tx.delete(f"id/{tokens[1][1].key}")
        tx.for_view(harness.barrier.view("cubbyhole/")).put("hghost/x", b"1")
    await tx.commit()
    await harness.tokens.revoke(tokens[0][1].key)
    assert await harness.tokens.tidy() == 1
    assert [key for key in harness.records() if not key.startswith("lease/")] == []


async def test_tidy_keeps_valid_records(harness):
    tokens = await create_tree(harness, [None, 0])
    with harness.barrier.view("cubbyhole/").transaction() as tx:
        tx.put(f"{tokens[1][1].key}/x", b"1")
    await tx.commit()
    before = harness.records()
    assert await harness.tokens.tidy() == 0
    assert harness.records() == before


async def test_token_tidy_yields_to_the_event_loop(harness, monkeypatch):
    await create_tree(harness, [None, 0, 0, 0, 0, 0, 0, 0])
    monkeypatch.setattr(revocation, "TRANSACTION_COST_MAX", 2)
    read = CallsPerIteration(harness.barrier.read)
    monkeypatch.setattr(harness.barrier, "read", read)
    assert await harness.tokens.tidy() == 0
    assert 0 < max(read.counts) <= 2 * 2  # an index entry and its token


steps = st.lists(
    st.tuples(st.sampled_from(["make", "make", "make", "revoke", "orphan"]), st.integers(0, 40)), max_size=25
)


@pytest.mark.integration
@settings(max_examples=25, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(steps, st.integers(1, 8))
def test_token_tree_matches_the_reference_model(plan, cost_max):
    asyncio.run(compare_with_model(plan, cost_max))


async def compare_with_model(plan, cost_max):
    harness = await TokenHarness.open()
    before, revocation.TRANSACTION_COST_MAX = revocation.TRANSACTION_COST_MAX, cost_max
    parents, tokens, valid = {}, [], set()
    try:
        for action, number in plan:
            chosen = number % (len(tokens) + 1) - 1
            if action == "make":
                parent = chosen if chosen in valid else None
                parents[len(tokens)] = parent
                valid.add(len(tokens))
                tokens.append(await harness.token(None if parent is None else tokens[parent][1]))
            elif chosen >= 0 and action == "revoke":
                await harness.tokens.revoke(tokens[chosen][1].key)
                revoked = {chosen} if chosen in valid else set()
                while children := {n for n in valid - revoked if parents[n] in revoked}:
                    revoked |= children
                valid -= revoked
            elif chosen >= 0:
                await harness.tokens.revoke_orphan(tokens[chosen][1].key)
                valid.discard(chosen)
                parents = {n: None if p == chosen else p for n, p in parents.items()}
            assert set(list_valid(harness, tokens)) == valid
        assert len(harness.records()) == 4 * len(valid) + sum(parents[n] is not None for n in valid)
    finally:
        revocation.TRANSACTION_COST_MAX = before
        await harness.close()
