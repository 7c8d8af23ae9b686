"""`CacheBudget`: limits in bytes, with a share for each tenant."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.cache_budget import CacheBudget

TENANTS = ["", "a", "b", "c", "d", "e"]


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
