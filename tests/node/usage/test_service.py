"""A node counts its requests, stores the counters, and merges and expires them."""

import asyncio
from collections import Counter

import pytest
from support.harness.node import running_node

from strongroom_node.usage import counting, store
from strongroom_node.usage.rollup import DAY, HOUR
from strongroom_node.usage.totals import ANONYMOUS, PathKind
from strongroom_storage.errors import CommitUnknown, LogBusy


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "secret/data/db", data={"password": "marked"})
        yield running


async def load_totals(node):
    await node.core.usage.flush()
    return (await node.core.components.usage.counters.load(0, iter)).totals


async def count_requests(node):
    counts = Counter()
    for key, total in (await load_totals(node)).items():
        counts[key.operation, key.path + "*" * (key.kind is not PathKind.EXACT), key.is_allowed] += total.requests
    return counts


async def test_requests_are_counted_by_path_operation_and_decision(node):
    await node.policy("app", 'path "secret/data/db" { capabilities = ["read"] }')
    token = await node.token("app")
    for _ in range(3):
        await node.request("read", "secret/data/db", token)
        await node.expect_error("delete", "secret/data/db", token)
    await node.expect_error("read", "secret/data/missing")
    counts = await count_requests(node)
    assert counts["read", "secret/data/db", True] == counts["delete", "secret/data/db", False] == 3
    assert counts["read", "secret/data/missing", True] == counts["create", "secret/data/db", True] == 1


async def test_usage_counters_contain_no_token_and_no_private_path_segment(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "cubbyhole/marked", value="marked")
    await node.expect_error("update", "auth/up/login/marked", "")
    await node.expect_error("read", "auth/token/lookup/marked")
    await node.expect_error("read", "marked/x")
    await node.expect_error("update", "sys/leases/renew/marked")
    await node.expect_error("read", "secret/data/marked", "marked-token")
    totals = await load_totals(node)
    assert "marked" not in repr(totals)
    assert {key.path for key in totals if key.caller == ANONYMOUS} == {"auth/up/login/", "secret/data/"}


async def test_full_counter_table_aggregates_by_mount(node, monkeypatch):
    monkeypatch.setattr(counting, "COUNTERS_MAX", 4)
    for number in range(10):
        await node.expect_error("read", f"secret/data/{number}")
    counts = await count_requests(node)
    assert counts["read", "secret/*", True] == 7
    assert counts.total() == 11


async def test_an_idle_node_writes_nothing(node):
    await node.core.usage.flush()
    await node.core.usage.maintain_namespaces()
    index = node.core.store.applied_index
    node.time += 40 * DAY
    await node.core.usage.flush()
    await node.core.usage.maintain_namespaces()
    assert node.core.store.applied_index == index


async def test_nothing_is_counted_or_stored_if_tracking_is_disabled():
    async with running_node(tracks_usage=False) as node:
        await node.expect_error("read", "secret/data/db")
        index = node.core.store.applied_index
        assert await load_totals(node) == {}
        assert node.core.store.applied_index == index


@pytest.mark.parametrize(("error", "expected"), [(LogBusy, 1), (CommitUnknown, 0)])
async def test_failed_counter_flush_is_retried_only_if_the_write_certainly_did_not_commit(
    node, monkeypatch, error, expected
):
    async def fail(_self, _counters):
        raise error("no")

    with monkeypatch.context() as patch:
        patch.setattr(store.CounterStore, "append", fail)
        assert not await node.core.usage.flush()
    assert (await count_requests(node)).total() == expected


@pytest.mark.integration
async def test_merging_counters_preserves_the_totals_and_old_daily_counters_expire(node):
    usage, view = node.core.components.usage, node.core.components.barrier.view("counters/requests/")
    for _ in range(4 * 10):
        await node.request("read", "secret/data/db")
        await node.core.usage.flush()
        node.time += 6 * HOUR
    before = await load_totals(node)
    _, *during = await asyncio.gather(
        node.core.usage.maintain_namespaces(), *(load_later(usage, turns) for turns in range(0, 120, 7))
    )
    assert all(table.totals == before for table in during)
    assert len(view.walk()) < 20
    last_read = node.time - 6 * HOUR
    node.time += 32 * DAY
    await node.request("read", "sys/mounts")
    await node.core.usage.flush()
    await node.core.usage.maintain_namespaces()
    assert len(view.walk()) == 1
    assert usage.last_reads.get(usage.resolve_secret("secret/data/db")) // DAY == last_read // DAY


async def load_later(usage, turns):
    for _ in range(turns):
        await asyncio.sleep(0)
    return await usage.counters.load(0, iter)


async def test_hourly_counters_above_the_size_limit_are_aggregated_by_mount(node, monkeypatch):
    monkeypatch.setattr(store, "PERIOD_BYTES_MAX", 0)
    await node.core.usage.flush()
    node.time += 3 * HOUR
    await node.core.usage.maintain_namespaces()
    assert await count_requests(node) == {("create", "secret/*", True): 1}


async def test_last_read_times_are_kept_only_for_existing_secrets(node):
    view = node.core.components.barrier.view("counters/reads/")
    await node.request("read", "secret/data/db")
    await node.expect_error("read", "secret/data/missing")
    for expected in (1, 0):
        await node.core.usage.flush()
        node.time += 31 * DAY
        await node.core.usage.maintain_namespaces()
        assert len(view.walk()) == expected
        await node.request("delete", "secret/metadata/db")
