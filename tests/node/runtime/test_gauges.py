from support.fakes.kms import FakeKMS
from support.harness.node import START, running_node

from strongroom_cluster.store import open_store
from strongroom_node.assembly import create_core
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.development import set_up_development
from strongroom_node.runtime.gauges import LeaseExpiryHistogram, UsageCollector, collect_cheap_readings
from strongroom_node.telemetry.metrics import Metrics, MetricsSettings
from strongroom_storage.seal.errors import SealUnavailable


def by_name(readings):
    return {(reading.name, reading.labels): reading.value for reading in readings}


async def test_everything_is_counted():
    async with running_node() as node:
        for _ in range(3):
            await node.token("default", ttl="1h")
        await node.request("update", "identity/entity", name="bob")
        metrics = Metrics(MetricsSettings())
        await UsageCollector(node.core, metrics).count()
        found = {reading.name: reading.value for reading in metrics.usage}
        assert found["token.count"] == 4
        assert found["expire.num_leases"] >= 3
        assert found["expire.num_irrevocable_leases"] == 0
        assert found["identity.num_entities"] == 1
        assert sum(reading.value for reading in metrics.usage if reading.name.endswith("by_expiration")) == 3


async def test_cheap_readings_tell_the_state_without_a_scan():
    async with running_node() as node:
        found = by_name(collect_cheap_readings(node.core))
        assert found["core.unsealed", ()] == 1
        assert found["core.mount_table.num_entries", (("local", "true"), ("type", "logical"))] == 1
        assert found["core.mount_table.num_entries", (("local", "false"), ("type", "auth"))] == 1
        assert found["raft_storage.stats.applied_index", ()] > 0
        assert found["barrier.estimated_encryptions", (("term", "1"),)] > 0
        await node.core.seal_manager.seal()
        sealed = by_name(collect_cheap_readings(node.core))
        assert sealed["core.unsealed", ()] == 0
        assert all("mount_table" not in name for name, _ in sealed)


async def test_only_a_seal_that_opens_by_itself_can_be_unreachable():
    async with running_node() as node:
        assert ("seal.unreachable.time", ()) not in by_name(collect_cheap_readings(node.core))
    service = FakeKMS()
    core = create_core(open_store(None), service.seal(), CoreConfig(dev_root_token="root"))
    await core.start()
    await set_up_development(core.seal_manager, core.components)
    assert by_name(collect_cheap_readings(core))["seal.unreachable.time", ()] == 0
    service.failure = SealUnavailable("gone")
    await core.seal_manager.watch.check_health()
    assert by_name(collect_cheap_readings(core))["seal.unreachable.time", ()] > 0
    await core.stop()


async def test_a_seal_while_counting_keeps_what_was_known():
    async with running_node() as node:
        metrics = Metrics()
        usage = UsageCollector(node.core, metrics)
        await usage.count()
        known = metrics.usage
        await node.core.seal_manager.seal()
        await usage.count()
        assert metrics.usage is known


def test_leases_fall_into_the_hour_in_which_they_end():
    ends = LeaseExpiryHistogram(lambda: START, 3600.0, 2)
    due = [START - 100_000, START + 1, START + 3600, START + 7200, START + 1e7]
    ends.add(f"{int(at * 1000):016x}/lease" for at in due)
    assert [(reading.labels[0][1], reading.value) for reading in ends.readings()] == [
        ("2023-11-14 23:00:00 +0000 UTC", 2),
        ("2023-11-15 00:00:00 +0000 UTC", 1),
    ]
