"""Service principals and passwords last as long as their leases, whatever fails in between."""

import asyncio
import itertools
import math

import pytest
from structlog.testing import capture_logs
from support.fakes.azure.graph import ALL_APPLICATIONS, Password
from support.fakes.azure.tenant import TENANT, advance

from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected, SystemUnreachable, Unavailable

pytestmark = pytest.mark.integration


async def use_existing_application(mount, **fields):
    mount.azure.graph.permissions[mount.root.principal_id].add(ALL_APPLICATIONS)
    await mount.write_role(application_object_id=mount.existing.object_id, **fields)


async def write_role_of_kind(mount, kind):
    if kind == "password":
        await use_existing_application(mount)
    else:
        await mount.write_role(["Reader"], ["ops"], permanently_delete=True)


async def test_service_principal_has_its_azure_roles_and_groups_until_its_lease_expires(mount, azure):
    fields = {"ttl": 1800, "max_ttl": 2700, "tags": "team:web,a", "sign_in_audience": "PersonalMicrosoftAccount"}
    await mount.write_role(["reader", "Contributor"], ["ops"], **fields)
    lease = await mount.issue()
    assert mount.can_log_in(lease)
    assert mount.list_access(lease.data["client_id"]) == ["Contributor", "Reader", "ops"]
    (application,) = azure.graph.find("applications", appId=lease.data["client_id"], tags=["a", "team:web"])
    assert application.properties["displayName"].startswith("vault-")
    assert (lease.secret.ttl, application.passwords[0].expires_at) == (1800, mount.node.time + 2760)
    await mount.write_role(max_ttl="10h")
    await advance(mount.node, 1000)
    renewed = await mount.node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id)
    assert renewed.secret.ttl == 1700, "a renewal cannot outlast the password"
    await advance(mount.node, 1701)
    assert mount.describe_cloud() == mount.initial_state
    assert len(azure.graph.deleted) == 2


async def test_revoking_one_password_of_an_existing_application_leaves_the_others_valid(mount, azure):
    await use_existing_application(mount)
    azure.graph.concurrency_violations = 2
    first, *others = await asyncio.gather(*(mount.issue() for _ in range(3)))
    assert first.data["client_id"] == mount.existing.client_id
    azure.graph.concurrency_violations = 2
    await mount.revoke(first)
    assert [mount.can_log_in(lease) for lease in (first, *others)] == [False, True, True]
    await mount.node.request("delete", "sys/mounts/azure")
    assert mount.describe_cloud() == mount.initial_state


async def test_disabling_the_mount_purges_its_service_principals(mount, azure):
    await write_role_of_kind(mount, "principal")
    await mount.issue()
    await mount.node.request("delete", "sys/mounts/azure")
    assert (mount.describe_cloud(), azure.graph.deleted) == (mount.initial_state, {})


@pytest.mark.parametrize("kind", ["principal", "password", "persistent"])
async def test_credentials_are_issued_despite_replication_lag_and_throttling(mount, azure, kind):
    azure.lag_seconds, azure.throttle_every = 60, 3
    await write_role_of_kind(mount, kind)
    if kind == "persistent":
        await mount.write_role(persist_app=True)
    lease = await mount.issue()
    await advance(mount.node, 60)
    assert mount.can_log_in(lease)
    await mount.revoke(lease)
    await mount.node.request("delete", "azure/roles/app")
    await mount.assert_nothing_remains()
    assert not azure.graph.deleted


async def test_request_without_groups_waits_for_only_one_entra_replication_delay(mount, azure):
    await mount.write_role(["Reader", "Contributor"])
    azure.lag_seconds = 60
    await mount.issue()
    assert sum(azure.clock.sleeps) < 70


@pytest.mark.parametrize("kind", ["principal", "password"])
@pytest.mark.parametrize("is_after", [False, True], ids=["before", "after"])
@pytest.mark.parametrize("lag", [0, 60])
async def test_creation_interrupted_at_any_call_leaves_no_azure_objects(mount, azure, kind, is_after, lag):
    await write_role_of_kind(mount, kind)
    await mount.write_role(ttl=300)
    azure.lag_seconds = lag
    calls = ["PATCH", "POST .*/servicePrincipals", "PUT", "POST .*/members"] if kind == "principal" else []
    await mount.issue()
    attempts = {call: len(azure.find_requests(call)) for call in (*calls, "addPassword")}
    for call, count in attempts.items():
        # Skip the attempts that Azure rejects while the new objects replicate.
        azure.inject(call, is_after=is_after, skip=count - 1, times=math.inf)
        with pytest.raises(SystemUnreachable, match="closed the connection"):
            await mount.issue()
        azure.faults.clear()
        await mount.assert_nothing_remains()
        assert not azure.graph.deleted


@pytest.mark.parametrize("kind", ["principal", "password"])
@pytest.mark.parametrize("is_after", [False, True], ids=["before", "after"])
async def test_revocation_interrupted_at_any_call_leaves_no_azure_objects(mount, azure, kind, is_after):
    await write_role_of_kind(mount, kind)
    await mount.write_role(ttl=1000)
    for skip in itertools.count():
        await mount.issue()
        azure.lag_seconds = 60
        fault = azure.inject("graph|management", status=503, skip=skip, is_after=is_after, times=4)
        await advance(mount.node, 1001)
        azure.faults.clear()
        await mount.assert_nothing_remains()
        assert not azure.graph.deleted
        azure.lag_seconds = 0
        if not fault.hits:
            assert skip == (7 if kind == "principal" else 1)
            break


@pytest.mark.parametrize("kind", ["principal", "password"])
async def test_revocation_fails_until_the_new_credentials_have_replicated(mount, azure, kind):
    await write_role_of_kind(mount, kind)
    lease = await mount.issue()
    azure.lag_seconds = 60
    with pytest.raises(Unavailable, match="have not replicated in Azure yet"):
        await mount.revoke(lease)
    await advance(mount.node, 60)
    await mount.revoke(lease)
    await mount.assert_nothing_remains()


async def test_externally_deleted_objects_count_as_revoked(mount, azure):
    await mount.write_role(["Reader"], ["ops"])
    lease = await mount.issue()
    for key in azure.graph.objects.keys() - mount.initial_state[0].keys():
        del azure.graph.objects[key]
    await advance(mount.node, 121)
    await mount.revoke(lease)
    await mount.assert_nothing_remains()


async def test_revocation_and_role_update_succeed_if_the_group_member_was_removed_externally(mount):
    await mount.write_role(groups=["ops"])
    lease = await mount.issue()
    mount.groups["ops"].members.clear()
    await mount.revoke(lease)
    await mount.write_role(groups=["ops", "dev"], persist_app=True)
    mount.groups["ops"].members.clear()
    assert await mount.write_role(groups=["dev"]) is None
    await mount.node.request("delete", "azure/roles/app")
    await mount.assert_nothing_remains()


async def test_graph_errors_caused_by_replication_lag_are_retried(mount, azure):
    await mount.write_role(groups=["ops"])
    unknown_member = "The source resource object or one of the objects being referenced don't exist."
    azure.graph.replication_errors = {
        "$ref": azure.reject(400, "Request_BadRequest", unknown_member),
        "addPassword": azure.reject(403, "Authorization_RequestDenied", "Insufficient privileges."),
    }
    lease = await mount.issue()
    assert (mount.can_log_in(lease), mount.list_access(lease.data["client_id"])) == (True, ["ops"])
    assert not azure.graph.replication_errors


async def test_disabling_the_mount_reports_an_application_whose_deletion_is_unconfirmed(mount, azure):
    await mount.write_role(["Reader"], persist_app=True)
    azure.lag_seconds = 60
    with capture_logs() as logs:
        await mount.node.request("delete", "sys/mounts/azure")
    (error,) = (
        line["error"] for line in logs if line["event"] == "cannot delete the external objects of a disabled mount"
    )
    assert azure.find_requests("PATCH")[-1].json["displayName"] in error


async def test_revocation_does_not_delete_foreign_objects_with_the_same_name(mount, azure):
    await mount.write_role(["Reader"])
    azure.graph.permissions[mount.root.principal_id].add(ALL_APPLICATIONS)
    azure.inject("PATCH", is_after=True, times=math.inf)
    with pytest.raises(SystemUnreachable):
        await mount.issue()
    azure.faults.clear()
    name = azure.find_requests("PATCH")[0].json["displayName"]
    twin = azure.graph.add_application(name=name)
    await advance(mount.node, 201, 601)
    assert [item.id for item in azure.graph.find("applications", displayName=name)] == [twin.object_id]

    lease = await mount.issue()
    (ours,) = azure.graph.find("applications", appId=lease.data["client_id"])
    azure.graph.objects[twin.object_id].properties["uniqueName"] = azure.graph.objects.pop(ours.id).properties[
        "uniqueName"
    ]
    await advance(mount.node, 601)
    await mount.revoke(lease)
    assert twin.object_id in azure.graph.objects

    await use_existing_application(mount)
    lease, passwords = await mount.issue(), azure.graph.objects[mount.existing.object_id].passwords
    passwords.append(Password(passwords[-1].name, 0, 4e9, "foreign"))
    await mount.revoke(lease)
    assert [password.secret for password in passwords] == [mount.existing.client_secret, "foreign"]


@pytest.mark.parametrize("status", [403, 409])
async def test_failed_role_assignment_deletion_keeps_the_lease_but_disables_the_login(mount, azure, status):
    await mount.write_role(["Reader"], ["ops"])
    lease = await mount.issue()
    azure.inject("DELETE .*roleAssignments", status=status)
    with pytest.raises(RequestError, match="delete a role assignment"):
        await mount.revoke(lease)
    assert not mount.can_log_in(lease)
    await advance(mount.node, 121)
    await mount.revoke(lease)
    await mount.assert_nothing_remains()


async def test_revocation_fails_after_the_tenant_has_changed(mount, azure):
    await mount.write_role(["Reader"])
    lease = await mount.issue()
    await advance(mount.node, 700)
    azure.tenants.add("other.example")
    await mount.node.request("update", "azure/config", tenant_id="other.example")
    azure.inject("GET graph", status=404)
    with pytest.raises(RequestError, match=f"created in tenant {TENANT}"):
        await mount.revoke(lease)


async def test_rejected_creation_reports_its_cause_and_leaves_no_azure_objects(mount, azure):
    with pytest.raises(BadRequest, match="role 'app' does not exist"):
        await mount.issue()
    await mount.write_role(azure_roles=[{"role_name": "Reader", "scope": "/subscriptions/other"}])
    with pytest.raises(CloudError, match="assign a role: AuthorizationFailed"):
        await mount.issue()
    azure.graph.objects_max = 1
    with pytest.raises(BadRequest, match=r"Directory_QuotaExceeded.*permanently_delete"):
        await mount.issue()
    await use_existing_application(mount)
    azure.graph.passwords_max = 1
    with pytest.raises(BadRequest, match="maximum number of Application passwords reached"):
        await mount.issue()
    await mount.node.request("update", "azure/config", client_secret="expired")
    with pytest.raises(SystemRejected, match="Invalid client secret"):
        await mount.issue()
    await mount.configure()
    await mount.assert_nothing_remains()


async def test_outage_postpones_revocations_and_fails_requests_fast(mount, azure):
    await mount.write_role(["Reader"], ttl=60)
    await mount.issue()
    azure.is_down = True
    with pytest.raises(SystemUnreachable, match=r"graph.microsoft.com"):
        await mount.issue()
    with pytest.raises(SystemUnreachable, match="next retry in"):
        await mount.issue()
    await advance(mount.node, *[600] * 8)
    azure.is_down = False
    await mount.assert_nothing_remains()


async def test_environment_variables_take_precedence_and_the_nodes_identity_is_the_default(mount, azure, monkeypatch):
    await mount.write_role(["Reader"])
    identity = azure.run_on_vm()
    azure.graph.permissions[identity.principal_id] = azure.graph.permissions.pop(mount.root.principal_id)
    azure.arm.assign(identity, "User Access Administrator")
    monkeypatch.setenv("AZURE_CLIENT_ID", identity.client_id)
    response = await mount.node.request("update", "azure/config", client_secret="")
    assert response.warnings == ["client_id has no effect, because AZURE_CLIENT_ID is set in the server's environment"]
    assert mount.can_log_in(await mount.issue())


async def test_add_password_is_retried_after_a_503_concurrency_violation(mount, azure):
    await use_existing_application(mount)
    azure.inject("addPassword", response=azure.reject(503, "Directory_ConcurrencyViolation"), times=6)
    assert mount.can_log_in(await mount.issue())


@pytest.mark.parametrize(("status", "is_after"), [(503, False), (503, True), (None, True)])
@pytest.mark.parametrize(
    ("kind", "call"),
    [
        ("principal", "PATCH .*uniqueName"),
        ("principal", "POST .*/servicePrincipals"),
        ("principal", "addPassword"),
        ("password", "addPassword"),
    ],
)
async def test_creation_survives_a_server_error_and_leaves_no_duplicate(mount, azure, kind, call, status, is_after):
    await write_role_of_kind(mount, kind)
    azure.lag_seconds = 10
    fault = azure.inject(call, status=status, is_after=is_after)
    lease = await mount.issue()
    await advance(mount.node, 10)
    assert (fault.hits, mount.can_log_in(lease)) == (1, True)
    await mount.revoke(lease)
    assert mount.describe_cloud() == mount.initial_state


async def test_password_created_despite_a_503_is_deleted_when_the_retry_is_rejected(mount, azure):
    await use_existing_application(mount)
    azure.inject("addPassword", status=503, is_after=True)
    azure.inject("addPassword", status=403)
    with pytest.raises(SystemUnreachable, match="status 503; the retry failed"):
        await mount.issue()
    await mount.assert_nothing_remains()
