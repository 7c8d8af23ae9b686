"""`sys/leases/`: behavior that the conformance recordings do not cover."""

import pytest
from support.harness.node import running_node

from strongroom_node.sdk import errors
from strongroom_node.system.leases import PATHS

pytestmark = pytest.mark.integration


async def create_token(node, *policies):
    """Create a token with these policies and `default`."""
    return (await node.request("update", "auth/token/create", policies=["default", *policies])).auth.client_token


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def login(node, user="ann"):
    auth = (await node.request("update", f"auth/up/login/{user}", "", password="p")).auth
    return auth.client_token


@pytest.fixture
async def users(node):
    await node.request("update", "sys/auth/up", type="userpass")
    for user in ("ann", "anna"):
        await node.request("update", f"auth/up/users/{user}", password="p", token_ttl="1h")
    return node


async def find_lease_id(node, user="ann"):
    return (
        f"auth/up/login/{user}/"
        + (await node.request("list", f"sys/leases/lookup/auth/up/login/{user}")).data["keys"][0]
    )


async def test_lookup_of_a_login_lease_returns_its_times(users):
    await login(users)
    lease_id = await find_lease_id(users)
    users.time += 600
    data = (await users.request("update", "sys/leases/lookup", lease_id=lease_id)).data
    assert data == {
        "id": lease_id,
        "path": "auth/up/login/ann",
        "issue_time": "2023-11-14T22:13:20Z",
        "expire_time": "2023-11-14T23:13:20Z",
        "last_renewal": None,
        "renewable": True,
        "ttl": 3000,
    }


async def test_revoke_prefix_matches_whole_segments(users):
    ann, anna = await login(users), await login(users, "anna")
    await users.request("update", "sys/leases/revoke-prefix/auth/up/login/ann")
    assert isinstance(await users.expect_error("read", "auth/token/lookup-self", ann), errors.PermissionDenied)
    await users.request("read", "auth/token/lookup-self", anna)
    await users.request("update", "sys/revoke-prefix/auth/up", sync=False)
    assert isinstance(await users.expect_error("read", "auth/token/lookup-self", anna), errors.PermissionDenied)


@pytest.mark.parametrize("path", ["leases/revoke", "revoke", "leases/revoke/{0}", "revoke/{0}"])
async def test_every_revoke_path_revokes_the_lease(users, path):
    token = await login(users)
    lease_id = await find_lease_id(users)
    data = {} if "{" in path else {"lease_id": lease_id}
    await users.request("update", "sys/" + path.format(lease_id), **data)
    assert isinstance(await users.expect_error("read", "auth/token/lookup-self", token), errors.PermissionDenied)


@pytest.mark.parametrize("path", ["leases/renew", "renew", "leases/renew/{0}", "renew/{0}"])
async def test_lease_renewal_rejects_a_token_lease(users, path):
    await login(users)
    lease_id = await find_lease_id(users)
    data = {} if "{" in path else {"lease_id": lease_id}
    error = await users.expect_error("update", "sys/" + path.format(lease_id), **data)
    assert error.messages == ("tokens cannot be renewed through this endpoint",)


async def test_prefix_revocation_and_listing_need_sudo(users):
    await users.policy("p", 'path "sys/*" { capabilities = ["create", "read", "update", "list"] }')
    token = await create_token(users, "p")
    for operation, path in (
        ("update", "sys/leases/revoke-prefix/auth/up"),
        ("update", "sys/leases/revoke-force/auth/up"),
        ("update", "sys/revoke-prefix/auth/up"),
        ("list", "sys/leases/lookup/auth/up"),
        ("list", "sys/leases/lookup"),
        ("read", "sys/leases"),
    ):
        assert isinstance(await users.expect_error(operation, path, token), errors.PolicyDenied)
    error = await users.expect_error("update", "sys/leases/lookup", token, lease_id="x/y")
    assert error.messages == ("invalid lease",)


async def test_irrevocable_lease_listing_validates_its_limit_and_type(node):
    assert (await node.request("read", "sys/leases", type="irrevocable")).data == {"lease_count": 0, "leases": []}
    assert (await node.request("read", "sys/leases", type="irrevocable", limit="none")).data["leases"] == []
    for limit in ("x", "-1", "0", "9" * 20):
        error = await node.expect_error("read", "sys/leases", type="irrevocable", limit=limit)
        assert error.messages == ("invalid 'limit' value",)
    assert isinstance(await node.expect_error("read", "sys/leases/count"), errors.NotFound)


def test_every_lease_path_has_help_text():
    assert all(path.help for path in PATHS)


async def test_prefix_in_the_query_is_authorized_like_one_in_the_path(users):
    await login(users)
    everything = 'path "sys/leases/lookup*" { capabilities = ["list", "sudo"] }'
    await users.policy("p", everything + 'path "sys/leases/lookup/auth/up/*" { capabilities = ["deny"] }')
    await users.policy("all", everything)
    token, other = await users.token("p"), await users.token("all")
    for prefix in ("auth/up/login/ann", "auth/up/login/ann/", "auth/up/"):
        for path, query in ((f"sys/leases/lookup/{prefix}", {}), ("sys/leases/lookup", {"prefix": prefix})):
            assert isinstance(await users.expect_error("list", path, token, **query), errors.PermissionDenied)
            assert (await users.request("list", path, other, **query)).data["keys"]
    assert (await users.request("list", "sys/leases/lookup", token, prefix="auth")).data["keys"]


@pytest.mark.parametrize("path", ["sys/leases/revoke/auth/up/login/anna/x", "sys/revoke/auth/up/login/anna/x"])
async def test_lease_id_in_the_body_cannot_override_the_authorized_path(users, path):
    token, lease_id = await login(users), await find_lease_id(users)
    prefix = path.removesuffix("x")
    await users.policy("anna", f'path "{prefix}*" {{ capabilities = ["update"] }}')
    await users.request("update", path, await users.token("anna"), lease_id=lease_id)
    await users.request("read", "auth/token/lookup-self", token)


async def test_lease_lookup_with_a_prefix_parameter_needs_sudo_on_the_path_with_that_prefix(users):
    await login(users)
    rules = 'path "sys/leases/lookup*" { capabilities = ["list", "sudo"] }'
    await users.policy("p", rules + 'path "sys/leases/lookup/auth/up/*" { capabilities = ["list"] }')
    token = await users.token("p")
    assert (await users.request("list", "sys/leases/lookup", token, prefix="auth")).data["keys"]
    error = await users.expect_error("list", "sys/leases/lookup", token, prefix="auth/up")
    assert isinstance(error, errors.PermissionDenied)
