"""Which requests a quota counts, and how other processes load changed quotas."""

import asyncio

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import open_memory
from support.harness.node import running_node
from support.samples.crowds import put_all

from strongroom_node.quotas.bucket import RateLimit, RateLimitBuckets
from strongroom_node.quotas.store import QuotaConfig, QuotaStore
from strongroom_node.sdk.errors import NotFound, TooManyRequests
from strongroom_storage.view import StorageView


@pytest.mark.parametrize("setting", ["rate_limit_exempt_paths", "absolute_rate_limit_exempt_paths"])
async def test_exempt_path_is_a_prefix_only_if_it_ends_in_a_slash_or_a_glob(setting):
    async with running_node() as node:
        await node.request("update", "sys/quotas/config", **{setting: ["cubbyhole/a", "cubbyhole/b/", "cubbyhole/c*"]})
        await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1h", path="cubbyhole/")
        await node.expect_error("read", "cubbyhole/first")
        limited = [
            name
            for name in ("a", "ab", "a/x", "b", "b/x", "bx", "c", "cx")
            if isinstance(await node.expect_error("read", f"cubbyhole/{name}"), TooManyRequests)
        ]
        assert limited == ["ab", "a/x", "b", "bx"]
        assert isinstance(await node.expect_error("read", "cubbyhole/ab", address="10.0.0.2"), NotFound)


async def test_rewriting_a_quota_resets_its_counters():
    async with running_node() as node:
        for _ in range(3):  # only the first write causes a scan of all rules
            await node.request("update", "sys/quotas/rate-limit/q", rate=1, interval="1h", path="cubbyhole/")
            errors = [type(await node.expect_error("read", "cubbyhole/a")) for _ in range(2)]
            assert errors == [NotFound, TooManyRequests]


async def test_path_is_decided_if_a_quota_applies_to_it_or_it_is_exempt(stores):
    writer, reader = stores
    assert not reader.has_quota_or_exemption("", "secret/a")
    await writer.put(create_rule("a"))
    await writer.put(RateLimit(name="team", rate=1.0, path="team/"))
    await writer.put(RateLimit(name="role", rate=1.0, path="auth/approle/", role="web"))
    await writer.configure(QuotaConfig(rate_limit_exempt_paths=("kv/",), absolute_rate_limit_exempt_paths=("b/pki/",)))
    decided = [("", "secret/a"), ("team/", "pki/a"), ("b/", "kv/a"), ("b/", "pki/a")]
    undecided = [("", "secret/ab"), ("b/", "secret/a"), ("team/c/", "pki/a"), ("", "pki/a"), ("", "auth/approle/login")]
    assert [target for target in decided + undecided if reader.has_quota_or_exemption(*target)] == decided


def create_rule(name):
    return RateLimit(name=name, rate=1.0, path=f"secret/{name}")


@pytest.fixture
def stores(store):
    """Return the stores of two processes."""
    return [QuotaStore(store.barrier, lambda: 0.0, RateLimitBuckets()) for _ in range(2)]


async def load_first_rule(writer, reader):
    await writer.put(create_rule("first"))
    assert list(reader.list_names()) == ["first"]


async def test_recent_changes_are_loaded_without_a_scan(stores, monkeypatch):
    writer, reader = stores
    await load_first_rule(writer, reader)
    monkeypatch.delattr(StorageView, "load_records")
    await asyncio.gather(writer.put(create_rule("a")), writer.put(create_rule("b")), writer.delete("first"))
    await writer.configure(msgspec.structs.replace(reader.get_config(), rate_limit_exempt_paths=()))
    assert sorted(reader.list_names()) == ["a", "b"]
    assert reader.get_config().rate_limit_exempt_paths == ()
    assert reader.find_duplicate(msgspec.structs.replace(create_rule("a"), name="other")).name == "a"
    assert reader.find_duplicate(msgspec.structs.replace(create_rule("first"), name="other")) is None


@pytest.mark.parametrize("count", [64, 65])
async def test_process_that_missed_many_changes_loads_them_all(stores, count):
    writer, reader = stores
    await load_first_rule(writer, reader)
    await asyncio.gather(*(writer.put(create_rule(str(number))) for number in range(count)))
    assert len(reader.list_names()) == count + 1


async def test_quota_written_without_a_change_record_is_still_loaded(stores, store):
    writer, reader = stores
    await load_first_rule(writer, reader)
    await put_all(store.barrier.view("sys/quota/rate-limit/"), [("raw", msgspec.msgpack.encode(create_rule("raw")))])
    await writer.put(create_rule("last"))
    assert sorted(reader.list_names()) == ["first", "last", "raw"]


async def test_all_quotas_are_reloaded_after_a_snapshot_restore(stores, store):
    writer, reader = stores
    await load_first_rule(writer, reader)
    view = store.barrier.view("sys/quota/rate-limit/")
    await asyncio.gather(put_all(view, [("raw", msgspec.msgpack.encode(create_rule("raw")))]), writer.delete("first"))
    store.barrier.on_store_replaced()
    assert list(reader.list_names()) == ["raw"]


@pytest.fixture
async def store():
    store = await open_memory(FakeClock())
    yield store
    await store.close()
