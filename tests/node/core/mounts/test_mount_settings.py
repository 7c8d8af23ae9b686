"""`sys/mounts` and `sys/auth` return what was written, in the shape that Vault 2.0.1 returns."""

import pytest
from msgspec.structs import replace
from support.harness.namespaces import create_namespaces

from strongroom_node.sdk import errors


async def test_an_auth_method_is_readable_below_sys_mounts_without_sudo(node):
    await node.request("update", "sys/auth/approle", type="approle")
    await node.policy("reader", 'path "sys/mounts/*" { capabilities = ["read"] }')
    response = await node.request("read", "sys/mounts/auth/approle", await node.token("reader"))
    assert response.data == (await node.request("read", "sys/auth/approle")).data


async def test_a_missing_auth_method_gets_the_error_that_terraform_matches(node):
    error = await node.expect_error("read", "sys/mounts/auth/approle")
    assert error.messages == ("No secret engine mount at auth/approle/",)


async def test_a_generic_mount_keeps_its_type_and_stores_secrets(node):
    await node.request("update", "sys/mounts/old", type="generic")
    await node.request("update", "sys/mounts/old/tune", description="tuned")
    entry = (await node.request("read", "sys/mounts/old")).data
    assert (entry["type"], entry["options"]) == ("generic", {})
    await node.request("update", "old/a", value="1")
    assert (await node.request("read", "old/a")).data.keys() == {"value"}
    assert node.core.components.mounts.get("old/").type == "kv"  # nodes of earlier releases know only this type


async def test_a_generic_mount_has_no_versions(node):
    error = await node.expect_error("update", "sys/mounts/old", type="generic", options={"version": "2"})
    assert error.messages == ('secrets engine "generic" does not allow setting a version',)


async def test_empty_values_leave_ttls_and_the_token_type_unchanged(node):
    """Every `tune` command of the CLI sends the TTLs, empty if their flags are absent."""
    config = {"default_lease_ttl": "1h", "max_lease_ttl": "2h", "token_type": "batch"}
    await node.request("update", "sys/auth/up", type="userpass", config=config)
    await node.request("update", "sys/auth/up/tune", default_lease_ttl="", max_lease_ttl="", token_type="")
    config = (await node.request("read", "sys/auth/up")).data["config"]
    assert (config["default_lease_ttl"], config["max_lease_ttl"], config["token_type"]) == (3600, 7200, "batch")
    await node.request("update", "sys/auth/up/tune", default_lease_ttl="system")
    assert (await node.request("read", "sys/auth/up")).data["config"]["default_lease_ttl"] == 0


async def test_tuning_a_mount_option_to_an_empty_value_removes_it(node):
    await node.request("update", "sys/mounts/one", type="kv", options={"version": "1", "team": "shop"})
    await node.request("update", "sys/mounts/one/tune", options={"team": ""})
    assert (await node.request("read", "sys/mounts/one")).data["options"] == {"version": "1"}


async def test_mount_type_can_be_set_by_plugin_name_in_the_config(node):
    await node.request("update", "sys/mounts/one", type="plugin", config={"plugin_name": "kv"})
    assert (await node.request("read", "sys/mounts/one")).data["type"] == "kv"


async def test_trailing_slash_is_trimmed_from_writes_only_if_the_mount_enables_it(node):
    await node.request("update", "sys/mounts/one", type="kv")
    assert isinstance(await node.expect_error("update", "one/a/", value="1"), errors.BadRequest)
    await node.request("update", "sys/mounts/one/tune", trim_request_trailing_slashes=True)
    assert (await node.request("read", "sys/mounts/one/tune")).data["trim_request_trailing_slashes"] is True
    assert (await node.request("read", "sys/mounts/one")).data["config"]["trim_request_trailing_slashes"] is True
    await node.request("update", "one/a/", value="1")
    assert (await node.request("list", "one/")).data["keys"] == ["a"]
    assert isinstance(await node.expect_error("read", "one/a/"), errors.NotFound)
    await node.request("update", "sys/mounts/one/tune", trim_request_trailing_slashes=False)
    assert "trim_request_trailing_slashes" not in (await node.request("read", "sys/mounts/one/tune")).data


async def test_policies_apply_to_the_path_after_its_trailing_slash_is_trimmed(node):
    await node.request("update", "sys/mounts/one", type="kv", config={"trim_request_trailing_slashes": True})
    await node.policy("p", 'path "one/*" { capabilities = ["create"] } path "one/locked" { capabilities = ["deny"] }')
    token = await node.token("p")
    await node.request("update", "one/open/", token, value="1")
    assert isinstance(await node.expect_error("update", "one/locked/", token, value="1"), errors.PermissionDenied)


@pytest.mark.parametrize("path", ["sys/auth/up/tune", "sys/mounts/auth/up/tune"])
async def test_lockout_settings_are_merged_and_read_back_as_numbers(node, path):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.request("update", path, user_lockout_config={"lockout_threshold": "10", "lockout_counter_reset": "1m"})
    await node.request("update", path, user_lockout_config={"lockout_duration": "10m", "lockout_disable": True})
    expected = {
        "user_lockout_threshold": 10,
        "user_lockout_duration": 600,
        "user_lockout_counter_reset_duration": 60,
        "user_lockout_disable": True,
    }
    assert expected.items() <= (await node.request("read", path)).data.items()
    assert (await node.request("read", "sys/auth/up")).data["config"]["user_lockout_config"] == expected
    await node.request("update", path, user_lockout_config={"lockout_duration": "system"})
    assert (await node.request("read", path)).data["user_lockout_duration"] == 0


@pytest.mark.parametrize(
    ("name", "value"),
    [("lockout_duration", "soon"), ("lockout_threshold", "-1"), ("lockout_threshold", "x"), ("lockout_disable", "x")],
)
async def test_invalid_lockout_setting_is_rejected_with_an_error_that_names_it(node, name, value):
    await node.request("update", "sys/auth/up", type="userpass")
    error = await node.expect_error("update", "sys/auth/up/tune", user_lockout_config={name: value})
    assert name in error.messages[0]


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("userpass", "allowed_managed_keys", ["hsm"]),
        ("userpass", "delegated_auth_accessors", ["auth_cert_1"]),
        ("userpass", "identity_token_key", "default"),
        ("userpass", "plugin_version", "v9.0.0"),
    ],
)
async def test_a_setting_without_effect_gets_a_warning(node, kind, name, value):
    enabled = await node.request("update", "sys/auth/one", type=kind, config={name: value})
    tuned = await node.request("update", "sys/auth/one/tune", **{name: value})
    assert [warning.split()[0] for warning in (*enabled.warnings, *tuned.warnings)] == [name, name]
    assert await node.request("update", "sys/auth/one/tune", **{name: type(value)()}) is None


@pytest.mark.parametrize(
    ("kind", "settings", "message"),
    [
        ("userpass", {"threshold": 3}, 'unknown key "threshold"'),
        ("userpass", {"user_lockout_threshold": 3}, 'unknown key "user_lockout_threshold"'),
        ("cert", {"lockout_threshold": 3}, "have no user lockout"),
        ("radius", {"lockout_duration": "1h"}, "have no user lockout"),
    ],
)
async def test_lockout_setting_that_cannot_apply_is_rejected(node, kind, settings, message):
    error = await node.expect_error("update", "sys/auth/one", type=kind, config={"user_lockout_config": settings})
    assert message in str(error)
    await node.request("update", "sys/auth/one", type=kind)
    assert message in str(await node.expect_error("update", "sys/auth/one/tune", user_lockout_config=settings))
    placeholders = dict.fromkeys(settings, 0) | {"lockout_disable": True}
    assert await node.request("update", "sys/auth/one/tune", user_lockout_config=placeholders) is None


@pytest.mark.parametrize(("kind", "threshold"), [("userpass", 4), ("cert", 3)])
async def test_stored_lockout_settings_can_be_written_back(node, kind, threshold):
    await node.request("update", "sys/auth/one", type=kind)
    mounts = node.core.components.mounts
    mount = mounts.get("auth/one/")
    config = replace(mount.config, user_lockout={"lockout_threshold": 3, "misspelled": 1})
    await mounts.replace(mount, replace(mount, config=config))
    settings = (await node.request("read", "sys/auth/one")).data["config"]["user_lockout_config"]
    await node.request("update", "sys/auth/one/tune", user_lockout_config=settings | {"lockout_threshold": threshold})
    assert (await node.request("read", "sys/auth/one/tune")).data["user_lockout_threshold"] == threshold


async def test_force_no_cache_set_to_false_causes_no_warning(node):
    assert await node.request("update", "sys/mounts/secret/tune", max_lease_ttl="1h", force_no_cache=False) is None


@pytest.mark.parametrize(
    ("enable", "tune"),
    [("sys/auth/a", "sys/mounts/auth/a"), ("sys/auth/a", "sys/auth/a"), ("sys/mounts/a", "sys/mounts/a")],
)
@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_tuning_through_a_subpath_needs_access_to_the_tune_path_of_the_mount(node, enable, tune, namespace):
    await create_namespaces(node, "team")
    enable, tune = namespace + enable, namespace + tune
    await node.request("update", enable, type="aws")
    allow = f'path "{namespace}sys/*" {{ capabilities = ["read", "update", "sudo"] }}\n'
    await node.policy("allow", allow)
    await node.policy("deny", allow + f'path "{tune}/tune" {{ capabilities = ["deny"] }}')
    await node.request("update", f"{tune}/config/tune", await node.token("allow"), description="new")
    for operation in ("read", "update"):
        error = await node.expect_error(operation, f"{tune}/config/tune", await node.token("deny"), description="bad")
        assert isinstance(error, errors.PermissionDenied)
    assert (await node.request("read", f"{tune}/tune")).data["description"] == "new"
    assert "cannot fetch sysview" in str(await node.expect_error("update", f"{tune}b/config/tune", description="bad"))
