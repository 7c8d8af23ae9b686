"""Selection of the namespace that handles a request, and the validity of tokens in it."""

import msgspec
import pytest
from support.harness.namespaces import create_token, list_keys, request_in

from strongroom_node.sdk.errors import (
    BadRequest,
    InvalidToken,
    NamespaceLocked,
    NotFound,
    PermissionDenied,
    RootNamespaceOnly,
)
from strongroom_node.system.paths import PATHS

READ = '{ capabilities = ["read"] }'


def get_owner(response) -> str:
    return msgspec.json.decode(response.data["owner"])


@pytest.mark.parametrize(("header", "path"), [("a/c", "kv/x"), ("a", "c/kv/x"), ("", "a/c/kv/x")])
async def test_header_and_path_address_the_same_namespace(node, header, path):
    assert get_owner(await request_in(node, header, "read", path)) == "a/c/"


async def test_an_unknown_namespace_is_not_found(node):
    for header in ("d", "A", "a/d", "root/a", "a//c", "a/../b", "kv", "a/\x00", "x" * 5000):
        with pytest.raises(NotFound, match="namespace not found"):
            await request_in(node, header, "read", "kv/x")


@pytest.mark.guarantee(label="G12")
async def test_token_is_valid_only_in_its_own_namespace_and_descendants(node):
    for kind in ("service", "batch"):
        token = await create_token(node, "a/", type=kind)
        assert token.endswith("." + node.ids["a"])
        for prefix in ("a/", "a/c/"):
            assert get_owner(await node.request("read", f"{prefix}kv/x", token)) == prefix
        for prefix in ("", "b/"):
            error = await node.expect_error("read", f"{prefix}kv/x", token)
            assert isinstance(error, PermissionDenied)
            assert not isinstance(error, InvalidToken), "an agent would log in again"
        bare = token.rpartition(".")[0]
        for prefix, forged in (("", bare), ("a/", bare), ("b/", f"{bare}.{node.ids['b']}")):
            assert isinstance(await node.expect_error("read", f"{prefix}kv/x", forged), PermissionDenied)


async def test_policies_come_from_the_token_namespace_with_paths_relative_to_it(node):
    token = await create_token(node, "a/", f'path "c/kv/x" {READ}', "reader")
    await node.request("update", "a/c/sys/policies/acl/reader", policy='path "*" { capabilities = ["update"] }')
    assert get_owner(await request_in(node, "a/c", "read", "kv/x", token)) == "a/c/"
    assert isinstance(await node.expect_error("update", "a/c/kv/x", token, owner="me"), PermissionDenied)
    assert isinstance(await node.expect_error("read", "a/kv/x", token), PermissionDenied)
    for prefix, path in (("a/", "c/kv/x"), ("a/c/", "kv/x")):
        listed = await node.request("update", f"{prefix}sys/capabilities-self", token, paths=[path])
        assert listed.data["capabilities"] == ["read"]
    assert (await node.request("update", "sys/capabilities", token=token, paths=["a/c/kv/x", "c/kv/x"])).data == {
        "a/c/kv/x": ["read"],
        "c/kv/x": ["deny"],
    }
    assert (await node.request("read", "a/sys/internal/ui/mounts/c/kv/x", token)).data["path"] == "c/kv/"
    assert "a/c/kv/x" in (await node.request("read", "a/c/sys/internal/ui/resultant-acl", token)).data["exact_paths"]


async def test_deny_rule_for_a_policy_path_in_a_descendant_namespace_is_case_insensitive(node):
    rules = f'path "a/c/sys/policies/acl/*" {READ} path "a/c/sys/policies/acl/Default" {{ capabilities = ["deny"] }}'
    token = await create_token(node, "", rules)
    assert isinstance(await node.expect_error("read", "a/c/sys/policies/acl/DEFAULT", token), PermissionDenied)
    assert isinstance(await node.expect_error("read", "a/c/sys/policies/acl/other", token), NotFound)


async def test_requests_in_a_descendant_namespace_consume_token_uses(node):
    token = await create_token(node, "a/", num_uses=2)
    for _ in range(2):
        await node.request("read", "a/c/kv/x", token)
    assert isinstance(await node.expect_error("read", "a/kv/x", token), PermissionDenied)
    assert not list_keys(node, f"ns/{node.ids['a']}/token/accessor")


async def test_lookup_self_and_revoke_self_are_handled_in_the_namespace_of_the_token(node):
    token = await create_token(node, "a/", f'path "kv/x" {READ}')
    for prefix in ("", "a/", "a/c/", "b/"):
        data = (await node.request("read", f"{prefix}auth/token/lookup-self", token)).data
        assert (data["namespace_path"], data["accessor"][-6:]) == ("a/", node.ids["a"])
    assert "namespace_path" not in (await node.request("read", "a/auth/token/lookup-self")).data
    await node.request("update", "auth/token/revoke-self", token)
    assert isinstance(await node.expect_error("read", "a/kv/x", token), PermissionDenied)


async def test_request_about_another_token_or_lease_is_authorized_in_the_namespace_of_that_target(node):
    admin, outsider = await create_token(node, "a/"), await create_token(node, "b/")
    root_only = await create_token(node, "", 'path "sys/*" { capabilities = ["update"] }')
    lease_id = (await node.request("read", "a/c/accounts/creds", admin)).secret.lease_id
    assert lease_id.endswith("." + node.ids["a/c"])
    for prefix, token in (("b/", outsider), ("", root_only)):
        for path, data in (("sys/leases/revoke", {"lease_id": lease_id}), (f"sys/leases/revoke/{lease_id}", {})):
            assert isinstance(await node.expect_error("update", prefix + path, token, **data), PermissionDenied)
    assert isinstance(await node.expect_error("update", "b/auth/token/revoke", outsider, token=admin), PermissionDenied)
    await node.request("update", "b/auth/token/revoke", outsider, token=root_only)
    assert (await node.request("update", "a/auth/token/lookup", token=root_only)).data["id"] == root_only
    assert (await node.request("update", "sys/leases/renew", lease_id=lease_id)).secret.lease_id == lease_id
    await node.request("update", f"a/sys/leases/revoke/{lease_id}", admin)
    assert not node.accounts.existing


@pytest.mark.guarantee(label="G12")
async def test_token_accessor_is_invalid_in_other_namespaces(node):
    accessor = (await node.request("update", "a/auth/token/create")).auth.accessor
    for prefix in ("", "b/", "a/c/"):
        error = await node.expect_error("update", f"{prefix}auth/token/lookup-accessor", accessor=accessor)
        assert "invalid accessor" in error.messages[0]


async def test_a_wrapping_token_can_be_unwrapped_from_any_namespace(node):
    outsider = await create_token(node, "b/", f'path "kv/x" {READ}')
    for prefix in ("", "a/c/"):
        first, second = [(await node.request("read", f"{prefix}kv/x", wrap=60)).wrap_info.token for _ in range(2)]
        expected = f'"owner":"{prefix}"'.encode()
        assert expected in (await node.request("update", "b/sys/wrapping/unwrap", first)).raw.body
        assert (await node.request("update", "a/c/sys/wrapping/lookup", "", token=second)).data[
            "creation_path"
        ] == "kv/x"
        third = (await node.request("update", "b/sys/wrapping/rewrap", token=second)).wrap_info.token
        assert expected in (await node.request("update", "sys/wrapping/unwrap", outsider, token=third)).raw.body
        for used in (first, second, third):
            assert isinstance(await node.expect_error("update", "sys/wrapping/unwrap", used), BadRequest)


@pytest.mark.parametrize(
    ("source", "addressed", "expected"),
    [
        ("a/", "a/", "kv/x"),
        ("", "a/", "kv/x"),
        ("a/", "", "a/kv/x"),
        ("a/c/", "a/", "c/kv/x"),
        ("b/", "a/c/", "../../b/kv/x"),
    ],
)
async def test_wrapping_creation_path_is_relative_to_the_namespace_of_the_lookup(node, source, addressed, expected):
    wrapped, path = (
        (await node.request("read", f"{source}kv/x", wrap=60)).wrap_info.token,
        addressed + "sys/wrapping/lookup",
    )
    for caller, body in (("", {"token": wrapped}), ("root", {"token": wrapped}), (wrapped, {})):
        assert (await node.request("update", path, caller, body)).data["creation_path"] == expected


async def test_only_a_valid_wrapping_token_reveals_the_path_of_a_locked_namespace(node):
    wrapped = (await node.request("read", "b/kv/x", wrap=60)).wrap_info.token
    await node.request("update", "sys/namespaces/api-lock/lock/b")
    for action in ("lookup", "unwrap", "rewrap"):
        path = f"a/sys/wrapping/{action}"
        assert isinstance(await node.expect_error("update", path, "", token=wrapped), NamespaceLocked)
        assert isinstance(await node.expect_error("update", path, "", token=f"s.guess.{node.ids['b']}"), BadRequest)


@pytest.mark.guarantee(label="G12")
async def test_node_level_paths_exist_only_in_the_root_namespace(node):
    for path in PATHS:
        if not path.in_namespaces:
            filled = path.pattern.replace("{", "").replace("+}", "").replace("*}", "").replace("}", "")
            error = await node.expect_error(next(iter(path.handlers)).value, f"a/sys/{filled}")
            assert isinstance(error, RootNamespaceOnly), path.pattern


async def test_namespace_runtime_cannot_access_root_only_components_or_other_namespaces(node):
    with node.core.namespaces.keep_open(node.ids["a"]) as runtime:
        engine = runtime.components.router.find("sys/").engine
        assert all(path.in_namespaces for path in runtime.components.router.find("sys/").table.paths)
        for owner, name in ((engine, "core"), (engine.components, "barrier"), (engine.components, "settings")):
            with pytest.raises(RootNamespaceOnly):
                getattr(owner, name)
        for outside in ("root", node.ids["b"]):
            with pytest.raises(NotFound), runtime.components.descendants.keep_open(outside):
                pass


@pytest.mark.parametrize(
    ("home", "header", "mount"),
    [("a/", "", "a/kv/"), ("a/", "", "a/c/kv/"), ("a/c/", "", "a/c/kv/"), ("a/c/", "a", "c/kv/")],
)
async def test_preflight_accepts_a_path_inside_the_namespace_of_the_token(node, home, header, mount):
    token = await create_token(node, home)
    response = await request_in(node, header, "read", f"sys/internal/ui/mounts/{mount}db", token)
    assert (response.data["path"], response.data["type"]) == (mount, "kv")


@pytest.mark.parametrize("path", ["kv/x", "a/kv/x", "b/kv/x", "a/cc/kv/x", "a/c", "a/c/accounts/x", "a/c/absent/x"])
async def test_preflight_reveals_no_mount_outside_the_namespace_or_the_policies_of_the_token(node, path):
    token = await create_token(node, "a/c/", 'path "kv/*" { capabilities = ["read"] }')
    assert isinstance(await node.expect_error("read", f"sys/internal/ui/mounts/{path}", token), PermissionDenied)


async def test_ui_mounts_preflight_rejects_an_invalid_token_and_a_token_of_a_locked_namespace(node):
    token, path = await create_token(node, "a/"), "sys/internal/ui/mounts/a/kv/x"
    assert isinstance(await node.expect_error("read", path, f"hvs.{'x' * 24}.{node.ids['a']}"), PermissionDenied)
    await node.request("update", "sys/namespaces/api-lock/lock/a")
    assert isinstance(await node.expect_error("read", path, token), NamespaceLocked)


@pytest.mark.parametrize("path", ["a/kv/x", "a/c/kv/x", "auth/token/lookup-self"])
async def test_revoked_token_of_a_tenant_is_reported_as_invalid_so_that_its_agent_logs_in_again(node, path):
    token = await create_token(node, "a/")
    await node.request("update", "a/auth/token/revoke-self", token)
    assert isinstance(await node.expect_error("read", path, token), InvalidToken)
