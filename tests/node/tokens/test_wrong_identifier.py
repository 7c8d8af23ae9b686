"""A revocation that gets a live credential's other identifier fails, instead of reporting a success."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, NotFound

ROLE = "auth/approle/role/web"


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize(
    ("path", "field", "wrong", "right"),
    [("revoke", "token", "accessor", "client_token"), ("revoke-accessor", "accessor", "client_token", "accessor")],
)
async def test_token_is_not_reported_as_revoked_by_its_other_identifier(node, prefix, path, field, wrong, right):
    if prefix:
        await node.request("update", "sys/namespaces/team")
    auth = (await node.request("update", f"{prefix}auth/token/create", policies=["default"])).auth
    error = await node.expect_error("update", f"{prefix}auth/token/{path}", "root", {field: getattr(auth, wrong)})
    assert type(error) is BadRequest
    assert "nothing was revoked" in str(error)
    assert getattr(auth, wrong) not in str(error)
    for name in (right, right, wrong):
        await node.request("update", f"{prefix}auth/token/{path}", "root", {field: getattr(auth, name)})


async def test_secret_id_is_not_reported_as_destroyed_by_its_other_identifier(node):
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request("update", ROLE)
    data = (await node.request("update", f"{ROLE}/secret-id")).data
    secret_id, accessor = data["secret_id"], data["secret_id_accessor"]
    error = await node.expect_error("update", f"{ROLE}/secret-id/destroy", secret_id=accessor)
    assert "secret-id-accessor/destroy" in str(error)
    error = await node.expect_error("update", f"{ROLE}/secret-id-accessor/destroy", secret_id_accessor=secret_id)
    assert type(error) is NotFound
    for value in (secret_id, secret_id, accessor, "a/b", "x" * 1000):
        await node.request("update", f"{ROLE}/secret-id/destroy", secret_id=value)


@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize("prefix", ["auth/token/create/ci", "auth/token/create/ci/", "auth"])
async def test_prefix_of_leases_is_not_reported_as_a_revoked_lease(node, prefix, sync):
    await node.request("update", "auth/token/roles/ci")
    await node.request("update", "auth/token/create/ci", ttl="1h")
    assert "-prefix" in str(await node.expect_error("update", "sys/leases/revoke", lease_id=prefix, sync=sync))
    assert "-prefix" in str(await node.expect_error("update", f"sys/revoke/{prefix.rstrip('/')}", sync=sync))


@pytest.mark.parametrize("lease_id", ["auth/token/create/ci", "auth/token/creat", "a//b", "x" * 1000])
async def test_revocation_of_an_unknown_lease_succeeds(node, lease_id):
    await node.request("update", "auth/token/roles/ci")
    await node.request("update", "auth/token/create/ci", ttl="1h")
    await node.request("update", "sys/leases/revoke-prefix/auth/token/create/ci")
    await node.request("update", "sys/leases/revoke", lease_id=lease_id)
