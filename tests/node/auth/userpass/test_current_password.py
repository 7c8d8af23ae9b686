"""A user who sets their own password must know the current one."""

import bcrypt
import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node

from strongroom_node.auth.userpass import users
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

ANN = "auth/userpass/users/ann"
ROUTES = [ANN, f"{ANN}/password", "auth/userpass/users/ANN/password"]
NEW_PASSWORDS = [{"password": "new"}, {"password_hash": bcrypt.hashpw(b"new", bcrypt.gensalt(5)).decode()}]
RULES = """
path "auth/userpass/users/*" { capabilities = ["create", "update"] }
path "auth/token/*" { capabilities = ["update"] }
"""


@pytest.fixture
async def node():
    async with running_node() as node:
        await node.request("update", "sys/auth/userpass", type="userpass")
        await node.policy("users", RULES)
        for name in ("ann", "bob"):
            await node.request("update", f"auth/userpass/users/{name}", password="old", token_policies="users")
        yield node


async def log_in(node, password="old", name="ann"):
    return (await node.request("update", f"auth/userpass/login/{name}", "", password=password)).auth


@pytest.mark.parametrize("fields", NEW_PASSWORDS, ids=["password", "hash"])
@pytest.mark.parametrize("path", ROUTES)
async def test_own_password_is_set_only_with_the_current_one(node, path, fields):
    token = (await log_in(node)).client_token
    for current, message in (("", "requires current_password"), ("wrong", "current_password is wrong")):
        with pytest.raises(BadRequest, match=message):
            await node.request("update", path, token, current_password=current, **fields)
    assert await log_in(node)
    await node.request("update", path, token, current_password="old", **fields)
    assert await log_in(node, "new")


@pytest.mark.parametrize("kind", ["child", "batch", "orphan", "other login", "login without its alias"])
async def test_every_token_of_the_user_needs_the_current_password(node, kind):
    auth = await log_in(node)
    token = auth.client_token
    if kind == "other login":
        await node.request("update", "sys/auth/other", type="userpass")
        await node.request("update", "auth/other/users/a", password="a", token_policies="users")
        accessor = node.core.components.mounts.get("auth/other/").accessor
        await node.request(
            "update", "identity/entity-alias", name="a", mount_accessor=accessor, canonical_id=auth.entity_id
        )
        token = (await node.request("update", "auth/other/login/a", "", password="a")).auth.client_token
    elif kind == "login without its alias":
        (alias,) = (await node.request("read", f"identity/entity/id/{auth.entity_id}")).data["aliases"]
        await node.request("delete", f"identity/entity-alias/id/{alias['id']}")
    else:
        path = "auth/token/create-orphan" if kind == "orphan" else "auth/token/create"
        token = (await node.request("update", path, token, type="batch" if kind == "batch" else "")).auth.client_token
    with pytest.raises(BadRequest, match="requires current_password"):
        await node.request("update", f"{ANN}/password", token, password="new")


async def test_other_users_sudo_and_other_fields_need_no_current_password(node):
    token = (await log_in(node)).client_token
    await node.request("update", ANN, token, token_ttl=60)
    await node.request("update", "auth/userpass/users/bob/password", token, password="new")
    await node.request("update", "sys/auth/other", type="userpass")
    await node.request("update", "auth/other/users/ann", password="a")
    await node.policy("users", 'path "auth/other/*" { capabilities = ["update"] }')
    await node.request("update", "auth/other/users/ann/password", token, password="new")
    await node.policy("users", 'path "auth/userpass/users/*" { capabilities = ["update", "sudo"] }')
    await node.request("update", f"{ANN}/password", token, password="new")
    assert await log_in(node, "new")


async def test_token_with_the_alias_of_a_missing_user_creates_it_without_a_current_password(node):
    auth = await log_in(node)
    (alias,) = (await node.request("read", f"identity/entity/id/{auth.entity_id}")).data["aliases"]
    await node.request("update", f"identity/entity-alias/id/{alias['id']}", name="carl")
    await node.request("update", "auth/userpass/users/carl", auth.client_token, password="new")
    assert await log_in(node, "new", "carl")


async def test_namesake_in_a_child_namespace_is_another_user(node):
    await create_namespaces(node, "team")
    await node.request("update", "team/sys/auth/userpass", type="userpass")
    await node.request("update", f"team/{ANN}", password="old")
    await node.policy("users", f'path "team/{ANN}/password" {{ capabilities = ["update"] }}')
    await node.request("update", f"team/{ANN}/password", (await log_in(node)).client_token, password="new")
    assert (await node.request("update", "team/auth/userpass/login/ann", "", password="new")).auth


async def test_wrong_current_passwords_lock_the_user_out(node):
    token = (await log_in(node)).client_token
    for _ in range(5):
        await node.expect_error("update", f"{ANN}/password", token, password="new", current_password="wrong")
    with pytest.raises(PermissionDenied, match="locked out"):
        await node.request("update", f"{ANN}/password", token, password="new", current_password="old")
    with pytest.raises(PermissionDenied):
        await log_in(node)


@pytest.mark.parametrize(
    ("constraint", "is_allowed"),
    [
        ("allowed_parameters = { password = [] }", True),
        ("denied_parameters = { password_hash = [] }", True),
        ("denied_parameters = { current_password = [] }", False),
    ],
)
async def test_policy_that_lists_parameters_allows_the_current_password_unless_it_denies_it(
    node, constraint, is_allowed
):
    await node.policy("users", f'path "{ANN}/password" {{\ncapabilities = ["update"]\n{constraint}\n}}')
    change = node.request(
        "update", f"{ANN}/password", (await log_in(node)).client_token, password="new", current_password="old"
    )
    if is_allowed:
        await change
        assert await log_in(node, "new")
    else:
        with pytest.raises(PermissionDenied):
            await change


@pytest.mark.parametrize("path", ROUTES[:2])
async def test_change_in_flight_does_not_undo_a_reset_by_an_administrator(node, monkeypatch, path):
    token = (await log_in(node)).client_token
    resolve_hash = users._resolve_password_hash

    async def reset_first(engine, request):
        monkeypatch.setattr(users, "_resolve_password_hash", resolve_hash)
        await node.request("update", ANN, password="reset")
        return await resolve_hash(engine, request)

    monkeypatch.setattr(users, "_resolve_password_hash", reset_first)
    with pytest.raises(BadRequest, match="during the request"):
        await node.request("update", path, token, password="new", current_password="old")
    assert await log_in(node, "reset")
