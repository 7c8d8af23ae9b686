"""An offboarding reaches the secondary site, and holds after its promotion."""

import pytest

from strongroom_node.sdk.errors import PermissionDenied

pytestmark = pytest.mark.integration


async def log_in_with_batch_token(site):
    await site.request("update", "auth/token/roles/people", allowed_entity_aliases=["*"], orphan=True)
    fields = {"entity_alias": "ann", "policies": ["default"], "type": "batch"}
    return (await site.request("update", "auth/token/create/people", **fields)).auth


async def test_batch_token_is_rejected_at_the_secondary_and_after_its_promotion(pair):
    ann = await log_in_with_batch_token(pair.east)
    await pair.link()
    assert await pair.west.read("auth/token/lookup-self", token=ann.client_token)
    await pair.east.request("update", f"sys/offboard/{ann.entity_id}")
    await pair.converge(pair.east, pair.west)
    with pytest.raises(PermissionDenied):
        await pair.west.read("auth/token/lookup-self", token=ann.client_token)
    await pair.partition()
    await pair.west.dr("secondary/promote", force=True)
    await pair.west.request("update", f"identity/entity/id/{ann.entity_id}", disabled=False)
    with pytest.raises(PermissionDenied):
        await pair.west.read("auth/token/lookup-self", token=ann.client_token)


async def test_lost_offboarding_is_reported_and_repeated_after_a_forced_promotion(pair):
    ann = await log_in_with_batch_token(pair.east)
    await pair.link()
    await pair.partition()
    await pair.east.request("update", f"sys/offboard/{ann.entity_id}")
    await pair.west.dr("secondary/promote", force=True)
    assert await pair.west.read("auth/token/lookup-self", token=ann.client_token)
    pair.is_partitioned = False
    await pair.until(lambda: pair.west.core.replication.store.state.merged_loss_report_id)
    changes = (await pair.west.read("sys/replication/dr/lost"))["changes"]
    assert f"sys/offboard/{ann.entity_id}" in [change["path"] for change in changes]
    assert (await pair.west.read(f"identity/entity/id/{ann.entity_id}"))["disabled"]
    await pair.west.request("update", f"identity/entity/id/{ann.entity_id}", disabled=False)
    with pytest.raises(PermissionDenied):
        await pair.west.read("auth/token/lookup-self", token=ann.client_token)
