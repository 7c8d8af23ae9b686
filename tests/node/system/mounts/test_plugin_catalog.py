"""Registering external plugins, and which of them a mount gets. No process is started."""

from types import SimpleNamespace

import pytest
from support.harness.node import running_node

from strongroom_node.core.development import register_development_plugins
from strongroom_node.core.mounts.external import rank_version
from strongroom_node.engines.kv.catalog import is_kv_mount
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary
from strongroom_node.plugin_host.errors import PluginUnavailable
from strongroom_node.plugin_host.host import PluginDescription
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, RootNamespaceOnly, SystemUnreachable
from strongroom_node.sdk.request import Operation, Request

ENTRY = {"command": "shop", "sha256": "ab" * 32}
CATALOG = "sys/plugins/catalog/secret"


@pytest.fixture
async def node(tmp_path, monkeypatch):
    async def inspect(binary):
        if "broken" in binary.args:
            raise PluginUnavailable(binary.name, "it exited")
        return PluginDescription("secret", "".join(binary.args))

    async def reload(select):
        node.restart_count += 1
        node.is_restarted = select
        return 0

    (tmp_path / "shop").touch(0o700)
    async with running_node(plugin_settings=HostSettings(str(tmp_path))) as node:
        node.restart_count = 0
        monkeypatch.setattr(node.core.components.plugins.external.host, "inspect", inspect)
        monkeypatch.setattr(node.core.components.plugins.external.host, "reload", reload)
        yield node


async def read_versions(node, path):
    data = (await node.request("read", path)).data
    return data["plugin_version"], data["running_plugin_version"]


def test_versions_sort_by_semantic_precedence():
    versions = ["", "v1.0.0-2", "v1.0.0-10", "v1.0.0-rc", "v1.0.0-rc.1", "v1.0.0+build", "v1.9.0", "v1.10.0"]
    assert sorted(versions[4:] + versions[:4], key=rank_version) == versions


async def test_invalid_registration_is_rejected(node):
    for fields, message in [
        ({"command": "../shop"}, "directly in plugin_directory"),
        ({"command": "missing"}, "has no file"),
        ({"command": "x" * 256}, "File name too long"),
        ({"command": "shop -a", "args": ["-b"]}, "must not specify args"),
        ({"sha256": "ab"}, "64 hexadecimal digits"),
        ({"version": "one"}, "not a valid semantic version"),
        ({"version": "1.0.0+builtin"}, "reserved metadata identifier"),
        ({"version": "1", "args": ["v2.0.0"]}, "version mismatch"),
        ({"env": ["A"]}, "KEY=value"),
        ({"oci_image": "shop"}, "containers"),
    ]:
        error = await node.expect_error("update", f"{CATALOG}/shop", **ENTRY | fields)
        assert isinstance(error, BadRequest)
        assert message in str(error)
    for name in ("cubbyhole", "identity", "system", "token"):
        assert "cannot be replaced" in str(await node.expect_error("update", f"{CATALOG}/{name}", **ENTRY))
    assert "shop" not in (await node.request("list", CATALOG)).data["keys"]


async def test_registration_without_a_type_detects_it(node):
    path = "sys/plugins/catalog/shop"
    assert "cannot detect the plugin's type" in str(await node.expect_error("update", path, args=["broken"], **ENTRY))
    assert "missing plugin name" in str(await node.expect_error("update", CATALOG, **ENTRY))
    await node.policy("plain", 'path "sys/plugins/*" { capabilities = ["create", "update"] }')
    assert isinstance(await node.expect_error("update", path, await node.token("plain"), **ENTRY), PermissionDenied)
    await node.request("update", path, command="shop", sha_256=ENTRY["sha256"])
    assert "not a supported plugin type" in str(await node.expect_error("update", path, type="other", **ENTRY))
    assert (await node.request("read", f"{CATALOG}/shop")).data["sha256"] == ENTRY["sha256"]


async def test_plugin_registration_needs_sudo_and_the_root_namespace(node):
    await node.policy("plain", 'path "sys/plugins/*" { capabilities = ["create", "update"] }')
    error = await node.expect_error("update", f"{CATALOG}/shop", await node.token("plain"), **ENTRY)
    assert isinstance(error, PermissionDenied)
    await node.request("update", "sys/namespaces/team")
    for operation in ("update", "delete"):
        assert isinstance(await node.expect_error(operation, f"team/{CATALOG}/shop", **ENTRY), RootNamespaceOnly)


async def test_mount_gets_the_latest_version_until_it_is_tuned_or_pinned(node):
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="1.9")
    await node.request("update", f"{CATALOG}/shop", **ENTRY, args=["v1.10.0"])
    assert (await node.request("update", f"{CATALOG}/shop", **ENTRY, version="0.1", args=["broken"])).warnings
    assert await node.request("update", "sys/mounts/a", type="shop") is None
    assert await read_versions(node, "sys/mounts/a") == ("v1.10.0", "v1.10.0")
    for version, message in (("3", "not found in the catalog"), ("0.1", "it exited")):
        assert message in str(await node.expect_error("update", "sys/mounts/b", type="shop", plugin_version=version))
        assert message in str(await node.expect_error("update", "sys/mounts/a/tune", plugin_version=version))
    assert await node.request("update", "sys/mounts/a/tune", plugin_version="1.9") is None
    await node.request("update", "sys/mounts/a/tune", plugin_version="", description="kept")
    assert node.restart_count == 0

    await node.request("update", "sys/plugins/pins/secret/shop", version="1.10")
    assert await read_versions(node, "sys/mounts/a") == ("v1.9.0", "v1.10.0")
    assert node.restart_count == 1
    assert "pinned version" in str(await node.expect_error("update", "sys/mounts/a/tune", plugin_version="0.1"))
    assert "pinned version" in str(await node.expect_error("delete", f"{CATALOG}/shop", version="1.10"))
    await node.request("delete", "sys/plugins/pins/secret/shop")
    assert await read_versions(node, "sys/mounts/a") == ("v1.9.0", "v1.9.0")


async def test_unpinning_warns_about_mounts_whose_version_cannot_run_and_does_not_restart_them(node):
    await node.request("update", "sys/namespaces/team")
    for version, path in [("1", "team/sys/mounts/a"), ("2", "sys/mounts/b"), ("3", "sys/mounts/c"), ("4", "")]:
        await node.request("update", f"{CATALOG}/shop", **ENTRY, version=version, allowed_namespaces="team")
        if path:
            await node.request("update", path, type="shop")
    await node.request("update", "sys/plugins/pins/secret/shop", version="4")
    await node.request("delete", f"{CATALOG}/shop", version="1")
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="2", args=["broken"])

    missing, broken = (await node.request("delete", "sys/plugins/pins/secret/shop")).warnings
    assert '"v1.0.0" of team/a/ cannot run: it is not in the catalog' in missing
    assert '"v2.0.0" of b/ cannot run: plugin "shop" is unavailable: it exited' in broken
    assert (await node.request("read", "sys/plugins/pins")).data["pinned_versions"] == []
    binary = PluginBinary("shop", "secret", **ENTRY)
    for path, is_restarted in [("team/sys/mounts/a", False), ("sys/mounts/b", False), ("sys/mounts/c", True)]:
        instance = SimpleNamespace(binary=binary, owner=(await node.request("read", path)).data["accessor"])
        assert node.is_restarted(instance) == is_restarted


async def test_version_that_does_not_start_cannot_be_pinned(node):
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="2", args=["broken"])
    error = await node.expect_error("update", "sys/plugins/pins/secret/shop", version="2")
    assert isinstance(error, BadRequest)
    assert "it exited" in str(error)
    assert (await node.request("read", "sys/plugins/pins")).data["pinned_versions"] == []


async def test_plugin_registered_under_the_wrong_type_gets_a_warning_and_cannot_be_mounted(node):
    response = await node.request("update", "sys/plugins/catalog/auth/shop", **ENTRY)
    assert 'has the type "secret"' in response.warnings[0]
    assert 'has the type "secret"' in str(await node.expect_error("update", "sys/auth/shop", type="shop"))


async def test_revocation_for_a_deregistered_plugin_raises_system_unreachable(node):
    await node.request("update", f"{CATALOG}/shop", **ENTRY)
    await node.request("update", "sys/mounts/a", type="shop")
    await node.request("delete", f"{CATALOG}/shop")
    with pytest.raises(SystemUnreachable, match="not found in the catalog"):
        await node.core.components.router.find("a/").engine.revoke_secret(Request(Operation.REVOKE, "a/creds"))


async def test_plugin_that_overrides_a_built_in_applies_only_to_new_mounts_and_never_falls_back(node):
    await node.request("update", "secret/data/a", data={"key": "value"})
    await node.request("update", f"{CATALOG}/kv", **ENTRY, version="1")
    await node.request("update", "sys/mounts/builtin", type="kv")
    assert (await node.request("read", "sys/mounts/builtin")).data["running_sha256"] == ""
    await node.request("update", f"{CATALOG}/kv", **ENTRY)
    await node.request("update", "sys/mounts/external", type="kv")
    assert (await node.request("read", "sys/mounts/external")).data["running_sha256"] == ENTRY["sha256"]
    await node.request("update", "sys/plugins/reload/secret/kv")
    assert (await node.request("read", "secret/metadata/a")).data["current_version"] == 1
    await node.request("delete", f"{CATALOG}/kv")
    assert (await node.request("read", f"{CATALOG}/kv")).data["builtin"]
    assert "not found in the catalog" in str(await node.expect_error("update", "external/a", key="value"))
    await node.request("delete", "sys/mounts/external")


async def test_kv_tools_and_transit_import_ignore_mounts_of_an_overriding_plugin(node):
    for name in ("kv", "transit"):
        await node.request("update", f"{CATALOG}/{name}", **ENTRY)
        await node.request("update", f"sys/mounts/{name}", type=name)
    assert not is_kv_mount(node.core.components.mounts.get("kv/"))
    assert "not in a transit mount" in str(
        await node.expect_error("update", "sys/import/transit-key/transit/a", key={})
    )


async def test_namespace_uses_a_plugin_only_while_the_catalog_allows_it(node):
    for name in ("team", "teams"):
        await node.request("update", f"sys/namespaces/{name}")
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="1", args=["v1.0.0"], allowed_namespaces="team/")
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="2")
    await node.request("update", "team/sys/mounts/a", type="shop")
    assert (await node.request("read", f"team/{CATALOG}/shop", version="1")).data["args"] == []
    assert "shop" not in (await node.request("read", "teams/sys/plugins/catalog")).data["secret"]
    assert "not found in the catalog" in str(await node.expect_error("update", "teams/sys/mounts/a", type="shop"))
    await node.request("update", f"{CATALOG}/shop", **ENTRY, version="2", allowed_namespaces=[])
    assert node.restart_count == 1
    assert "not found in the catalog" in str(await node.expect_error("read", "team/a/key"))


async def test_development_server_registers_the_executables_of_its_directory(node, tmp_path):
    (tmp_path / "README").touch(0o600)
    await register_development_plugins(node.core.components)
    assert list(node.core.components.plugins.external.load_all("secret")) == ["shop"]
