"""On hold after a takeover, no path, task or revocation of this engine changes Azure."""

from support.harness.hold import activate, try_everything_on_hold, try_own_credential

from strongroom_node.sdk.errors import ClusterOnHold


async def test_azure_is_not_modified_during_the_takeover_hold(mount):
    node = mount.node
    await mount.write_role(["Reader"], ["ops"], persist_app=True)
    await node.request("update", "azure/config", rotation_period="24h")
    lease = await mount.issue()
    before, records = mount.describe_cloud(), node.core.components.router.find("azure/").engine.view
    applications = records.list_changes("application/", None)[1]
    bodies = {
        "roles/existing": {"application_object_id": mount.existing.object_id},
        "roles/app": {"azure_groups": "[]"},
    }
    rejected = await try_everything_on_hold(node, "azure/", [lease], bodies)
    assert {path for path, _ in rejected} == {"roles/app", "rotate-root"}
    assert isinstance(await node.expect_error("delete", "azure/roles/app"), ClusterOnHold)
    await node.request("delete", "azure/roles/existing")
    assert mount.describe_cloud() == before
    assert records.list_changes("application/", applications)[0] == [], "no cleanup follows a rejected request"
    await try_own_credential(node, "read", "azure/creds/app")
    assert mount.describe_cloud() == before
    await activate(node)
    assert mount.describe_cloud() != before
