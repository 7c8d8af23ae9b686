"""A takeover of a Vault that runs external plugins."""

import hashlib
import json
import shutil
from contextlib import ExitStack

import pytest
from cryptography.hazmat.primitives import serialization
from support.servers.go_plugins import build_plugin
from support.takeover.servers import Source

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]


class SourceWithPlugins(Source):
    """Gives the old and the new server the same plugin directory."""

    def _configure(self, name, storage, settings=""):
        super()._configure(name, storage, f'{settings}\nplugin_directory = "{self.directory}/plugins"')


def register(source, kind, name, command, **fields):
    sha256 = hashlib.sha256((source.directory / "plugins" / command).read_bytes()).hexdigest()
    source.post(f"sys/plugins/catalog/{kind}/{name}", command=command, sha256=sha256, **fields)


def try_plugins_on_hold(server, carried_lease_id):
    assert server.status("POST", "auth/door/login", name="ann", password="correct") == 503
    for mount in ("shop", "auth/door"):
        server.post(f"sys/takeover/try/{mount}")
    assert server.post("auth/door/login", name="ann", password="correct")["auth"]
    for path in ("shop/creds/bob", "db/creds/web"):
        server.post("sys/leases/revoke", lease_id=server.call("GET", path)["lease_id"], sync=True)
    assert server.get("shop/items/accounts/bob") is None
    assert server.status("POST", "shop/items/a/b", value="changed") == 503
    assert server.status("POST", "sys/leases/renew", lease_id=carried_lease_id) == 503


def test_plugins_keep_their_data_logins_and_leases_after_the_takeover(tmp_path):
    (tmp_path / "plugins").mkdir()
    for name in ("secrets", "auth", "database"):
        shutil.copy(build_plugin(name), tmp_path / "plugins")
    shutil.copy(build_plugin("secrets"), tmp_path / "plugins/vault-plugin-secrets-alicloud")
    users = tmp_path / "users.json"
    users.write_text(json.dumps({"root": {"password": "first"}, "app": {}}))
    with ExitStack() as stack:
        source = SourceWithPlugins("vault_raft", tmp_path, stack)
        for version in ("v1.0.0", "v2.0.0"):
            register(source, "secret", "shop", "secrets", version=version, env=[f"PLUGIN_VERSION={version}"])
        source.post("sys/mounts/shop", type="shop")
        source.post("sys/plugins/pins/secret/shop", version="v1.0.0")
        source.post("shop/items/a/b", value="kept")
        account = source.call("GET", "shop/creds/ann")["lease_id"]
        source.post("sys/mounts/alicloud", type="alicloud")

        register(source, "auth", "door", "auth", args=["single"])
        source.post("sys/auth/door", type="door")
        source.post("auth/door/users/ann", token_ttl="1h")
        login = source.post("auth/door/login", name="ann", password="correct")["auth"]

        register(source, "database", "file", "database", version="v1.0.0")
        source.post("sys/mounts/db", type="database")
        settings = {"file": str(users), "username": "root", "password": "first", "allowed_roles": "*"}
        source.post("db/config/one", plugin_name="file", **settings)
        source.post("db/rotate-root/one")
        source.post("db/roles/web", db_name="one", creation_statements="it's opaque")
        key_role = {"db_name": "one", "credential_type": "rsa_private_key"}
        source.post("db/static-roles/app", username="app", rotation_period="1h", **key_role)
        user = source.call("GET", "db/creds/web")
        private_key = source.get("db/static-creds/app")["rsa_private_key"]
        paths = ("sys/plugins/pins", "sys/plugins/catalog/auth/door", "shop/items/a/b", "db/config/one")
        before = {path: source.get(path) for path in paths}

        trial = source.observe_on_hold(lambda server: try_plugins_on_hold(server, account))
        server = source.take_over()
        trial.result()
        assert server.report["omitted"] == []
        assert before["db/config/one"].setdefault("running_plugin_version", "v1.0.0") == "v1.0.0"
        assert {path: server.get(path) for path in paths} == before
        assert server.get("sys/mounts/shop")["running_plugin_version"] == "v1.0.0"
        server.post("sys/leases/renew", lease_id=account)
        assert "creds/ann map[password:of ann]" in server.get("shop/items/accounts/ann")["value"]
        server.post("sys/leases/revoke", lease_id=account, sync=True)
        assert server.get("shop/items/accounts/ann") is None
        assert server.get("alicloud/process")["pid"]

        assert server.with_token(login["client_token"]).post("auth/token/renew-self")["auth"]["lease_duration"] == 3600
        assert server.post("auth/door/login", name="ann", password="correct")["auth"]["entity_id"] == login["entity_id"]

        assert server.get("db/static-creds/app")["rsa_private_key"] == private_key
        server.post("db/rotate-role/app")
        serialization.load_pem_private_key(server.get("db/static-creds/app")["rsa_private_key"].encode(), None)
        server.post("sys/leases/revoke", lease_id=user["lease_id"], sync=True)
        assert json.loads(users.read_text()).keys() == {"root", "app"}
        assert server.get("db/creds/web")["username"] in json.loads(users.read_text())
