"""The hold after a takeover goes wherever the state goes, including a secondary site."""

import time

import pytest
from support.harness.edge import build_listener
from support.harness.hold import start_hold
from support.harness.raft_node import Body
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node

from strongroom_node.sdk.errors import BadRequest, ClusterOnHold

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


async def test_secondary_follows_a_catch_up_and_its_renumbered_records_are_not_reused(pair, tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    east, west, source = pair.east, pair.west, LiveSource()
    source.write_secret("a", "old")
    await east.stop()
    async with held_node(source, source.save_snapshot(), tmp_path, time.time(), api_addr=east.address) as east.node:
        listener = build_listener(east.core, port=east.port)
        await listener.start()
        try:
            await pair.link()
            source.write_secret("a", "new")
            error = await west.expect_error("update", "sys/takeover/catch-up", upload=Body(source.save_snapshot()))
            assert isinstance(error, BadRequest)
            assert (await east.catch_up(source.save_snapshot()))["applied"]
            await pair.converge(east, west)
            await east.dr("primary/demote")
            await west.dr("secondary/promote")
        finally:
            await listener.drain(0)
    await pair.until(lambda: "expiration" in west.core.duties)
    data = (await west.request("update", "sys/takeover/catch-up", upload=Body(source.save_snapshot()))).data
    assert (data["applied"], data["reused_records"]) == (True, 0)
