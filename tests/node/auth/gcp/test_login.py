"""Logins and renewals against a fake GCP that enforces the permissions that Vault documents."""

import pytest
from joserfc import jwt
from support.fakes.gcp import PROJECT
from support.fakes.gcp.iam import SigningKey
from support.fakes.gcp.mounts import running_gcp_node
from support.harness.clients.external_groups import create_external_group, list_identity_policies
from support.harness.node import delete_without_tombstone

from strongroom_node.auth.gcp import login
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable

pytestmark = pytest.mark.integration

DOCUMENTED_PERMISSIONS = [
    *("iam.serviceAccounts.get", "iam.serviceAccountKeys.get", "compute.instances.get", "compute.instanceGroups.list"),
    "resourcemanager.projects.get",
]


@pytest.fixture
def root_account(gcp):
    return gcp.iam.add_account("strongroom", DOCUMENTED_PERMISSIONS)


@pytest.fixture
def web(gcp):
    return gcp.iam.add_account("web")


@pytest.fixture
def instance(gcp, web):
    return gcp.compute.add_instance("web-1", web, labels={"tier": "web"})


@pytest.fixture
async def node(gcp, root_account):
    async with running_gcp_node(gcp) as node:
        await node.request("update", "sys/auth/gcp", type="gcp")
        await node.request("update", "auth/gcp/config", credentials=gcp.iam.add_key(root_account).file)
        yield node


def build_claims(node, account, **changes):
    claims = {"sub": account.email, "aud": "http://vault/web", "exp": int(node.time) + 900} | changes
    return {name: value for name, value in claims.items() if value is not None}


def sign(node, account, **changes):
    return account.system_key.sign(build_claims(node, account, **changes))


async def write_role(node, **fields):
    await node.request("update", "auth/gcp/role/web", **{"token_policies": "web", "token_ttl": "1h", **fields})


async def log_in(node, token):
    return (await node.request("update", "auth/gcp/login", "", role="web", jwt=token)).auth


async def explain_rejection(node, token, kind=BadRequest):
    error = await node.expect_error("update", "auth/gcp/login", "", role="web", jwt=token)
    assert isinstance(error, kind), error
    return error.messages[0]


async def explain_failed_renewal(node, auth):
    return str(await node.expect_error("update", "auth/token/renew-self", auth.client_token))


async def read_alias(node, auth):
    return (await node.request("read", f"identity/entity/id/{auth.entity_id}")).data["aliases"][0]["name"]


async def test_a_service_account_logs_in_by_email_or_id_with_any_of_its_keys(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts=web.email, bound_projects=PROJECT)
    auth = await log_in(node, sign(node, web) + "\r\n")
    assert auth.policies == ["default", "web"]
    account = {"service_account_email": web.email, "service_account_id": web.unique_id}
    assert auth.metadata == {"role": "web", "project_id": PROJECT, **account}
    assert await read_alias(node, auth) == (await node.request("read", "auth/gcp/role/web")).data["role_id"]

    await node.request("update", "auth/gcp/config", iam_alias="unique_id", iam_metadata="role")
    token = gcp.iam.add_key(web).sign(build_claims(node, web, sub=web.unique_id, aud=["vault/web"]))
    auth = await log_in(node, token)
    assert (await read_alias(node, auth), auth.metadata) == (web.unique_id, {"role": "web"})
    web.keys.clear()
    assert "unable to get public key" in await explain_rejection(node, token)


async def test_invalid_claims_are_rejected_without_a_call_to_gcp(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts=web.email)
    cases = [
        ({"aud": None}, "audience"),
        ({"aud": "http://vault/web2"}, "audience"),
        ({"aud": ["vault/web", "other"]}, "audience"),
        ({"exp": None}, "(exp) claim is missing"),
        ({"exp": int(node.time) - 61}, "token is expired"),
        ({"nbf": int(node.time) + 300}, "not yet valid"),
        ({"sub": None}, "subject"),
        ({"sub": "../../certs"}, "subject"),
    ]
    for changes, cause in cases:
        assert cause in await explain_rejection(node, sign(node, web, **changes))
    assert "not a signed JWT" in await explain_rejection(node, "nonsense")
    assert not gcp.requests


async def test_only_a_short_lived_token_of_a_bound_account_is_accepted(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts=web.email)
    web2, claims = gcp.iam.add_account("web2"), build_claims(node, web)
    other_algorithm = jwt.encode({"alg": "PS256", "kid": web.system_key.id}, claims, web.system_key.jwk, ["PS256"])
    cases = [
        (sign(node, web2), "is not authorized for role"),
        (web2.system_key.sign(claims), "unable to get public key"),
        (SigningKey(material=1, id=web.system_key.id).sign(claims), "signature"),
        (other_algorithm, "RS256"),
        (sign(node, web, exp=int(node.time) + 1000), "expire within 900 seconds"),
        (sign(node, web, iss="https://accounts.google.com"), "no known key"),
    ]
    for token, cause in cases:
        assert cause in await explain_rejection(node, token)
    web.is_disabled = True
    assert "is disabled" in await explain_rejection(node, sign(node, web))


async def test_wildcard_service_account_allows_only_accounts_of_the_bound_projects(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts="*", bound_projects=PROJECT)
    assert await log_in(node, sign(node, web))
    foreign = gcp.iam.add_account("web", project=f"{PROJECT}2")
    assert "not in bound projects" in await explain_rejection(node, sign(node, foreign))
    await write_role(node, token_bound_cidrs="10.0.0.0/8")
    assert await explain_rejection(node, sign(node, web), PermissionDenied)


async def test_iam_role_accepts_an_instance_token_only_with_allow_gce_inference(node, gcp, web, instance):
    await write_role(node, type="iam", bound_service_accounts=web.unique_id)
    token = gcp.sign_identity_token(web, "http://vault/web", instance)
    auth = await log_in(node, token)
    await write_role(node, allow_gce_inference=False)
    assert "GCE inference" in await explain_rejection(node, token)
    assert "GCE inference" in await explain_failed_renewal(node, auth)


async def test_an_instance_logs_in_with_its_identity_token(node, gcp, web, instance):
    await write_role(node, type="gce", bound_projects=PROJECT, bound_labels="tier:web", add_group_aliases=True)
    await node.request("update", "auth/gcp/config", gce_alias="instance_id")
    accessor = (await node.request("read", "sys/auth/gcp")).data["accessor"]
    group = (await node.request("update", "identity/group", type="external", policies="folder")).data["id"]
    await node.request("update", "identity/group-alias", name="folder-22", mount_accessor=accessor, canonical_id=group)
    auth = await log_in(node, gcp.sign_identity_token(web, "https://vault.test:8200/vault/web", instance))
    assert auth.identity_policies == ["folder"]
    assert auth.metadata.items() >= {(name, str(value)) for name, value in instance.claims.items()}
    assert await read_alias(node, auth) == f"gce-{instance.id}"


async def test_gce_login_requires_a_valid_google_signed_token_of_a_running_instance(node, gcp, web, instance):
    await write_role(node, type="gce", bound_projects=PROJECT)
    cases = [
        (sign(node, web, google={"compute_engine": instance.claims}), "no known key"),
        (gcp.sign_identity_token(web, "vault/web"), "format=full"),
        (gcp.sign_identity_token(web, "vault/web2", instance), "audience"),
        (gcp.sign_identity_token(web, "vault/web", instance, iss="https://issuer.test"), "issuer"),
        (gcp.sign_identity_token(web, "vault/web", instance, exp=int(node.time) - 61), "expired"),
    ]
    for token, cause in cases:
        assert cause in await explain_rejection(node, token)
    token = gcp.sign_identity_token(web, "vault/web", instance)
    instance.status = "TERMINATED"
    assert "is not running" in await explain_rejection(node, token)
    gcp.compute.add_instance(instance.name, web)
    assert "has been replaced" in await explain_rejection(node, token)
    gcp.compute.instances.clear()
    assert "was not found" in await explain_rejection(node, token)


async def test_gce_role_bindings_reject_a_partial_match(node, gcp, web, instance):
    token = gcp.sign_identity_token(web, "vault/web", instance)
    cases = [
        ("bound_projects", PROJECT, "my", "bound projects"),
        ("bound_regions", "us-east1", "us-east", "bound regions"),
        ("bound_zones", f"projects/{PROJECT}/zones/us-east1-b", "us-east1-c", "bound zones"),
        ("bound_labels", "tier:web", "tier:web2", "bound label"),
        ("bound_service_accounts", web.email, "b" + web.email, "not authorized"),
    ]
    for field, allowed, other, cause in cases:
        await write_role(node, type="gce", **{field: other})
        assert cause in await explain_rejection(node, token)
        await write_role(node, **{field: allowed})
        assert await log_in(node, token)


async def test_instance_groups_are_searched_on_every_page(node, gcp, web, instance):
    gcp.page_size = 2
    others = [gcp.compute.add_instance(name, web) for name in ("web-10", "a-web-1", "db")]
    gcp.compute.groups = {(PROJECT, "us-east1-b", "zonal"): others, (PROJECT, "us-east1", "web"): [*others, instance]}
    token = gcp.sign_identity_token(web, "vault/web", instance)
    await write_role(
        node, type="gce", bound_projects=PROJECT, bound_regions="us-east1", bound_instance_groups="missing,zonal"
    )
    assert "not part of the bound instance groups" in await explain_rejection(node, token)
    await write_role(node, bound_instance_groups="missing,web")
    assert await log_in(node, token)
    others.append(instance)
    await write_role(node, bound_zones="us-east1-b", bound_instance_groups="zonal")
    assert await log_in(node, token)


async def test_instance_login_and_renewal_need_only_compute_instances_get(node, gcp, root_account, web, instance):
    root_account.permissions = ["compute.instances.get"]
    await write_role(node, type="gce", bound_service_accounts=web.email)
    auth = await log_in(node, gcp.sign_identity_token(web, "vault/web", instance))
    assert (await node.request("update", "auth/token/renew-self", auth.client_token)).auth.lease_duration == 3600


async def test_renewal_rechecks_the_instance_and_the_role(node, gcp, web, instance):
    await node.request("update", "auth/gcp/config", gce_metadata="")
    await write_role(node, type="gce", bound_projects=PROJECT, bound_labels="tier:web")
    auth = await log_in(node, gcp.sign_identity_token(web, "vault/web", instance))
    assert await node.request("update", "auth/token/renew-self", auth.client_token)
    gcp.iam.remove_account(web)
    assert "does not exist" in await explain_failed_renewal(node, auth)
    gcp.iam.add_account("web")
    assert "deleted and recreated" in await explain_failed_renewal(node, auth)
    instance.labels.clear()
    assert "bound label" in await explain_failed_renewal(node, auth)
    await write_role(node, token_policies="other")
    assert "policies have changed" in await explain_failed_renewal(node, auth)
    await delete_without_tombstone(node, "auth/gcp/", "role/web")
    assert "no longer exists" in await explain_failed_renewal(node, auth)


async def test_throttling_is_retried_and_an_outage_is_reported(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts=web.email, add_group_aliases=True)
    gcp.throttle_every = 3
    assert await log_in(node, sign(node, web))
    gcp.throttle_every = 1
    assert "throttled" in await explain_rejection(node, sign(node, web), SystemUnreachable)
    gcp.is_down = True
    assert "unreachable" in await explain_rejection(node, sign(node, web), SystemUnreachable)


async def test_custom_endpoints_replace_those_of_google(node, gcp, web):
    await write_role(node, type="iam", bound_service_accounts=web.email)
    for service in ("iam", "api"):
        await node.request(
            "update", "auth/gcp/config", custom_endpoint={service: f"https://{service}-vpc.p.googleapis.com"}
        )
        gcp.inject(f"{service}-vpc", status=403)
        assert "injected" in await explain_rejection(node, sign(node, web), Exception)


async def test_login_fails_if_the_role_changes_while_gcp_is_queried(node, web, monkeypatch):
    verify_token = login.verify_token

    async def change_role(*arguments):
        await write_role(node, token_policies="less")
        return await verify_token(*arguments)

    await write_role(node, type="iam", bound_service_accounts=web.email)
    monkeypatch.setattr(login, "verify_token", change_role)
    assert "changed during the login" in await explain_rejection(node, sign(node, web))


async def test_iam_token_is_not_renewed_if_its_role_is_recreated_as_a_gce_role(node, web):
    await write_role(node, type="iam", bound_service_accounts=web.email)
    auth = await log_in(node, sign(node, web))
    await delete_without_tombstone(node, "auth/gcp/", "role/web")
    await write_role(node, type="gce", bound_projects=PROJECT, bound_zones="us-east1-b")
    assert "no longer exists" in await explain_failed_renewal(node, auth)


@pytest.mark.parametrize("metadata", ["default", "project_id"])
@pytest.mark.parametrize("is_renewal", [False, True])
async def test_role_without_group_aliases_sheds_no_restriction(node, web, metadata, is_renewal):
    await node.request("update", "auth/gcp/config", iam_alias="unique_id", iam_metadata=metadata)
    await write_role(node, type="iam", bound_service_accounts=web.email)
    await node.request(
        "update",
        "auth/gcp/role/all",
        type="iam",
        bound_service_accounts="*",
        bound_projects=PROJECT,
        add_group_aliases=True,
    )
    for name, capability in (("folder-22", "deny"), (f"project-{PROJECT}", "read")):
        await create_external_group(node, "gcp", name)
        await node.request("update", f"sys/policies/acl/{name}", policy=f'path "a" {{capabilities = ["{capability}"]}}')
    auth = await log_in(node, sign(node, web))
    await node.request("update", "auth/gcp/login", "", role="all", jwt=sign(node, web, aud="vault/all"))
    assert len(await list_identity_policies(node, auth)) == 2
    if is_renewal:
        await node.request("update", "auth/token/renew-self", auth.client_token)
    else:
        await log_in(node, sign(node, web))
    assert await list_identity_policies(node, auth) == ["folder-22"]
    await node.request("update", "identity/group/name/folder-22", policies=f"folder-22,project-{PROJECT}")
    assert 'log in with the role "all"' in await explain_rejection(node, sign(node, web), PermissionDenied)


async def test_deleting_the_role_ends_its_tokens(node, web):
    await write_role(node, type="iam", bound_service_accounts=web.email)
    auth = await log_in(node, sign(node, web))
    await node.request("delete", "auth/gcp/role/web")
    assert "invalid token" in await explain_failed_renewal(node, auth)
