"""Which snapshots of two sites a primary descends from."""

import pytest
from support.harness.raft_node import Body

from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


async def save(site) -> bytes:
    return b"".join([chunk async for chunk in site.core.cluster.snapshot_services.snapshots.open_stream()])


async def restore(site, archive: bytes, source) -> str:
    """Restore a snapshot of the site `source`. Another site's has its own root key, and so needs `-force`."""
    response = await site.request("update", SNAPSHOT + "-force" * (source is not site), upload=Body(archive))
    if source is not site:
        await site.pair.until(lambda: site.store.barrier.is_sealed)
        site.node.share = source.share
        await site.unseal()
    return " ".join(response.warnings)


@pytest.mark.parametrize("is_before_election", [False, True])
@pytest.mark.parametrize("name", ["east", "west"])
async def test_snapshot_of_either_site_keeps_credentials_after_a_switchover(pair, name, is_before_election):
    east, west, source = pair.east, pair.west, getattr(pair, name)
    token = (await east.request("update", "auth/token/create", policies=["default"])).auth.client_token
    await pair.link()
    archive = await save(source)
    if is_before_election:
        await east.stop()
        await east.start()
    await east.request("update", "auth/token/revoke", body={"token": token})
    await pair.converge(east, west)
    await east.dr("primary/demote")
    await west.dr("secondary/promote")
    cluster_id = west.core.components.settings.cluster_id()
    assert "on hold" not in await restore(west, archive, source)
    await west.expect_error("read", "auth/token/lookup-self", token=token)
    assert west.core.components.settings.cluster_id() == cluster_id


async def test_snapshot_with_writes_that_a_promotion_lost_needs_exact(pair):
    east, west = pair.east, pair.west
    await pair.link()
    shipped = await save(east)
    await east.request("update", "kv/data/a", data={"a": "shipped"})
    await pair.converge(east, west)
    operation_token = await west.generate_operation_token()
    await pair.partition()
    await east.request("update", "kv/data/a", data={"a": "lost"})
    lost = await save(east)
    await west.dr("secondary/promote", force=True, dr_operation_token=operation_token)
    for number in range(60):
        await west.request("update", "kv/data/a", data={"a": number})
    with pytest.raises(BadRequest, match="does not descend"):
        await restore(west, lost, east)
    assert "on hold" not in await restore(west, shipped, east)
