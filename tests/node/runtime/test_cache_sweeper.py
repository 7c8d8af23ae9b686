"""Sweeps evict what was deleted or is unused, in the core process and in a worker, and keep what is in use."""

import asyncio
import gc
import weakref
from collections import Counter
from types import FunctionType, ModuleType
from unittest import mock

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.observers import MappedStore, Observer, fetch_response
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_node.policy.acl import PolicySet
from strongroom_node.policy.template import IdentityContext
from strongroom_node.process import memo_budget
from strongroom_node.runtime import cache_sweeper
from strongroom_node.runtime.cache_sweeper import CacheSweeper
from strongroom_node.sdk.memo import memoize

pytestmark = pytest.mark.integration

READ_ALL = 'path "*" { capabilities = ["read"] }'


@pytest.fixture
async def node(tmp_path):
    clock = FakeClock()
    async with running_raft_node(tmp_path, now=clock) as node:
        node.clock = clock
        node.sweeper = CacheSweeper(node.core.namespaces, node.cluster.evict_old_entries)
        await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        yield node


async def sweep_twice(*sweepers):
    for sweeper in sweepers * 2:
        await sweeper.sweep()


def iter_reachable(root):
    """Yield the objects that `root` keeps alive, except through modules, classes and functions."""
    seen, pending = {}, [root]
    while pending:
        value = pending.pop()
        if id(value) not in seen and not isinstance(value, ModuleType | type | FunctionType):
            seen[id(value)] = value
            yield value
            pending += msgspec.structs.astuple(value) if isinstance(value, msgspec.Struct) else gc.get_referents(value)


def is_in_memory(root, text):
    return any(
        text in value if isinstance(value, str) else text.encode() in bytes(value)
        for value in iter_reachable(root)
        if isinstance(value, str | bytes | msgspec.Raw)
    )


async def create_token(node, *policies, **fields):
    return (await node.request("update", "auth/token/create", policies=list(policies), **fields)).auth.client_token


async def log_in(node, name):
    """Return the token of a new entity, which has the `default` policy with its templates."""
    await node.request("update", "auth/token/roles/any", allowed_entity_aliases=["*"])
    response = await node.request("update", "auth/token/create/any", entity_alias=name, policies=["default"])
    return response.auth


async def test_record_of_a_deleted_secret_does_not_stay_decrypted_in_an_audited_node(node):
    await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
    await node.request("update", "kv/data/a", data={"value": "1"})
    await node.request("update", "kv/metadata/a", custom_metadata={"note": "top-secret"})
    await node.request("read", "kv/data/a")
    await node.request("delete", "kv/metadata/a")
    assert is_in_memory(node.core, "top-secret")
    await sweep_twice(node.sweeper)
    assert not is_in_memory(node.core, "top-secret")


async def test_entries_in_use_are_not_decoded_or_compiled_again(node):
    await node.request("update", "kv/data/a", data={"value": "1"})
    await node.request("update", "sys/policies/acl/default", policy=READ_ALL + 'path "{{identity.entity.id}}" {}')
    auth = await log_in(node, "alice")
    await node.request("read", "kv/data/a", token=auth.client_token)
    resolved = node.core.components.identity.resolve(auth.entity_id)
    records = node.store.barrier.record_cache.entries
    secrets = {path: entry[3] for path, entry in records.items() if path.endswith("/a")}
    assert secrets
    with mock.patch.object(PolicySet, "compile_acl", side_effect=AssertionError):
        for _ in range(4):
            await node.sweeper.sweep()
            await node.request("read", "kv/data/a", token=auth.client_token)
    assert all(records[path][3] is value for path, value in secrets.items())
    assert node.core.components.identity.resolve(auth.entity_id) is resolved


async def test_acl_of_an_idle_caller_is_evicted_while_others_use_the_same_policies(node):
    await node.request("update", "sys/policies/acl/default", policy=READ_ALL + 'path "{{identity.entity.id}}" {}')
    idle, busy = await log_in(node, "idle"), await log_in(node, "busy")
    await node.request("read", "sys/mounts", token=idle.client_token)

    def list_entity_ids():
        return {value.id for value in iter_reachable(node.core) if isinstance(value, IdentityContext)}

    assert idle.entity_id in list_entity_ids()
    for _ in range(2):
        await node.request("read", "sys/mounts", token=busy.client_token)
        await node.sweeper.sweep()
    assert list_entity_ids() == {busy.entity_id}


async def test_deleted_issuer_is_not_retained_by_ocsp_responses(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    engine = node.core.components.router.find("pki/").engine
    engine.ocsp_cache[b"request"] = "a response and its issuer"
    await node.sweeper.sweep()
    assert not engine.ocsp_cache


async def test_abandoned_lookup_table_of_a_scan_is_evicted_by_the_second_sweep(node):
    scans = node.core.components.router.find("sys/").engine.scans
    scans.cache_lookup_table("cursor", {"a": "b"})
    await node.sweeper.sweep()
    assert scans.pop_lookup_table("cursor")
    scans.cache_lookup_table("cursor", {"a": "b"})
    await sweep_twice(node.sweeper)
    assert scans.pop_lookup_table("cursor") is None


async def test_sealed_node_is_swept(node):
    await node.request("update", "sys/policies/acl/a", policy='path "a-private-name" {}' + READ_ALL)
    await node.request("read", "sys/mounts", token=await create_token(node, "a"))
    await node.request("update", "sys/seal")
    await wait_until(lambda: node.store.barrier.is_sealed)
    await sweep_twice(node.sweeper)
    assert not is_in_memory(node.core.components.node.policy_budgets, "a-private-name")


async def test_objects_in_memory_stay_level_while_the_data_is_constant(node):
    worker = await Observer(node.core, MappedStore(node.store.shared_backend)).start()
    worker_sweeper = CacheSweeper(worker.namespaces)

    async def churn(name):
        await node.request("update", f"sys/policies/acl/{name}", policy=f"# {name}\n{READ_ALL}")
        await node.request("update", f"sys/namespaces/{name}")
        token = await create_token(node, name, ttl="30s")
        for namespace in ("", f"{name}/"):
            await node.request("update", f"{namespace}sys/mounts/m{name}", type="kv")
            await node.request("update", f"{namespace}m{name}/a", value=name)
            await node.request("read", f"{namespace}m{name}/a", token=token)
            status, _ = await fetch_response(worker.dispatcher, "read", f"{namespace}m{name}/a", {}, token, "127.0.0.1")
            assert status == 200
        await node.request("delete", f"sys/mounts/m{name}")
        await node.request("delete", f"sys/policies/acl/{name}")
        await node.request("delete", f"sys/namespaces/{name}")
        await wait_until(lambda: node.core.namespaces.store.get_child("root", name) is None)

    counts = []
    for period in range(6):
        for number in range(2):
            await churn(f"n{period}{number}")
        node.clock.advance(cache_sweeper.SWEEP_INTERVAL_SECONDS)
        await worker.log.read_index()
        await node.sweeper.sweep()
        await worker_sweeper.sweep()
        assert worker.namespaces.open_count == 0
        if period in (2, 5):
            counts.append(Counter(type(value).__name__ for value in iter_reachable((node.core, worker))))
    growth = counts[1] - counts[0]
    assert not growth.keys() & {"NamespaceRuntime", "Route", "Mount", "PolicySet", "StoredPolicy", "ACL", "NestedACL"}
    journal = node.store.log.core.journal
    assert len(journal) < journal.last_index / 4
    await sweep_twice(node.sweeper, worker_sweeper)
    assert worker_sweeper.size_bytes < 10_000


async def test_caches_stay_within_the_memory_of_the_process(tmp_path):
    async with running_raft_node(tmp_path, cache_bytes=64_000) as node:
        CacheSweeper(node.core.namespaces)
        await node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        for number in range(30):
            await node.request("update", f"kv/data/{number}", data={"value": "1"})
            await node.request("read", f"kv/data/{number}")
        assert 32_000 < sum(budget.size_bytes for budget in node.core.components.node.list_cache_budgets()) < 64_000


async def test_running_sweeper_frees_memoized_results_and_reference_cycles(node, monkeypatch):
    class Result:
        def __init__(self, _argument):
            self.cycle = self

    monkeypatch.setattr(cache_sweeper, "SWEEP_INTERVAL_SECONDS", 0)
    result = weakref.ref(memoize(Result)("a"))
    assert memo_budget.budget.size_bytes
    task = asyncio.create_task(node.sweeper.run())
    try:
        await wait_until(lambda: result() is None)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
