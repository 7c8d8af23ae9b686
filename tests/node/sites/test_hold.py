"""The hold after a takeover goes wherever the state goes, including a secondary site."""

import pytest
from support.harness.hold import start_hold

from strongroom_node.sdk.errors import ClusterOnHold

pytestmark = pytest.mark.integration


async def test_promoted_secondary_of_a_migrated_cluster_stays_on_hold_until_it_is_activated(pair):
    await pair.east.request("update", "sys/mounts/db", type="accounts")
    await start_hold(pair.east)
    await pair.link()
    assert pair.west.core.build_health_status()["on_hold"]
    await pair.east.dr("primary/demote")
    await pair.west.dr("secondary/promote")
    await pair.until(lambda: "expiration" in pair.west.core.duties)
    assert isinstance(await pair.west.expect_error("read", "db/creds"), ClusterOnHold)
    await pair.west.request("update", "sys/takeover/activate")
    await pair.west.request("read", "db/creds")
