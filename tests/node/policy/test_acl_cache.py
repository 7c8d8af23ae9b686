"""The cache of compiled policies stays within its budget in bytes, and compiles large policies on a thread."""

import threading
import tracemalloc

import pytest
from support.harness.faults.pauses import gc_disabled
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node

from strongroom_node.policy import acl_cache
from strongroom_node.policy.acl_cache import ACLCache, PolicyCacheBudgets, PolicyNotCompiled, StoredPolicy
from strongroom_node.policy.builtin import DENY_ALL_TEXT
from strongroom_node.policy.table import RuleTable
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.names.canonical import PathCanonicalizer, fold_name

BUDGET_BYTES = 1 << 20


def build_policy(pattern, count, body='capabilities = ["read"]'):
    return "".join(f'path "{pattern.replace("N", str(number))}" {{ {body} }}\n' for number in range(count))


async def run_inline(work, *args):
    return work(*args)


def create_cache(texts, get_generation=int, offload=run_inline):
    """Return a tenant's cache whose share is `BUDGET_BYTES`."""
    budgets = PolicyCacheBudgets()
    budgets.policy_sets.bytes_max = 4 * BUDGET_BYTES

    def load_policies(names):
        return [StoredPolicy(name, texts[name]) for name in names if name in texts]

    return ACLCache(load_policies, get_generation, float, budgets, offload, "tenant")


def measure_retained_bytes(work):
    with gc_disabled():  # an evicted entry must not wait for the garbage collector
        tracemalloc.start()
        try:
            work()
            return tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()


def test_nonexistent_policy_names_reuse_the_cached_acl():
    texts, generation = {"long": build_policy("kN/+/x", 3)}, [0]
    cache = create_cache(texts, lambda: generation[0])
    acl = cache.get_acl(("long",))
    assert all(cache.get_acl(("long", f"absent-{number % 2}")) is acl for number in range(4))
    texts["absent-1"], generation[0] = build_policy("new", 1), 1
    assert cache.get_acl(("long", "absent-1")).capabilities("new") == ["read"]
    assert cache.get_acl(("long", "absent-0")) is acl
    del texts["absent-1"]
    generation[0] = 2
    assert cache.get_acl(("long",)) is acl
    assert cache.get_acl(("long", "absent-1")) is acl


@pytest.mark.integration
@pytest.mark.parametrize(
    "text",
    [
        build_policy("N", 120),
        build_policy("N*", 120),
        build_policy("kN" + "/+" * 120, 30),
        build_policy("+" + "/xN" * 40, 20),
        build_policy("N", 15, "allowed_parameters = {" + "".join(f"p{number} = []\n" for number in range(10)) + "}"),
    ],
    ids=["exact", "prefix", "plus", "segments", "parameters"],
)
def test_cached_acls_of_distinct_policy_sets_stay_within_the_memory_budget(text):
    cache = create_cache({f"p{number}": text for number in range(14)})
    retained = measure_retained_bytes(lambda: [cache.get_acl((f"p{number}",)).is_root for number in range(14)])
    assert BUDGET_BYTES / 5 < retained < BUDGET_BYTES


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["entities", "denials", "spellings", "spellings of entities"])
def test_acls_derived_from_one_policy_set_stay_within_their_memory_limit(kind, monkeypatch):
    monkeypatch.setattr(acl_cache, "DERIVED_ACLS_BUDGET_BYTES_MIN", BUDGET_BYTES // 2)
    pattern = "+/N" if kind == "spellings" else "+/N/{{identity.entity.name}}"
    cache = create_cache({"p": build_policy(pattern, 20, 'capabilities = ["deny"]')})

    def use_cache():
        for number in range(120):
            identity = IdentityContext("e" if "spellings" in kind else f"e{number}", "*" if kind == "denials" else "x")
            acl = cache.get_acl(("p",), identity)
            if "spellings" in kind:
                acl.with_canonical_names(PathCanonicalizer(1, fold=fold_name, mount=f"m{number}/"))

    assert measure_retained_bytes(use_cache) < 0.6 * BUDGET_BYTES


async def test_acl_of_a_large_policy_set_is_cached_until_its_deny_all_policy_is_rewritten():
    texts = {"long": build_policy("kv/N", 500), "lost": DENY_ALL_TEXT}
    generation = [0]
    cache = create_cache(texts, lambda: generation[0])
    acl = await cache.precompile(("long", "lost"))
    assert acl.capabilities("kv/7") == ["deny"]
    assert cache.get_acl(("long", "lost"), inline=False) is acl
    texts["lost"] = build_policy("*", 1, 'capabilities = ["deny"]')
    generation[0] = 1
    assert cache.get_acl(("long", "lost")).capabilities("kv/7") == ["read"]


async def test_policy_that_changes_during_background_compilation_is_not_recompiled_on_the_event_loop():
    texts, generation = {"long": build_policy("old/N", 500)}, [0]

    async def change_and_run(work, *args):
        texts["long"], generation[0] = build_policy("new/N", 500), 1
        return work(*args)

    cache = create_cache(texts, lambda: generation[0], change_and_run)
    assert (await cache.precompile(("long",))).capabilities("old/7") == ["read"]
    with pytest.raises(PolicyNotCompiled):
        cache.get_acl(("long",), inline=False)
    assert (await cache.precompile(("long",))).capabilities("old/7") == ["deny"]


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_large_policy_is_compiled_for_a_case_insensitive_path_on_a_thread(prefix, monkeypatch):
    threads, compile_canonical = [], RuleTable.compile_canonical

    def record_thread(table, *args):
        if len(table.rules) > 400:
            threads.append(threading.current_thread().name)
        return compile_canonical(table, *args)

    monkeypatch.setattr(RuleTable, "compile_canonical", record_thread)
    async with running_node() as node:
        await create_namespaces(node, "a")
        token = await create_token(node, "", build_policy(prefix + "sys/policies/acl/DefaultN", 500).replace("t0", "t"))
        for _ in range(2):
            assert (await node.request("read", prefix + "sys/policies/acl/default", token)).data["name"] == "default"
    assert [name.partition("_")[0] for name in threads] == ["policy"]


@pytest.mark.parametrize("names", [("a", "b"), ("a", "missing", "b")])
def test_cached_acl_reflects_a_changed_policy_once_the_generation_advances(names):
    texts = {"a": build_policy("a", 1), "b": build_policy("b", 1)}
    generation = 0
    cache = create_cache(texts, lambda: generation)
    for text, capabilities in ((texts["b"], ["read"]), (build_policy("c", 1), ["deny"]), (texts["b"], ["read"])):
        texts["b"] = text
        generation += 1
        assert cache.get_acl(names).capabilities("b") == capabilities


def test_newly_created_deny_policy_applies_even_if_the_cached_acl_was_revalidated_for_another_token():
    texts = {"a": build_policy("a", 1)}
    cache = create_cache(texts, texts.__len__)
    assert cache.get_acl(("a", "later")).capabilities("a") == ["read"]
    texts["later"] = build_policy("a", 1, 'capabilities = ["deny"]')
    assert cache.get_acl(("a",)).capabilities("a") == ["read"]
    assert cache.get_acl(("a", "later")).capabilities("a") == ["deny"]


async def test_policy_that_changes_during_its_compilation_is_not_cached_as_current():
    texts, generation = {"a": build_policy("a/N", 500)}, 0

    async def change_policy(work, *args):
        nonlocal generation
        texts["a"], generation = build_policy("b", 1), 1
        return work(*args)

    cache = create_cache(texts, lambda: generation, change_policy)
    await cache.precompile(("a",))
    assert cache.get_acl(("a",)).capabilities("a/0") == ["deny"]
