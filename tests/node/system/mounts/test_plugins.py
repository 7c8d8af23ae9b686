"""`sys/plugins/`: behavior that the conformance recordings do not cover."""

import pytest
from support.fakes import example_engine
from support.harness.node import running_node

from strongroom_node.engines.database.plugins import registry as database_registry
from strongroom_node.sdk.errors import BadRequest


async def test_reload_rejects_an_unknown_mount():
    async with running_node() as node:
        error = await node.expect_error("update", "sys/plugins/reload/backend", mounts=["sys/", "nowhere/"])
        assert isinstance(error, BadRequest)
        assert error.messages == ('cannot fetch mount entry on "nowhere/"',)
        for mounts in ("cubbyhole/", "auth/token"):
            assert (await node.request("update", "sys/plugins/reload/backend", mounts=mounts)).data["reload_id"]


async def test_reload_warns_of_an_unknown_plugin():
    async with running_node() as node:
        for name, warnings in [("kvv", ["no plugins were reloaded"]), ("kv", []), ("userpass", [])]:
            assert (await node.request("update", "sys/plugins/reload/backend", plugin=name)).warnings == warnings


async def test_the_catalog_lists_the_database_plugins():
    async with running_node() as node:
        names = (await node.request("list", "sys/plugins/catalog/database")).data["keys"]
        assert {"mysql-database-plugin", "postgresql-database-plugin"} < set(names)
        assert (await node.request("read", "sys/plugins/catalog")).data["database"] == names
        assert (await node.request("read", "sys/plugins/catalog/database/mysql-database-plugin")).data["builtin"]


async def test_a_plugin_is_reloaded_by_type_and_name():
    async with running_node() as node:
        router = node.core.components.router
        engine = router.find("secret/").engine
        assert (await node.request("update", "sys/plugins/reload/secret/none")).warnings == ["no plugins were reloaded"]
        assert router.find("secret/").engine is engine
        assert not (await node.request("update", "sys/plugins/reload/secret/kv")).warnings
        assert router.find("secret/").engine is not engine


async def test_error_for_an_unknown_mount_type_lists_the_available_types():
    async with running_node() as node:
        error = await node.expect_error("update", "sys/mounts/a", type="alicloud")
        assert (
            "plugin not found in the catalog: alicloud (available: aws, azure, consul, database, " in error.messages[0]
        )
        error = await node.expect_error("update", "sys/auth/a", type="oci")
        assert "plugin not found in the catalog: oci (available: approle, aws, azure, cert," in error.messages[0]


@pytest.mark.parametrize(
    ("kind", "group", "builtin_name"),
    [("secret", "engines", "kv"), ("auth", "auth", "ldap"), ("database", "database_plugins", "mysql-database-plugin")],
)
async def test_plugin_of_a_python_package_is_not_reported_as_built_in(tmp_path, monkeypatch, kind, group, builtin_name):
    package = tmp_path / "acme_plugins-1.2.dist-info"
    package.mkdir()
    (package / "METADATA").write_text("Metadata-Version: 2.1\nName: acme-plugins\nVersion: 1.2\n")
    (package / "entry_points.txt").write_text(f"[strongroom.{group}]\nacme = acme:A\n{builtin_name} = acme:B\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(database_registry, "_find_installed", database_registry._find_installed.__wrapped__)
    async with running_node() as node:
        detailed = (await node.request("read", "sys/plugins/catalog")).data["detailed"]
        for name, expected in (("acme", (False, False, "acme-plugins 1.2")), (builtin_name, (True, True, None))):
            [listed] = [entry for entry in detailed if (entry["type"], entry["name"]) == (kind, name)]
            for entry in (listed, (await node.request("read", f"sys/plugins/catalog/{kind}/{name}")).data):
                assert (entry["builtin"], "builtin" in entry["version"], entry.get("package")) == expected


async def test_mount_of_a_python_package_is_not_reported_as_built_in(tmp_path, monkeypatch):
    package = tmp_path / "acme_plugins-1.2.dist-info"
    package.mkdir()
    (package / "METADATA").write_text("Metadata-Version: 2.1\nName: acme-plugins\nVersion: 1.2\n")
    (package / "entry_points.txt").write_text(
        f"[strongroom.engines]\n{example_engine.ENGINE.name} = support.fakes.example_engine:ENGINE\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    async with running_node() as node:
        response = await node.request(
            "update", "sys/mounts/acme", type=example_engine.ENGINE.name, plugin_version="v1.0.0"
        )
        assert "the plugin of the package acme-plugins 1.2" in response.warnings[0]
        mount = (await node.request("read", "sys/mounts/acme")).data
        assert (mount["running_plugin_version"], mount.get("deprecation_status")) == ("", None)
