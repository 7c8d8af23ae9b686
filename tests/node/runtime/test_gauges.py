import asyncio

from support.fakes.kms import FakeKMS
from support.harness.node import START, running_node
from support.harness.polling import wait_until
from support.samples.seal_sets import combine_seals

from strongroom_cluster.store import open_store
from strongroom_node.assembly import create_core
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.development import set_up_development
from strongroom_node.runtime import gauges
from strongroom_node.runtime.core import Core
from strongroom_node.runtime.gauges import LeaseExpiryHistogram, UsageCollector, collect_readings_without_scan
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.telemetry.settings import MetricsSettings
from strongroom_storage.seal.errors import SealUnavailable


def index_by_name(metric_readings):
    return {(reading.name, reading.labels): reading.value for reading in metric_readings}


async def test_usage_gauges_count_tokens_leases_and_entities():
    async with running_node() as node:
        for _ in range(3):
            await node.token("default", ttl="1h")
        await node.request("update", "identity/entity", name="bob")
        usage = UsageCollector(node.core, Metrics(MetricsSettings()))
        await usage.refresh_gauges()
        readings = {reading.name: reading.value for reading in usage.readings}
        assert readings["token.count"] == 4
        assert readings["expire.num_leases"] >= 3
        assert readings["expire.num_irrevocable_leases"] == 0
        assert readings["identity.num_entities"] == 1
        assert sum(reading.value for reading in usage.readings if reading.name.endswith("by_expiration")) == 3


async def test_usage_gauges_exist_only_while_the_node_is_active_and_return_without_waiting_a_period(monkeypatch):
    monkeypatch.setattr(gauges, "FIRST_SCAN_DELAY_SECONDS", 0)
    monkeypatch.setattr(gauges, "INTERVAL_SECONDS", 0.001)
    async with running_node() as node, asyncio.TaskGroup() as tasks:
        metrics = Metrics()
        usage = UsageCollector(node.core, metrics)
        task = tasks.create_task(usage.run())
        for token_count in (1, 2):
            await wait_until(lambda: usage.readings)
            assert index_by_name(usage.readings)["token.count", (("namespace", "root"),)] == token_count
            await node.token("default")
            with monkeypatch.context() as patch:
                patch.setattr(Core, "is_active", False)
                assert not list(metrics.iter_readings())
                await wait_until(lambda: not usage.readings)
        task.cancel()


async def test_inexpensive_gauges_report_the_state_without_a_scan():
    async with running_node() as node:
        readings = index_by_name(collect_readings_without_scan(node.core))
        assert readings["core.unsealed", ()] == 1
        assert readings["core.mount_table.num_entries", (("local", "true"), ("type", "logical"))] == 1
        assert readings["core.mount_table.num_entries", (("local", "false"), ("type", "auth"))] == 1
        assert readings["raft_storage.stats.applied_index", ()] > 0
        assert readings["barrier.estimated_encryptions", (("term", "1"),)] > 0
        await node.core.seal_manager.seal()
        sealed = index_by_name(collect_readings_without_scan(node.core))
        assert sealed["core.unsealed", ()] == 0
        assert all("mount_table" not in name for name, _ in sealed)


async def test_seal_unreachable_time_is_reported_only_with_auto_unseal():
    async with running_node() as node:
        assert ("seal.unreachable.time", ()) not in index_by_name(collect_readings_without_scan(node.core))
    kms = FakeKMS()
    core = create_core(open_store(None), kms.seal(), CoreConfig(dev_root_token="root"))
    await core.start()
    await set_up_development(core.seal_manager, core.components)
    assert index_by_name(collect_readings_without_scan(core))["seal.unreachable.time", ()] == 0
    kms.failure = SealUnavailable("gone")
    await core.seal_manager.health_monitor.check_health()
    assert index_by_name(collect_readings_without_scan(core))["seal.unreachable.time", ()] > 0
    await core.stop()


async def test_each_seal_reports_its_health_and_its_copy():
    other = FakeKMS("other")
    core = create_core(open_store(None), combine_seals(FakeKMS("main"), other), CoreConfig(dev_root_token="root"))
    await core.start()
    await set_up_development(core.seal_manager, core.components)
    other.failure = SealUnavailable("gone")
    await core.seal_manager.health_monitor.check_health()
    readings = index_by_name(collect_readings_without_scan(core))
    await core.stop()
    assert [readings["seal.healthy", (("seal_wrapper_name", name),)] for name in ("main", "other")] == [1, 0]
    assert readings["seal.wrapped", (("seal_wrapper_name", "other"),)] == 1
    assert (readings["seal.root_key_copies", ()], readings["seal.unreachable.time", ()]) == (2, 0)


async def test_refreshing_usage_gauges_while_sealed_keeps_their_previous_values():
    async with running_node() as node:
        usage = UsageCollector(node.core, Metrics())
        await usage.refresh_gauges()
        previous = usage.readings
        await node.core.seal_manager.seal()
        await usage.refresh_gauges()
        assert usage.readings is previous


def test_leases_are_bucketed_by_their_hour_of_expiry():
    histogram = LeaseExpiryHistogram(lambda: START, 3600.0, 2)
    expiry_times = [START - 100_000, START + 1, START + 3600, START + 7200, START + 1e7]
    histogram.add(f"{int(expiry * 1000):016x}/lease" for expiry in expiry_times)
    assert [(reading.labels[0][1], reading.value) for reading in histogram.readings()] == [
        ("2023-11-14 23:00:00 +0000 UTC", 2),
        ("2023-11-15 00:00:00 +0000 UTC", 1),
    ]
