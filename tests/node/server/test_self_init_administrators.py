"""Which configurations leave a client that can administer a cluster without a root token."""

import pytest
import trustme
from support.harness.node import running_node

from strongroom_node.server.self_init.administrators import explain_lockout

EVERYTHING = 'path "*" { capabilities = ["update", "sudo"] }'
DENIAL = 'path "sys/*" { capabilities = ["deny"] }'
NO_SECRET_ID = {"bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.1/32"}


@pytest.fixture
async def cluster():
    """Yield a node with an auth method, a role without policies, and the policy `admin`."""
    async with running_node() as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/plain")
        await node.request("update", "sys/policies/acl/admin", policy=EVERYTHING)
        yield node


async def is_administrable(node, tokens=()):
    return not await explain_lockout(node.core.components, tokens, is_known=lambda _credential: True)


@pytest.mark.parametrize(
    ("policy", "is_enough"),
    [
        (EVERYTHING, True),
        (EVERYTHING + DENIAL, False),
        ('path "*" { capabilities = ["read", "list", "sudo"] }', False),
        ('path "sys/mounts/*" { capabilities = ["update"] }', False),
        ('path "sys/policies/acl/team-*" { capabilities = ["update"] }', True),
        ('path "sys/auth/*" { capabilities = ["update"] }', False),
        ('path "sys/auth/*" { capabilities = ["update", "sudo"] }', True),
        ('path "sys/rotate/recovery/init" { capabilities = ["update"] }', False),
        ('path "sys/rotate/recovery/init" { capabilities = ["update", "sudo"] }', True),
    ],
)
async def test_role_or_token_must_be_able_to_grant_access(cluster, policy, is_enough):
    await cluster.request("update", "sys/policies/acl/p", policy=policy)
    token = (await cluster.request("update", "auth/token/create", policies=["p"])).auth.client_token
    assert await is_administrable(cluster, [token]) is is_enough
    await cluster.request("update", "auth/approle/role/r", token_policies=["p"], **NO_SECRET_ID)
    assert await is_administrable(cluster) is is_enough


@pytest.mark.parametrize(
    ("path", "data"),
    [
        ("auth/approle/role/r", {"token_policies": ["admin", "root"], **NO_SECRET_ID}),
        ("auth/token/roles/r", {"allowed_policies": ["admin"]}),
        ("identity/entity", {"policies": ["admin"]}),
        ("identity/group", {"policies": ["admin"]}),
    ],
    ids=["role with root", "token role", "entity without alias", "empty group"],
)
async def test_holder_of_a_policy_that_no_login_leads_to_does_not_count(cluster, path, data):
    await cluster.request("update", path, **data)
    assert not await is_administrable(cluster)


ADMIN = {"token_policies": ["admin"]}
CONFIGS = {
    "azure": {"tenant_id": "t", "resource": "https://127.0.0.1/"},
    "github": {"organization": "o", "organization_id": 1, "base_url": "https://127.0.0.1/"},
    "kubernetes": {"kubernetes_host": "https://127.0.0.1", "disable_local_ca_jwt": True},
    "ldap": {"url": "ldap://127.0.0.1"},
    "oidc": {"jwt_validation_pubkeys": [trustme.CA().cert_pem.bytes().decode()]},
    "okta": {"org_name": "o"},
    "radius": {"host": "127.0.0.1", "secret": "s"},
}


@pytest.mark.parametrize(
    ("method", "path", "data"),
    [
        ("aws", "role/r", ADMIN | {"bound_iam_principal_arn": "arn:aws:iam::123456789012:*"}),
        ("azure", "role/r", ADMIN | {"bound_group_ids": "g"}),
        ("cert", "certs/c", ADMIN | {"certificate": trustme.CA().cert_pem.bytes().decode()}),
        ("gcp", "role/r", ADMIN | {"type": "iam", "bound_service_accounts": "a@shop.test"}),
        ("github", "map/teams/t", {"value": "admin"}),
        ("kubernetes", "role/r", ADMIN | {"bound_service_account_names": "a", "bound_service_account_namespaces": "a"}),
        ("ldap", "config", ADMIN | {"url": "ldap://127.0.0.1"}),
        ("ldap", "groups/g", {"policies": "admin"}),
        ("oidc", "role/r", ADMIN | {"user_claim": "sub", "allowed_redirect_uris": "http://localhost/"}),
        ("okta", "groups/g", {"policies": "admin"}),
        ("radius", "users/u", {"policies": "admin"}),
    ],
)
async def test_policies_are_found_in_every_built_in_auth_method_once_it_is_configured(cluster, method, path, data):
    await cluster.request("update", f"sys/auth/{method}", type=method)
    await cluster.request("update", f"auth/{method}/{path}", **data)
    if method in CONFIGS and path != "config":
        assert not await is_administrable(cluster)
        await cluster.request("update", f"auth/{method}/config", **CONFIGS[method])
    assert await is_administrable(cluster)


async def test_policy_that_expires_does_not_count(cluster):
    await cluster.request("update", "auth/approle/role/r", **ADMIN, **NO_SECRET_ID)
    await cluster.request("update", "sys/policies/acl/admin", policy=EVERYTHING, ttl="1h")
    assert not await is_administrable(cluster)


@pytest.mark.parametrize(("kind", "fields"), [("entity", {}), ("group", {"type": "external"})])
async def test_alias_on_an_unconfigured_mount_does_not_count(cluster, kind, fields):
    await cluster.request("update", "sys/auth/okta", type="okta")
    holder = await cluster.request("update", f"identity/{kind}", policies=["admin"], **fields)
    accessor = cluster.core.components.mounts.all()["auth/okta/"].accessor
    alias = {"name": "admins", "mount_accessor": accessor, "canonical_id": holder.data["id"]}
    await cluster.request("update", f"identity/{kind}-alias", **alias)
    assert not await is_administrable(cluster)


@pytest.mark.parametrize(("kind", "fields"), [("entity", {}), ("group", {"type": "external"})])
async def test_entity_or_group_with_an_alias_counts(cluster, kind, fields):
    holder = await cluster.request("update", f"identity/{kind}", policies=["admin"], **fields)
    accessor = cluster.core.components.mounts.all()["auth/approle/"].accessor
    alias = {"name": "admins", "mount_accessor": accessor, "canonical_id": holder.data["id"]}
    await cluster.request("update", f"identity/{kind}-alias", **alias)
    assert await is_administrable(cluster)


async def test_auth_plugin_counts_because_its_roles_cannot_be_read(cluster, monkeypatch):
    monkeypatch.setattr(cluster.core.components.plugins, "find_package", lambda _kind, _name: "a-package")
    assert await is_administrable(cluster)
