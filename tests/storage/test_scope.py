"""Scopes below a prefix, and the hook for writes of tenants."""

import pytest

from strongroom_cluster.store import open_store
from strongroom_storage.scope import PrefixScope


@pytest.fixture
async def barrier():
    store = open_store(None)
    await store.start()
    await store.barrier.keyring.initialize(bytes(32))
    store.barrier.unseal(bytes(32))
    yield store.barrier
    await store.close()


async def test_each_scope_has_its_own_keys_and_generations(barrier):
    first, second = PrefixScope(barrier, "ns/a/"), PrefixScope(barrier, "ns/b/")
    generations = {first.generation("policy")}
    for _ in range(2):
        with first.view("sys/").transaction() as tx:
            tx.put("x", b"1")
            first.mark_changed(tx, "policy")
        await tx.commit()
        generations.add(first.generation("policy"))
    assert len(generations) == 3
    assert (barrier.root_view.get("ns/a/sys/x"), second.view("sys/").get("x")) == (b"1", None)
    assert second.generation("policy") == first.generation("mounts") == barrier.generation("policy") == 0
    barrier.on_store_replaced()
    with barrier.root_view.transaction() as tx:
        tx.put("other", b"")
    await tx.commit()
    assert first.generation("policy") not in generations


async def test_write_hook_receives_size_changes_of_tenant_writes_including_those_in_flight(barrier):
    size_changes = []
    barrier.add_tenant_write_hook(lambda tx: size_changes.append(tx.list_size_changes()))
    for key, value, should_commit in (
        ("x", b"1", True),
        ("ns/a/x", b"12", True),
        ("ns/a/x", b"123", False),
        ("ns/a/x", None, True),
    ):
        with barrier.root_view.transaction() as tx:
            tx.delete(key) if value is None else tx.put(key, value)
        if should_commit:
            await tx.commit()
    assert size_changes == [[("ns/a/x", -1, 2)], [("ns/a/x", 2, 3)], [("ns/a/x", 3, -1)]]


async def test_a_hook_that_raises_discards_the_whole_transaction(barrier):
    barrier.add_tenant_write_hook(lambda tx: 1 / 0)
    tx = barrier.root_view.transaction()
    with pytest.raises(ZeroDivisionError), tx:  # noqa: PT012
        tx.put("x", b"")
        tx.put("ns/a/x", b"")
    assert await tx.commit() == 0
    assert barrier.root_view.get("x") is None


async def test_every_tenant_write_hook_runs_when_a_tenant_key_is_deleted_before_a_root_namespace_write(barrier):
    calls = []
    barrier.add_tenant_write_hook(lambda _tx: calls.append(1))
    barrier.add_tenant_write_hook(lambda _tx: calls.append(2))
    with barrier.root_view.transaction() as tx:
        tx.for_view(barrier.view("ns/a/")).delete("x")
        tx.put("x", b"")
    await tx.commit()
    assert calls == [1, 2]
