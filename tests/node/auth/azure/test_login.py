"""Azure logins: the token, the role's bindings, and the resource in Resource Manager."""

import math

import pytest
from joserfc.jwk import RSAKey
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT
from support.harness.clients.external_groups import create_external_group, list_identity_policies
from support.harness.node import delete_without_tombstone

from strongroom_node.auth.azure import login
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable, UpstreamFailed

VM, SCALE_SET = "Microsoft.Compute/virtualMachines", "Microsoft.Compute/virtualMachineScaleSets"
READ_VMS, READ_SCALE_SETS = f"{VM}/*/read", f"{SCALE_SET}/*/read"
READ_IDENTITIES = "Microsoft.ManagedIdentity/userAssignedIdentities/*/read"
OTHER = "00000000-0000-4000-8000-000000000099"


@pytest.fixture
def permit(azure, application):
    def permit(*actions):
        azure.arm.define_role("Login", *actions)
        azure.arm.assign(application, "Login")

    return permit


@pytest.fixture
def vm(azure):
    return azure.add_resource("web", VM, "web")


async def write_role(node, **bindings):
    await node.request(
        "update", "auth/azure/role/App", **{"bound_service_principal_ids": "*", "policies": "app", **bindings}
    )


async def log_in(node, token, group="web", **fields):
    fields = {"subscription_id": SUBSCRIPTION, "resource_group_name": group, **fields}
    return (await node.request("update", "auth/azure/login", "", role="app", jwt=token, **fields)).auth


async def test_a_virtual_machine_logs_in_and_renews(node, azure, vm, permit):
    permit(READ_VMS)
    bindings = {"bound_subscription_ids": SUBSCRIPTION.upper(), "bound_resource_groups": "db,WEB"}
    await write_role(node, bound_service_principal_ids=vm.principal_id, bound_locations="westeurope", **bindings)
    auth = await log_in(node, azure.issue_token(vm) + "\n", vm_name="web")
    assert auth.policies == ["app", "default"]
    metadata = {"subscription_id": SUBSCRIPTION, "resource_group_name": "web", "vm_name": "web", "app_id": vm.client_id}
    assert auth.metadata == {**metadata, "role": "app"}
    (alias,) = (await node.request("read", f"identity/entity/id/{auth.entity_id}")).data["aliases"]
    assert (alias["name"], alias["metadata"]) == (vm.principal_id, metadata)
    await node.request("update", "auth/azure/role/app", token_ttl=60)
    assert (await node.request("update", "auth/token/renew-self", auth.client_token)).auth.lease_duration == 60
    await delete_without_tombstone(node, "auth/azure/", "role/app")
    assert "role no longer exists" in str(await node.expect_error("update", "auth/token/renew-self", auth.client_token))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"aud": "https://vault.azure.net"}, "invalid audience"),
        ({"aud": None}, "invalid audience"),
        ({"tenant": OTHER}, "issued by another tenant"),
        ({"iss": None}, "invalid issuer"),
        ({"iss": f"https://login.microsoftonline.com/{TENANT}/v2.0", "ver": "2.0"}, "v2.0 token"),
        ({"exp": 1_699_999_000}, "token is expired"),
        ({"exp": None}, "no expiration time"),
        ({"nbf": 1_700_001_000}, "not yet valid"),
        ({"oid": None}, "oid"),
        ({"oid": ""}, "oid"),
        ({"groups": "admins"}, "groups"),
    ],
)
async def test_an_invalid_token_is_rejected_with_its_cause(node, azure, vm, changes, message):
    await write_role(node, bound_resource_groups="web")
    with pytest.raises(BadRequest, match=message):
        await log_in(node, azure.issue_token(vm, **changes), vm_name="web")
    assert not azure.find_requests("management.azure.com")


@pytest.mark.integration
async def test_signing_keys_are_cached_and_refetched_after_a_key_rotation(node, azure, vm):
    await write_role(node)
    old_token = azure.issue_token(vm, "https://management.azure.com")
    await log_in(node, old_token)
    await log_in(node, old_token)
    assert len(azure.requests) == 2
    azure.signing_key = RSAKey.generate_key(2048, {"kid": "next"})
    azure.clock.advance(10)
    await log_in(node, azure.issue_token(vm))
    with pytest.raises(BadRequest, match="no known key"):
        await log_in(node, old_token)


async def test_login_enforces_bound_service_principals_groups_and_cidrs(node, azure, vm):
    accessor = (await node.request("read", "sys/auth")).data["azure/"]["accessor"]
    group = await node.request("update", "identity/group", name="ops", type="external", policies="ops")
    await node.request(
        "update", "identity/group-alias", name="g2", mount_accessor=accessor, canonical_id=group.data["id"]
    )
    await write_role(node, bound_group_ids="G1")
    assert (await log_in(node, azure.issue_token(vm, groups=["g1", "g2"]))).identity_policies == ["ops"]
    with pytest.raises(BadRequest, match="groups not authorized"):
        await log_in(node, azure.issue_token(vm, groups=["g2"]))
    await write_role(node, bound_service_principal_ids=OTHER)
    with pytest.raises(BadRequest, match="service principal not authorized"):
        await log_in(node, azure.issue_token(vm, groups=["g1"]))
    await write_role(node, token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(PermissionDenied):
        await log_in(node, azure.issue_token(vm, groups=["g1"]))


@pytest.mark.parametrize("both", ["", "*"])
async def test_role_that_matches_the_whole_tenant_rejects_every_login(node, azure, vm, both):
    bindings = {"bound_service_principal_ids": both, "bound_group_ids": both, "bound_resource_groups": "web"}
    assert "every login will fail" in (await node.request("update", "auth/azure/role/app", **bindings)).warnings[0]
    with pytest.raises(BadRequest, match="both cannot be empty"):
        await log_in(node, azure.issue_token(vm), vm_name="web")


@pytest.mark.parametrize("field", ["bound_service_principal_ids", "bound_group_ids"])
async def test_wildcard_without_another_binding_gets_a_warning(node, field):
    assert "guests" in (await node.request("update", "auth/azure/role/app", **{field: "*"})).warnings[0]
    assert await node.request("update", "auth/azure/role/app", bound_resource_groups="web") is None


async def test_a_login_reads_no_resource_outside_the_bound_resource_groups(node, azure, vm, permit):
    permit("*/read")
    await write_role(node, bound_resource_groups="web")
    azure.add_resource("payroll", "Microsoft.Web/sites", "exists")
    for name in ("exists", "missing"):
        resource_id = azure.arm.build_id("payroll", "Microsoft.Web/sites", name)
        with pytest.raises(BadRequest, match=r"^resource group not authorized$"):
            await log_in(node, azure.issue_token(vm), "payroll", resource_id=resource_id)
    assert not azure.find_requests("payroll")


async def test_login_metadata_omits_client_supplied_values_that_the_azure_token_does_not_confirm(node, azure, vm):
    await write_role(node)
    token = azure.issue_token(vm)
    assert "vm_name" not in (await log_in(node, token, vm_name="db")).metadata
    assert (await log_in(node, token, "payroll", vm_name="web")).metadata["resource_group_name"] == ""
    assert (await log_in(node, token, vm_name="web")).metadata["vm_name"] == "web"


@pytest.mark.parametrize(
    ("bindings", "actual", "named", "message"),
    [
        ({"bound_resource_groups": "web"}, ("web2", "web"), ("web2", "web"), "resource group not authorized"),
        ({"bound_resource_groups": "web"}, ("web2", "web"), ("web", "web"), "do not match vm_name"),
        ({"bound_resource_groups": "web"}, ("web", "web2"), ("web", "web"), "do not match vm_name"),
        ({"bound_resource_groups": "web"}, ("web2", "web"), ("web", ""), "neither token object id"),
        ({"bound_resource_groups": "web"}, ("web", "web2"), ("", "web2"), "resource_group_name are required"),
        ({"bound_resource_groups": "web"}, ("web", "web2"), ("..", "web2"), "invalid resource_group_name"),
        ({"bound_subscription_ids": OTHER}, ("web", "web2"), ("web", "web2"), "subscription not authorized"),
        ({"bound_locations": "eastus"}, ("web", "web2"), ("web", "web2"), "location not authorized"),
        ({"bound_scale_sets": "web"}, ("web", "web_1"), ("web", "web_1"), "requires the vmss_name"),
    ],
)
async def test_vm_outside_the_role_bindings_is_rejected(node, azure, permit, bindings, actual, named, message):
    permit(READ_VMS)
    identity = azure.add_user_identity("shared", "identity")  # also assigned to a machine that is allowed
    for group, name in (("web", "web"), actual):
        azure.add_resource(group, VM, name, user_identity=identity)
    await write_role(node, **bindings)
    token = azure.issue_token(identity, xms_az_rid=azure.arm.build_id(actual[0], VM, actual[1]))
    with pytest.raises(BadRequest, match=message):
        await log_in(node, token, named[0], vm_name=named[1])


async def test_token_of_a_deleted_vm_is_rejected_for_a_recreated_vm(node, azure, vm, permit):
    permit(READ_VMS)
    await write_role(node, bound_resource_groups="web")
    azure.add_resource("web", VM, "web")
    with pytest.raises(BadRequest, match="neither token object id nor token app id"):
        await log_in(node, azure.issue_token(vm), vm_name="web")


@pytest.mark.parametrize("is_flexible", [False, True])
async def test_a_scale_set_logs_in(node, azure, permit, is_flexible):
    permit(READ_SCALE_SETS, *([READ_IDENTITIES] if is_flexible else []))
    await write_role(node, bound_scale_sets="web")
    identity, tokens = azure.add_user_identity("shared", "identity"), {}
    for name in ("web", "web2", "web_2"):
        azure.add_resource("web", SCALE_SET, name, user_identity=identity, is_flexible=is_flexible)
        caller = (VM, f"{name}_f9ae3d85") if is_flexible else (SCALE_SET, name)
        tokens[name] = azure.issue_token(identity, xms_az_rid=azure.arm.build_id("web", *caller))
    assert (await log_in(node, tokens.pop("web"), vmss_name="web", vm_name="web_0")).metadata["vmss_name"] == "web"
    for name, token in tokens.items():
        with pytest.raises(BadRequest, match="scale set not authorized"):
            await log_in(node, token, vmss_name=name)
        with pytest.raises(BadRequest, match="do not match vmss_name"):
            await log_in(node, token, vmss_name="web")


async def test_non_vm_resource_logs_in_with_its_resource_id(node, azure, permit):
    permit("Microsoft.Web/sites/*/read")
    await write_role(node, bound_resource_groups="web", bound_locations="westeurope")
    for name in ("shop", "shop/slots/staging"):
        site = azure.add_resource("web", "Microsoft.Web/sites", name, location="West Europe")
        auth = await log_in(node, azure.issue_token(site), resource_id=site.resource_id)
        assert auth.metadata["resource_id"] == site.resource_id
    assert len(azure.find_requests("providers/Microsoft.Web$")) == 1
    assert azure.find_requests("sites/shop$")[0].query == {"api-version": "2024-04-01"}
    other = azure.add_resource("web2", "Microsoft.Web/sites", "shop")
    for group, resource_id, message in (
        ("web2", other.resource_id, "resource group not authorized"),
        ("web", other.resource_id, "does not match subscription_id and resource_group_name"),
        ("web", site.resource_id, "neither token object id"),
        ("web", azure.arm.build_id("web", "../..", "web2/providers/Microsoft.Web/sites/shop"), "not a valid name"),
        ("web", "https://example.com", "resource_id must be"),
    ):
        with pytest.raises(BadRequest, match=message):
            await log_in(node, azure.issue_token(other), group, resource_id=resource_id)


async def test_a_workload_identity_must_be_in_an_allowed_resource_group(node, azure, permit):
    permit(READ_IDENTITIES)
    azure.page_size = 1
    _, allowed, other = (azure.add_user_identity(*item) for item in (("web", "a"), ("web", "b"), ("web2", "b")))
    await write_role(node, bound_resource_groups="missing,web")
    assert (await log_in(node, azure.issue_token(allowed), "nodes")).metadata["resource_group_name"] == "web"
    with pytest.raises(BadRequest, match="resource group not authorized"):
        await log_in(node, azure.issue_token(other), "web2")
    await write_role(node, bound_locations="eastus")
    with pytest.raises(BadRequest, match="location not authorized"):
        await log_in(node, azure.issue_token(allowed))


async def test_azure_failures_are_reported_with_their_cause(node, azure, vm, permit):
    await write_role(node, bound_resource_groups="web")
    token, azure.is_down = azure.issue_token(vm), True
    with pytest.raises(UpstreamFailed, match=r"login.microsoftonline.com\) is unreachable"):
        await log_in(node, token, vm_name="web")
    azure.is_down = False
    azure.clock.advance(10)
    with pytest.raises(BadRequest, match=r"AuthorizationFailed.*virtualMachines/read"):
        await log_in(node, token, vm_name="web")
    permit(READ_VMS)
    azure.throttle_every = 3
    for _ in range(3):
        await log_in(node, token, vm_name="web")
    azure.throttle_every, azure.clock.sleeps = 0, []
    azure.inject("virtualMachines", status=429, times=math.inf)
    await node.request("update", "auth/azure/config", max_retries=4, retry_delay=1, max_retry_delay=5)
    config = (await node.request("read", "auth/azure/config")).data
    assert config["max_retry_delay"] == 5_000_000_000
    await node.request("update", "auth/azure/config", **config)
    with pytest.raises(SystemUnreachable, match="throttled"):
        await log_in(node, token, vm_name="web")
    assert azure.clock.sleeps == [1, 2, 4, 5]


async def test_environment_variables_supply_missing_settings(node, azure, vm, monkeypatch):
    await node.request("delete", "auth/azure/config")
    await write_role(node)
    with pytest.raises(BadRequest, match="tenant_id is required"):
        await log_in(node, azure.issue_token(vm))
    monkeypatch.setenv("AZURE_TENANT_ID", TENANT)
    monkeypatch.setenv("AZURE_AD_RESOURCE", "api://from-variable")
    await log_in(node, azure.issue_token(vm, "api://from-variable"))
    await node.request("update", "auth/azure/config", resource="api://configured")
    await log_in(node, azure.issue_token(vm, "api://configured"))


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("config", {"resource": ""}, "resource is required"),
        ("config", {"tenant_id": "a/b"}, "tenant_id must be"),
        ("config", {"environment": "AzureGermanCloud"}, "no cloud configuration"),
        ("config", {"identity_token_audience": "x"}, "identity_token_audience"),
        ("config", {"max_retries": 101}, "max_retries must be at most"),
        ("role/app", {"policies": "app"}, "must have at least one bound constraint"),
    ],
)
async def test_invalid_settings_are_rejected(node, path, fields, message):
    with pytest.raises(BadRequest, match=message):
        await node.request("update", f"auth/azure/{path}", **fields)


@pytest.mark.parametrize(("path", "fields"), [("role/app", {"policies": "less"}), ("config", {"resource": "api://b"})])
async def test_login_fails_if_its_settings_change_while_azure_is_queried(node, azure, vm, monkeypatch, path, fields):
    async def change_settings(_engine, _role, _claims, named):
        await node.request("update", f"auth/azure/{path}", **fields)
        return named

    await write_role(node, bound_resource_groups="web")
    monkeypatch.setattr(login, "verify_resource", change_settings)
    with pytest.raises(BadRequest, match="changed during the login"):
        await log_in(node, azure.issue_token(vm), vm_name="web")


async def test_a_workload_identity_does_not_satisfy_a_scale_set_binding(node, azure, permit):
    permit(READ_SCALE_SETS, READ_IDENTITIES)
    await write_role(node, bound_scale_sets="web")
    azure.add_resource("web", SCALE_SET, "web")
    unassigned = azure.add_user_identity("web", "identity")
    token = azure.issue_token(unassigned, xms_az_rid=azure.arm.build_id("web", SCALE_SET, "web"))
    with pytest.raises(BadRequest, match="neither token object id"):
        await log_in(node, token, vmss_name="web")


async def test_login_that_bound_groups_reject_changes_no_membership(node, azure, vm):
    await create_external_group(node, "azure", "g1")
    await write_role(node, bound_group_ids="g1")
    auth = await log_in(node, azure.issue_token(vm, groups=["g1"]))
    assert auth.identity_policies == ["g1"]
    with pytest.raises(BadRequest, match="groups not authorized"):
        await log_in(node, azure.issue_token(vm, groups=["g2"]))
    assert await list_identity_policies(node, auth) == ["g1"]


async def test_deleting_the_role_ends_its_tokens(node, azure, vm):
    await write_role(node, bound_service_principal_ids=vm.principal_id)
    auth = await log_in(node, azure.issue_token(vm))
    await node.request("delete", "auth/azure/role/app")
    assert "invalid token" in str(await node.expect_error("read", "auth/token/lookup-self", auth.client_token))
