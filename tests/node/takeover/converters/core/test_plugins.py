"""The catalog and the mounts of external plugins. `tests/interop/plugins` takes over running ones from Vault."""

import base64
import hashlib

import pytest
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import put_lease, put_token

from strongroom_node.core.mounts.plugins import get_storage_prefix
from strongroom_node.plugin_host.backend.requests import RESPONSE_DATA_KEY
from strongroom_node.plugin_host.backend.storage import PluginStorage

pytestmark = pytest.mark.integration

DIGEST = hashlib.sha256(b"binary")


def register(storage, name, version="", **fields):
    entry = {"name": name, "type": 3, "version": version, "command": name, "builtin": False, "tier": 1}
    entry["sha256"] = base64.b64encode(DIGEST.digest()).decode()
    storage.put(f"core/plugin-catalog/secret/{name}/{version}".rstrip("/"), entry | fields)


def pin(storage, name, version):
    storage.put(f"core/plugin-catalog/pinned/secret/{name}", {"name": name, "type": 3, "version": version})


async def test_external_plugin_mounts_keep_their_records_and_the_plugin_is_allowed_only_in_their_namespaces(tmp_path):
    (tmp_path / "vault-plugin-auth-oci").write_bytes(b"binary")
    (tmp_path / "vault-plugin-secrets-kv").write_bytes(b"binary")
    storage = SourceStorage()
    register(storage, "shop", "v1.0.0", env=["A=b"])
    register(storage, "shop", "v2.0.0", env=["A=c"])
    pin(storage, "shop", "v2.0.0")
    storage.namespace("other")
    storage.namespace("team").mount("shop/", "shop", plugin_version="v1.0.0").put("a/b", b"\0raw")
    storage.mount("shop/", "shop", plugin_version="v1.0.0", running_sha256="00").put("long/" * 200 + "a", b"\0raw")
    storage.mount("kv/", "kv")
    storage.mount("auth/oci/", "oci")
    internal = {"secret_type": "key", "count": 0, "nested": {"a": [1]}}
    lease_id = put_lease(storage, "shop/creds/a", internal, put_token(storage), data={"id": 1})
    token = put_token(storage, "auth/oci/login", auth={"internal_data": {"role": "web"}})
    async with taken_over(storage, tmp_path, f'plugin_directory = "{tmp_path}"', hold=True) as node:
        components = node.core.components
        assert list_reasons(node.report) == {}
        changes = list_reasons(node.report, "changed")
        assert "cannot run until" in changes["sys/plugins/catalog/secret/shop/v1.0.0"]
        assert DIGEST.hexdigest() in changes["sys/plugins/catalog/auth/oci"]
        assert not components.mounts.get("kv/").is_external
        mount = components.mounts.get("shop/")
        view = components.scope.view(get_storage_prefix(mount))
        assert PluginStorage(view).get("long/" * 200 + "a") == b"\0raw"
        assert (mount.backend_uuid, components.plugins.find_binary(mount).env) == ("b", ("A=c",))
        assert components.leases.get(lease_id).internal == internal | {RESPONSE_DATA_KEY: '{"id":1}'}
        assert components.tokens.lookup(token).internal == {"plugin": {"role": "web"}, "alias": ""}
        assert (await node.request("read", "team/sys/mounts/shop")).data["running_plugin_version"] == "v2.0.0"
        assert components.plugins.external.get("secret", "shop").allowed_namespaces == ("team",)


async def test_plugin_in_a_container_or_outside_the_plugin_directory_is_omitted_with_its_mounts(tmp_path):
    storage = SourceStorage()
    register(storage, "shop", "v1.0.0")
    register(storage, "shop", "v2.0.0", oci_image="shop", runtime="gvisor")
    pin(storage, "shop", "v2.0.0")
    register(storage, "nested", command="../nested")
    storage.mount("shop/", "shop", plugin_version="v1.0.0", running_sha256="00")
    storage.mount("alicloud/", "alicloud")
    async with taken_over(storage, tmp_path, f'plugin_directory = "{tmp_path}"') as node:
        assert list_reasons(node.report) == {
            "alicloud/": "the type alicloud is not supported",
            "shop/": "its external plugin is not in the catalog",
            "sys/plugins/catalog/secret/nested": "its command is not directly in plugin_directory",
            "sys/plugins/catalog/secret/shop/v2.0.0": "plugins do not run in containers",
            "sys/plugins/pins/secret/shop": "its version is not in the catalog",
        }


async def test_external_ca_mount_is_omitted_although_the_engine_is_built_in(tmp_path):
    storage = SourceStorage()
    storage.mount("public/", "pki-external-ca")
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report) == {"public/": "the type pki-external-ca is not supported"}
        assert "public/" not in node.core.components.mounts.all()


async def test_link_out_of_the_directory_counts_as_missing_and_a_deregistered_database_plugin_is_not_registered_again(
    tmp_path, tmp_path_factory
):
    for name in ("retired", "mssql-database-plugin"):
        (tmp_path / name).write_bytes(b"binary")
    outside = tmp_path_factory.mktemp("outside") / "shop"
    outside.write_bytes(b"binary")
    (tmp_path / "shop").symlink_to(outside)
    (tmp_path / "linked").symlink_to("retired")
    storage = SourceStorage()
    register(storage, "linked")
    register(storage, "shop")
    mount = storage.namespace("team").mount("db/", "database")
    for name in ("retired", "mssql-database-plugin"):
        mount.put(f"config/{name}", {"plugin_name": name, "connection_details": {}})
    async with taken_over(storage, tmp_path, f'plugin_directory = "{tmp_path}"') as node:
        assert list(node.core.components.plugins.external.load_all("database")) == ["mssql-database-plugin"]
        assert "cannot run until" in list_reasons(node.report, "changed")["sys/plugins/catalog/secret/shop"]
        assert "sys/plugins/catalog/secret/linked" not in list_reasons(node.report, "changed")
