import asyncio

from support.harness.node import running_node

from strongroom_node.expiration.key_scan import PAGE_SIZE
from strongroom_node.runtime.gauges import UsageCollector
from strongroom_node.runtime.usage_breakdown import TOKEN_PAGE_SIZE, scan_breakdown
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.telemetry.settings import MetricsSettings


def read_gauge(metrics, name, label):
    points = (point for family in metrics.iter_readings() if family.name == name for point in family.points)
    return {dict(point.labels)[label]: point.value for point in points}


async def test_secrets_are_counted_by_mount_and_only_while_the_node_is_active():
    async with running_node() as node:
        for version in "12":
            await node.request("update", f"sys/mounts/v{version}", type="kv", options={"version": version})
            for name in ("a", "a", "a/b"):
                await node.request("update", f"v{version}/data/{name}", data={"a": "b"})
        metrics = Metrics()
        await UsageCollector(node.core, metrics).refresh_gauges()
        assert read_gauge(metrics, "secret.kv.count", "mount_point").items() >= {("v1/", 2), ("v2/", 2)}
        await node.core.seal_manager.seal()
        assert not read_gauge(metrics, "secret.kv.count", "mount_point")


async def test_token_gauges_keep_their_largest_series():
    async with running_node() as node:
        for number in range(3):
            await node.token("common", "shared", f"own-{number}", ttl="1h")
        metrics = Metrics(MetricsSettings(series_max=2))
        await UsageCollector(node.core, metrics).refresh_gauges()
        assert read_gauge(metrics, "token.count.by_policy", "policy") == {"common": 3, "shared": 3}
        assert read_gauge(metrics, "token.count.by_ttl", "creation_ttl") == {"1h": 3, "+Inf": 1}
        assert read_gauge(metrics, "token.count.by_auth", "auth_method") == {"token": 4}


async def test_scan_yields_after_each_page_and_skips_corrupt_tokens():
    page_count = 4
    async with running_node() as node:
        await node.request("update", "sys/mounts/many", type="kv")
        scope = node.core.components.scope
        mount = node.core.components.mounts.get("many/")
        for prefix, page_size in ((f"{mount.storage_prefix}unversioned/", PAGE_SIZE), ("token/id/", TOKEN_PAGE_SIZE)):
            with scope.view(prefix).transaction() as tx:
                for number in range(page_count * page_size):
                    tx.put(str(number), b"{}")
            await tx.commit()
        scan = asyncio.create_task(scan_breakdown(scope, {mount.path: mount}, 1))
        turn_count = 0
        while not scan.done():
            turn_count += 1
            await asyncio.sleep(0)
        assert turn_count > 2 * page_count
        assert [reading.value for reading in scan.result()] == [page_count * PAGE_SIZE, 1, 1, 1]
