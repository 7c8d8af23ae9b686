"""`CacheBudget`: limits in bytes, with a share for each tenant."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.cache_budget import CacheBudget, CacheGroup

TENANTS = ["", "a", "b", "c", "d", "e"]


@pytest.mark.guarantee(label="G41")
def test_tenant_that_exceeds_its_share_evicts_only_its_own_entries():
    budget, cache = CacheBudget(400), {}
    budget.put(cache, "root", None, 400)
    budget.put(cache, "b", None, 100, "b")
    for number in range(50):
        budget.put(cache, number, None, 40, "a")
    assert list(cache) == ["root", "b", 48, 49]


@pytest.mark.parametrize(("tenant", "limit"), [("a", 100), ("", 400)])
def test_entry_larger_than_the_limit_of_its_owner_is_rejected_and_its_previous_value_is_removed(tenant, limit):
    budget, cache = CacheBudget(400), {}
    for key, size in (("small", 10), ("growing", 10), ("growing", limit + 1)):
        budget.put(cache, key, None, size, tenant)
    assert (list(cache), budget.size_bytes) == (["small"], 10)
    budget.put(cache, "growing", None, limit, tenant)
    assert list(cache) == ["growing"]


@given(st.lists(st.tuples(st.sampled_from(TENANTS), st.integers(0, 5), st.integers(1, 100)), max_size=60))
def test_cache_stays_within_its_limits_and_no_tenant_evicts_a_root_namespace_entry(insertions):
    budget, caches = CacheBudget(400), {tenant: {} for tenant in TENANTS}
    for tenant, key, size in insertions:
        root_before = dict(caches[""])
        budget.put(caches[tenant], key, size, size, tenant)
        root_bytes, *tenant_bytes = (sum(cache.values()) for cache in caches.values())
        assert caches[tenant][key] == size
        assert not tenant or caches[""] == root_before
        assert max(root_bytes, sum(tenant_bytes), 4 * max(tenant_bytes)) <= 400
        assert budget.size_bytes == root_bytes + sum(tenant_bytes)
    budget.clear()
    assert not any(caches.values())


def test_second_sweep_evicts_an_entry_unless_it_was_used_or_replaced():
    budget, cache = CacheBudget(400, lambda _cache, key: key == "used"), {}
    for key in ("idle", "used", "replaced", "removed"):
        budget.put(cache, key, None, 10, "a")
    del cache["removed"]
    list(budget.sweep())
    assert list(cache) == ["idle", "used", "replaced"]
    budget.put(cache, "replaced", None, 10, "a")
    list(budget.sweep())
    assert list(cache) == ["used", "replaced"]
    assert budget.size_bytes == 20


def test_cache_may_change_while_a_sweep_pauses():
    budget, cache = CacheBudget(10_000), {}
    for number in range(1000):
        budget.put(cache, number, None, 1)
    list(budget.sweep())
    for _ in budget.sweep():
        budget.clear()
        budget.put(cache, 999, None, 1)
    assert list(cache) == [999]


def test_full_group_evicts_from_the_largest_owner_on_the_side_that_exceeds_its_half():
    first, second, cache = CacheBudget(4000), CacheBudget(4000), {}
    group = CacheGroup(1000, first, second)
    first.put(cache, "root", None, 450)
    first.put(cache, "small tenant", None, 100, "a")
    for number in range(100):
        second.put(cache, ("large tenant", number), None, 50, "b")
        assert group.size_bytes <= 1000
    assert {"root", "small tenant"} < cache.keys()
    for number in range(100):
        second.put(cache, number, None, 50)
        assert group.size_bytes <= 1000
    assert {"small tenant", 99} < cache.keys()


def test_entry_that_exceeds_the_group_stays_only_until_the_next_insertion():
    budget, cache = CacheBudget(8000), {}
    CacheGroup(1000, budget)
    budget.put(cache, "root", None, 100)
    budget.put(cache, "large", None, 2000, "a")
    assert list(cache) == ["root", "large"]
    budget.put(cache, "other", None, 100, "b")
    assert list(cache) == ["root", "other"]
