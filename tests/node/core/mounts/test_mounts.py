"""Mounting, tuning, moving and unmounting."""

import asyncio

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.core.mounts.table import normalize_mount_path
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.sdk import errors


async def test_mount_at_above_or_below_an_existing_mount_path_is_rejected(node):
    await node.request("update", "sys/mounts/team/a", type="kv")
    for path in ("team/a", "team/a/b", "team"):
        error = await node.expect_error("update", f"sys/mounts/{path}", type="kv")
        assert error.messages == ("path is already in use at team/a/",)
    await node.request("update", "sys/mounts/team/b", type="kv")


@pytest.mark.parametrize("path", ["sys", "cubbyhole/x", "identity", "auth/x"])
async def test_protected_path_cannot_be_mounted(node, path):
    error = await node.expect_error("update", f"sys/mounts/{path}", type="kv")
    assert error.messages == (f'cannot mount "{path}/"',)


@pytest.mark.parametrize("path", ["sys", "sys/x", "cubbyhole/x", "identity", "audit", "audit/x", "auth", "auth/token"])
async def test_remount_from_or_to_a_protected_path_is_rejected(node, path):
    error = await node.expect_error("update", "sys/remount", **{"from": "secret", "to": path})
    assert error.messages == (f'cannot remount to "{path}/"',)
    error = await node.expect_error("update", "sys/remount", **{"from": path, "to": "x"})
    assert error.messages == (f'cannot remount "{path}/"',)


@pytest.mark.parametrize("table", ["auth", "mounts"])
@pytest.mark.parametrize("kind", ["token", "system", "identity", "cubbyhole"])
async def test_singleton_mount_type_cannot_be_mounted_again(node, table, kind):
    """Otherwise the policies for its standard path would not apply at the second one."""
    for body in ({"type": kind}, {"type": "plugin", "plugin_name": kind}):
        assert isinstance(await node.expect_error("update", f"sys/{table}/x", **body), errors.BadRequest)


async def test_unmounting_deletes_the_data(node):
    await node.request("update", "sys/mounts/one", type="kv")
    await node.request("update", "one/k", v="1")
    await node.request("delete", "sys/mounts/one")
    await node.request("update", "sys/mounts/one", type="kv")
    assert isinstance(await node.expect_error("read", "one/k"), errors.NotFound)


@pytest.mark.integration
async def test_disabling_an_auth_method_revokes_its_tokens(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p")
    response = await node.request("update", "auth/up/login/ann", "", password="p")
    await node.request("delete", "sys/auth/up")
    error = await node.expect_error("read", "auth/token/lookup-self", response.auth.client_token)
    assert isinstance(error, errors.PermissionDenied)


async def test_remount_keeps_the_data_and_serves_only_the_new_path(node):
    await node.request("update", "sys/mounts/one", type="kv")
    await node.request("update", "one/k", v="1")
    moved = await node.request("update", "sys/remount", **{"from": "one", "to": "two"})
    status = await node.request("read", f"sys/remount/status/{moved.data['migration_id']}")
    assert status.data["migration_info"]["status"] == "success"
    assert (await node.request("read", "two/k")).data.keys() == {"v"}
    assert isinstance(await node.expect_error("read", "one/k"), errors.NotFound)


async def test_tuning_one_field_keeps_the_others(node):
    await node.request("update", "sys/mounts/one", type="kv", config={"default_lease_ttl": "1h", "max_lease_ttl": "2h"})
    await node.request("update", "sys/mounts/one/tune", description="d")
    config = (await node.request("read", "sys/mounts/one/tune")).data
    assert (config["default_lease_ttl"], config["max_lease_ttl"], config["description"]) == (3600, 7200, "d")
    error = await node.expect_error("update", "sys/mounts/one/tune", default_lease_ttl="3h")
    assert "greater than" in error.messages[0]


@pytest.mark.parametrize(
    "config",
    [
        {"default_lease_ttl": ["1h"]},
        {"max_lease_ttl": {}},
        {"user_lockout_config": "often"},
        {"user_lockout_config": [1]},
        {"force_no_cache": "perhaps"},
        {"audit_non_hmac_request_keys": {"a": 1}},
    ],
)
async def test_mount_with_an_invalid_config_is_rejected(node, config):
    assert isinstance(
        await node.expect_error("update", "sys/auth/up", type="userpass", config=config), errors.BadRequest
    )


async def test_kv_cannot_be_downgraded_to_version_1(node):
    error = await node.expect_error("update", "sys/mounts/secret/tune", options={"version": "1"})
    assert error.messages == ("cannot downgrade mount from version 2",)


@pytest.mark.integration
@given(st.text(max_size=40))
def test_mount_path_normalization_is_idempotent(text):
    try:
        path = normalize_mount_path(text)
    except errors.BadRequest:
        return
    assert normalize_mount_path(path) == path
    assert "//" not in path
    assert ".." not in path.split("/")


async def test_openapi_document_has_unique_operation_ids_and_declares_path_parameters(node):
    import msgspec

    response = await node.request("read", "sys/internal/specs/openapi")
    document = msgspec.json.decode(response.raw.body)
    identifiers = []
    for url, item in document["paths"].items():
        declared = {p["name"] for p in item["parameters"] if p["in"] == "path"}
        assert declared == {part[1:-1] for part in url.split("/") if part.startswith("{")}, url
        identifiers += [item[verb]["operationId"] for verb in ("get", "post", "patch", "delete") if verb in item]
    assert len(identifiers) == len(set(identifiers))
    assert "/secret/data/{path}" in document["paths"]


async def test_sys_mounts_cannot_disable_an_auth_method(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.policy("m", 'path "sys/mounts/*" { capabilities = ["update", "delete"] }')
    token = await node.token("m")
    for path in ("auth/up", "auth/token", "/auth/token"):
        assert isinstance(await node.expect_error("delete", f"sys/mounts/{path}", token), errors.BadRequest)
    assert {"auth/up/", "auth/token/"} <= node.core.components.mounts.all().keys()


async def test_only_one_of_concurrent_mounts_on_one_path_succeeds(node):
    results = await asyncio.gather(
        node.request("update", "sys/mounts/one", type="kv"),
        node.request("update", "sys/mounts/one", type="kv"),
        node.request("update", "sys/mounts/one/below", type="kv"),
        return_exceptions=True,
    )
    assert [type(result) for result in results] == [type(None), errors.BadRequest, errors.BadRequest]
    assert len(node.core.components.barrier.view("core/mounts/").walk()) == 5


async def test_concurrent_tune_does_not_revive_a_disabled_mount(node):
    await node.request("update", "sys/mounts/one", type="kv")
    disable_result, _ = await asyncio.gather(
        node.request("delete", "sys/mounts/one"),
        node.request("update", "sys/mounts/one/tune", description="d"),
        return_exceptions=True,
    )
    assert disable_result.raw.status == 204
    assert "one/" not in node.core.components.mounts.all()


async def test_second_of_two_concurrent_tunes_is_rejected(node):
    await node.request("update", "sys/mounts/one", type="kv")
    results = await asyncio.gather(
        node.request("update", "sys/mounts/one/tune", description="d"),
        node.request("update", "sys/mounts/one/tune", max_lease_ttl="2h"),
        return_exceptions=True,
    )
    assert results[0] is None
    assert isinstance(results[1], errors.BadRequest)


async def test_remount_does_not_overwrite_a_concurrently_created_mount(node):
    await node.request("update", "sys/mounts/one", type="kv")
    await asyncio.gather(
        node.request("update", "sys/mounts/two", type="kv"),
        node.request("update", "sys/remount", **{"from": "one", "to": "two"}),
        return_exceptions=True,
    )
    assert {"one/", "two/"} <= node.core.components.mounts.all().keys()
    assert not node.core.components.mounts.all()["one/"].tainted


@pytest.mark.integration
async def test_disabling_an_auth_method_deletes_its_lockouts(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", "auth/up/users/ann", password="p")
    for _ in range(5):
        await node.expect_error("update", "auth/up/login/ann", "", password="wrong")
    assert (await node.request("read", "sys/locked-users")).data["total"] == 1
    await node.request("delete", "sys/auth/up")
    assert (await node.request("read", "sys/locked-users")).data["total"] == 0


@pytest.mark.parametrize("path", ["a/..", "a/./b", "a/ b", "a/+/b", "a*", "a\nb", "a" * 201], ids=lambda path: path[:5])
async def test_mount_path_with_a_wildcard_a_dot_segment_or_invalid_text_is_rejected(node, path):
    """No policy rule could name exactly that mount."""
    error = await node.expect_error("update", "sys/remount", "root", {"from": "secret", "to": path})
    assert "mount path" in str(error)
    assert node.core.components.mounts.get("secret/") is not None


async def test_nothing_is_issued_for_a_mount_that_was_tainted_since_the_request_was_routed(node):
    mounts = node.core.components.mounts
    mount = mounts.get("secret/")
    assert mounts.require_mounted(mount, "secret/x") == mount
    await mounts.replace(mount, msgspec.structs.replace(mount, tainted=True))
    with pytest.raises(errors.NotFound):
        mounts.require_mounted(mount, "secret/x")


async def test_mount_that_changed_since_it_was_tainted_is_not_moved_to_the_trash(node):
    mounts = node.core.components.mounts
    mount = mounts.get("secret/")
    entry = TrashedMount(mount=mount, disabled_at=node.time, expires_at=node.time + 60)
    with pytest.raises(errors.BadRequest, match="modified concurrently"):
        await mounts.move_to_trash(msgspec.structs.replace(mount, tainted=True), entry)
    assert (mounts.get("secret/"), mounts.trash.list_entries()) == (mount, [])


async def test_mount_is_not_added_at_a_namespace_that_was_created_since_its_path_was_checked(node):
    mounts = node.core.components.mounts
    mount = mounts.get("secret/")
    await node.request("update", "sys/namespaces/team")
    with pytest.raises(errors.BadRequest, match="in use by the namespace team/"):
        await mounts.replace(mount, msgspec.structs.replace(mount, path="team/secret/"))
