"""`memoize` caches results within a budget in bytes."""

import contextvars

from strongroom_node.process import memo_budget
from strongroom_node.sdk import memo
from strongroom_node.sdk.namespace import CURRENT_NAMESPACE_ID
from strongroom_storage.cache_budget import CacheBudget


def test_memoized_calls_of_a_tenant_with_large_arguments_evict_only_its_own_cache_entries(monkeypatch):
    monkeypatch.setattr(memo_budget, "budget", CacheBudget(1 << 20))
    calls = []

    @memo.memoize
    def measure(name, text):
        calls.append(name)
        return len(text)

    def call_as_tenant():
        CURRENT_NAMESPACE_ID.set("tenant")
        return [measure(name, "x" * 10_000) for name in "abbcdefgha"]

    assert measure("root", "x") == 1
    assert contextvars.copy_context().run(call_as_tenant) == [10_000] * 10
    assert measure("root", "x") == 1
    assert calls == ["root", *"abcdefgha"]
