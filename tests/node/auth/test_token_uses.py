"""No auth method accepts a use limit together with a mount that issues only batch tokens."""

import pytest
from msgspec.structs import replace
from support.harness.node import running_node
from support.samples.certificates import SampleCA

from strongroom_node.auth import approle
from strongroom_node.auth.registry import BUILTIN
from strongroom_node.sdk.errors import BadRequest

JWT_ROLE = ("role/a", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "a"})
RECORDS = {
    "approle": ("role/a", {}),
    "aws": ("role/a", {"auth_type": "ec2", "bound_ami_id": "ami-1"}),
    "azure": ("role/a", {"bound_group_ids": "a"}),
    "cert": ("certs/a", {"certificate": SampleCA().pem}),
    "gcp": ("role/a", {"type": "gce", "bound_projects": "a"}),
    "github": ("config", {"organization": "a", "organization_id": 1, "base_url": "http://127.0.0.1:1"}),
    "jwt": JWT_ROLE,
    "kubernetes": ("role/a", {"bound_service_account_names": "a", "bound_service_account_namespaces": "a"}),
    "ldap": ("config", {"url": "ldap://127.0.0.1:1"}),
    "oidc": JWT_ROLE,
    "okta": ("config", {"org_name": "a"}),
    "radius": ("config", {"host": "127.0.0.1", "secret": "a"}),
    "userpass": ("users/a", {"password_hash": "$2b$10$" + "a" * 53}),
}


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def list_rejected_paths(node):
    components = node.core.components
    mount = components.mounts.get("auth/m/")
    view = components.scope.view(mount.storage_prefix)
    checks = components.plugins.find_mount_type(mount).build_use_limit_checks(mount)
    return [path for check in checks async for path, _ in check.iter_rejections(view)]


async def force_batch_tokens(node):
    """Store the token type without the API's validation, as a takeover does."""
    mount = node.core.components.mounts.get("auth/m/")
    await node.core.components.mounts.replace(mount, replace(mount, config=replace(mount.config, token_type="batch")))


@pytest.mark.parametrize("method", sorted(BUILTIN))
async def test_use_limit_and_batch_mount_are_rejected_in_either_order(node, method):
    path, fields = RECORDS[method]
    await node.request("update", "sys/auth/m", type=method, config={"token_type": "batch"})
    with pytest.raises(BadRequest, match="token_num_uses cannot apply"):
        await node.request("update", f"auth/m/{path}", "root", fields, token_num_uses=1)
    await node.request("update", "sys/auth/m/tune", token_type="default-batch")
    await node.request("update", f"auth/m/{path}", "root", fields, token_num_uses=1)
    for tune_path in ("sys/auth/m/tune", "sys/mounts/auth/m/tune"):
        with pytest.raises(BadRequest, match=f"token_num_uses of auth/m/{path},"):
            await node.request("update", tune_path, token_type="batch")
    assert await list_rejected_paths(node) == []
    await force_batch_tokens(node)
    assert await list_rejected_paths(node) == [path]
    await node.request("update", f"auth/m/{path}", "root", fields, token_num_uses=0)
    await node.request("update", "sys/auth/m/tune", token_type="service")
    await node.request("update", "sys/auth/m/tune", token_type="batch")


@pytest.mark.parametrize(
    ("method", "path", "field"), [("approle", "role/a/token-num-uses", "token_num_uses"), ("jwt", "role/a", "num_uses")]
)
async def test_use_limit_is_rejected_under_its_other_path_and_name(node, method, path, field):
    role_path, fields = RECORDS[method]
    await node.request("update", "sys/auth/m", type=method, config={"token_type": "batch"})
    await node.request("update", f"auth/m/{role_path}", "root", fields)
    with pytest.raises(BadRequest, match="token_num_uses cannot apply"):
        await node.request("update", f"auth/m/{path}", "root", fields | {field: 1})


async def test_tuning_in_a_namespace_names_the_first_roles_with_a_use_limit(node):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/auth/m", type="approle")
    for number in range(7):
        await node.request("update", f"team/auth/m/role/r{number}", token_num_uses=1)
    with pytest.raises(BadRequest, match="auth/m/role/r4 and 2 more,"):
        await node.request("update", "team/sys/auth/m/tune", token_type="batch")


async def test_stored_use_limit_on_a_batch_mount_blocks_no_login_tuning_or_rotation(node):
    await node.request("update", "sys/auth/m", type="approle")
    await node.request("update", "auth/m/role/a", token_num_uses=1)
    await force_batch_tokens(node)
    await node.request("update", "sys/auth/m/tune", token_type="batch", description="changed")
    await node.request("update", "auth/m/role/a/role-id", role_id="new")
    secret_id = (await node.request("update", "auth/m/role/a/secret-id")).data["secret_id"]
    response = await node.request("update", "auth/m/login", "", role_id="new", secret_id=secret_id)
    assert (response.auth.token_type, response.warnings) == ("batch", [])
    await node.request("update", "auth/m/role/a/secret-id/destroy", secret_id=secret_id)
    with pytest.raises(BadRequest, match="token_num_uses cannot apply"):
        await node.request("update", "auth/m/role/a", token_policies="other")
    await node.request("delete", "auth/m/role/a")


@pytest.mark.parametrize("field", ["token_period", "token_max_ttl", "token_explicit_max_ttl"])
async def test_batch_token_keeps_the_lifetime_limit_and_the_cidrs_of_its_role(node, field):
    await node.request("update", "sys/auth/m", type="approle", config={"token_type": "batch"})
    role = {"role_id": "a", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1", field: 60}
    await node.request("update", "auth/m/role/a", "root", role)
    token = (await node.request("update", "auth/m/login", "", role_id="a")).auth.client_token
    await node.request("read", "auth/token/lookup-self", token)
    await node.expect_error("read", "auth/token/lookup-self", token, address="192.0.2.1")
    node.time += 61
    await node.expect_error("read", "auth/token/lookup-self", token)


@pytest.mark.parametrize(("token_type", "num_uses", "warning_count"), [("batch", 1, 1), ("batch", 0, 0), ("", 1, 0)])
async def test_login_of_an_external_plugin_warns_of_a_lost_use_limit(
    node, monkeypatch, token_type, num_uses, warning_count
):
    await node.request("update", "sys/auth/m", type="approle")
    role = {"role_id": "a", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1", "token_num_uses": num_uses}
    await node.request("update", "auth/m/role/a", "root", role)
    components = node.core.components
    monkeypatch.setattr(components.plugins, "find_mount_type", lambda _mount: approle.ENGINE)
    mount = components.mounts.get("auth/m/")
    config = replace(mount.config, token_type=token_type)
    await components.mounts.replace(mount, replace(mount, is_external=True, config=config))
    assert len((await node.request("update", "auth/m/login", "", role_id="a")).warnings) == warning_count
