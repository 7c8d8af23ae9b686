"""External plugins return with their catalog, data and leases."""

import hashlib
import json
import shutil
from contextlib import ExitStack

import pytest
from support.handback.servers import Origin
from support.servers.go_plugins import build_plugin
from support.takeover.servers import retry

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]


class OriginWithPlugins(Origin):
    def _configure(self, name, storage, settings=""):
        super()._configure(name, storage, f'{settings}\nplugin_directory = "{self.directory}/plugins"')


def find_lease_owner(server):
    accessors = server.list("auth/token/accessors")["keys"]
    tokens = [server.post("auth/token/lookup-accessor", accessor=accessor)["data"] for accessor in accessors]
    return next(token for token in tokens if token["display_name"] == "handback-leases")


@pytest.mark.parametrize("target", ["vault", "openbao"])
def test_plugin_keeps_its_data_and_the_target_revokes_its_leases(tmp_path, target):
    (tmp_path / "plugins").mkdir()
    shutil.copy(build_plugin("secrets"), tmp_path / "plugins")
    sha256 = hashlib.sha256((tmp_path / "plugins/secrets").read_bytes()).hexdigest()
    with ExitStack() as stack:
        source = OriginWithPlugins("strongroom_raft", tmp_path, stack)
        for version in ("v1.0.0", "v2.0.0"):
            fields = {"version": version, "env": [f"PLUGIN_VERSION={version}"], "allowed_namespaces": ["*"]}
            source.post("sys/plugins/catalog/secret/shop", command="secrets", sha256=sha256, **fields)
        source.post("sys/plugins/pins/secret/shop", version="v1.0.0")
        if target == "openbao":
            source.post("sys/namespaces/team")
            source.namespace = "team/"
        source.post("sys/mounts/shop", type="shop")
        long_name = "/".join(["x" * 200] * 3)
        source.post(f"shop/items/{long_name}", value="kept")
        leases = {name: source.call("GET", f"shop/creds/{name}")["lease_id"] for name in ("ann", "bob")}

        server = source.hand_back(target)
        assert server.report["omitted"] == []
        assert server.get(f"shop/items/{long_name}")["value"] == "kept"
        assert server.get("sys/mounts")["shop/"]["running_plugin_version"] == "v1.0.0"
        server.post("sys/leases/renew", lease_id=leases["ann"])
        assert "creds/ann map[password:of ann]" in server.get("shop/items/accounts/ann")["value"]
        server.post("sys/leases/revoke", lease_id=leases["ann"], sync=True)
        assert server.get("shop/items/accounts/ann") is None
        owner = find_lease_owner(server)
        assert (owner["orphan"], owner["policies"] or []) == (True, [])
        assert server.get("shop/items/accounts/bob") is not None
        server.post("auth/token/revoke-accessor", accessor=owner["accessor"])
        assert retry(lambda: server.get("shop/items/accounts/bob") is None)


@pytest.mark.parametrize("target", ["vault", "openbao"])
def test_external_database_plugin_keeps_its_root_password_and_revokes_our_user(tmp_path, target):
    (tmp_path / "plugins").mkdir()
    shutil.copy(build_plugin("database"), tmp_path / "plugins/file")
    sha256 = hashlib.sha256((tmp_path / "plugins/file").read_bytes()).hexdigest()
    users = tmp_path / "users.json"
    users.write_text(json.dumps({"root": {"password": "first"}}))
    with ExitStack() as stack:
        source = OriginWithPlugins("strongroom_raft", tmp_path, stack)
        source.post("sys/plugins/catalog/database/file", command="file", sha256=sha256)
        source.post("sys/mounts/db", type="database")
        root = {"username": "root", "password": "first"}
        source.post("db/config/one", plugin_name="file", file=str(users), allowed_roles="*", **root)
        source.post("db/rotate-root/one")
        source.post("db/roles/web", db_name="one", default_ttl="1h")
        lease_id = source.call("GET", "db/creds/web")["lease_id"]

        server = source.hand_back(target)
        assert server.report["omitted"] == []
        server.post("sys/leases/revoke", lease_id=lease_id, sync=True)
        username = server.get("db/creds/web")["username"]
        assert json.loads(users.read_text()).keys() == {"root", username}
