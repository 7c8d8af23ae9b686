"""Each site archives its own log, whatever its role."""

import base64

import pytest
from support.fakes.object_store import MemoryObjectStore
from support.harness.clusters.log_archive import AUTO, SCHEDULE, read_state, recover, use_object_store

from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.core.ceremonies.stored_keys import StoredKeys

pytestmark = pytest.mark.integration


async def test_secondarys_timeline_ignores_an_idle_primary_and_survives_a_rotation_and_its_promotion(pair):
    east, west, bucket = pair.east, pair.west, MemoryObjectStore()
    use_object_store(west.node, bucket, is_manual=False)
    archives = west.cluster.snapshot_services.log_archives
    await pair.link()
    await west.request("update", f"{AUTO}/config/daily", **SCHEDULE)
    await pair.until(lambda: west.cluster.snapshot_services.auto_snapshots.get_status("daily").verified_result)
    await east.request("update", "sys/rotate")
    await east.write("kv/data/a", data={"site": "east"})
    await pair.converge(east, west)
    states = {west.store.applied_index: read_state(west.store.backend)}
    await archives.archive("daily")
    count = len(bucket.objects)
    assert await east.core.usage.flush()
    await pair.converge(east, west)
    await archives.archive("daily")
    assert len(bucket.objects) == count
    await east.dr("primary/demote")
    await west.dr("secondary/promote")
    await pair.until(lambda: "expiration" in west.core.duties and west.core.active_duties.is_running)
    await west.write("kv/data/a", data={"site": "west"})
    states[west.store.applied_index] = read_state(west.store.backend)
    await archives.archive("daily")
    unseal_key = base64.b64decode(west.share)
    for index, state in states.items():
        recovery = await recover(bucket, lambda get: StoredKeys(get).unwrap_with_shares(unseal_key), index=index)
        assert (recovery.state, bool(recovery.decrypt())) == (state, True)
    assert sum(name.endswith(".snap") for name in bucket.objects) == 1


async def test_each_site_has_its_own_drill_markers_and_result(pair):
    await pair.link()
    for site, other in ((pair.east, pair.west), (pair.west, pair.east)):
        assert (await site.request("read", "sys/drill/recovery")).data["latest"] is None
        marker_id = (await site.request("update", "sys/drill/recovery/marker")).data["id"]
        await site.request("update", "sys/drill/recovery", id=marker_id, recovered_with=["unseal keys"])
        await pair.converge(pair.east, pair.west)
        assert (await site.request("read", "sys/drill/recovery")).data["latest"]["passed"]
        assert not RecoveryDrillStore(other.store.barrier).has_marker(marker_id)
