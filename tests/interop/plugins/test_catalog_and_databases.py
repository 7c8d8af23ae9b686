"""The catalog and external database plugins, with the same expectations for Vault and for Strongroom."""

import hashlib
import json
import shutil
import time
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from support.samples.certificates import SampleCA
from support.servers.conda import find_program
from support.servers.databases.redis import running_redis
from support.servers.go_plugins import build_plugin
from support.servers.server import BINARY, create_offline_environment, running_production
from support.servers.terraform import Terraform
from support.takeover.servers import API, RequestFailed, retry

from strongroom_node.engines.database.plugins.resp import RedisError

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]

REDIS_PACKAGE = "github.com/hashicorp/vault-plugin-database-redis/cmd/vault-plugin-database-redis"
PEM = serialization.Encoding.PEM


@pytest.fixture(scope="module", params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def server(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("plugins")
    shutil.copy(build_plugin("database"), directory / "file")
    shutil.copy(build_plugin("redis", REDIS_PACKAGE), directory / "redis")
    program = BINARY if request.param == "strongroom" else find_program("vault", "vault")
    settings = f'plugin_directory = "{directory}"\ndisable_mlock = true'
    with running_production(tmp_path_factory.mktemp("server"), settings, program) as process:
        api = API(process.address, request.param)
        keys = api.post("sys/init", secret_shares=1, secret_threshold=1)
        api.post("sys/unseal", key=keys["keys"][0])
        api.token = keys["root_token"]
        retry(lambda: api.call("GET", "sys/health"))
        api.digests = {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in directory.iterdir()}
        yield api


def register(server, name, command="file", **fields):
    return server.post(
        f"sys/plugins/catalog/database/{name}", command=command, sha256=server.digests[command], **fields
    )


class FileDatabase:
    """A mount with one connection of the test plugin."""

    def __init__(self, server, directory, plugin):
        self.mount, self._file = directory.name, directory / "users.json"
        self._file.write_text(json.dumps({"root": {"password": "root-password"}, "app": {}}))
        self.settings = {"plugin_name": plugin, "file": str(self._file), "username": "root", "allowed_roles": "*"}
        server.post(f"sys/mounts/{self.mount}", type="database")
        server.post(f"{self.mount}/config/one", password="root-password", nested={"a": [1, True]}, **self.settings)

    @property
    def users(self):
        return json.loads(self._file.read_text())


@pytest.fixture(params=["multiplexed", "single"])
def database(request, server, tmp_path):
    register(server, request.param, args=[request.param])
    return FileDatabase(server, tmp_path, request.param)


def encode_public_key(private_key):
    key = serialization.load_pem_private_key(private_key.encode(), None).public_key()
    return key.public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def test_plugin_versions_can_be_registered_pinned_and_deleted(server, tmp_path):
    entry, pin = "sys/plugins/catalog/database/versioned", "sys/plugins/pins/database/versioned"
    assert register(server, "versioned", version="1.9", args=["a,b"]) == {}
    register(server, "versioned", env=["REPORTED_VERSION=v1.10.0"])
    with pytest.raises(RequestFailed, match="plugin version mismatch"):
        register(server, "versioned", version="2", env=["REPORTED_VERSION=v3.0.0"])
    shared = {"builtin": False, "name": "versioned", "sha256": server.digests["file"]}
    assert server.get(f"{entry}?version=1.9") == shared | {"args": ["a,b"], "command": "file", "version": "v1.9.0"}
    assert server.get(entry) is None
    detailed = [item for item in server.get("sys/plugins/catalog")["detailed"] if item["name"] == "versioned"]
    assert detailed == [shared | {"type": "database", "version": version} for version in ("v1.9.0", "v1.10.0")]
    database = FileDatabase(server, tmp_path, "versioned")
    assert server.get(f"{database.mount}/config/one")["plugin_version"] == "v1.10.0"

    assert [server.status("POST", pin, version=version) for version in ("", "4", "1.9")] == [400, 400, 200]
    assert server.get(pin) == {"name": "versioned", "type": "database", "version": "v1.9.0"}
    assert server.get("sys/plugins/pins") == {"pinned_versions": [server.get(pin)]}
    server.post(f"{database.mount}/reload/versioned")
    assert server.get(f"{database.mount}/config/one")["running_plugin_version"] == "v1.9.0"
    with pytest.raises(RequestFailed, match="cannot delete a pinned version"):
        server.delete(f"{entry}?version=v1.9.0")
    server.delete(pin)
    server.delete(f"{entry}?version=v1.9.0")
    assert server.get(pin) is server.get(f"{entry}?version=v1.9.0") is None


def test_version_pin_can_be_deleted_although_a_connection_uses_a_deregistered_version(server, tmp_path):
    register(server, "unpinned", version="1")
    database = FileDatabase(server, tmp_path, "unpinned")
    server.post(f"{database.mount}/roles/web", db_name="one")
    register(server, "unpinned", version="2")
    server.post("sys/plugins/pins/database/unpinned", version="2")
    server.delete("sys/plugins/catalog/database/unpinned?version=v1.0.0")
    server.get(f"{database.mount}/creds/web")
    response = server.call("DELETE", "sys/plugins/pins/database/unpinned")
    if server.product == "strongroom":
        assert f'"v1.0.0" of {database.mount}/config/one cannot run' in response["warnings"][0]
    assert server.get(f"{database.mount}/creds/web")["username"] in database.users


def test_reload_of_an_unknown_plugin_succeeds_with_a_warning(server):
    for path, body in [("backend", {"plugin": "mistyped"}), ("database/mistyped", {})]:
        assert server.call("POST", f"sys/plugins/reload/{path}", body)["warnings"] == ["no plugins were reloaded"]


def test_user_is_created_renewed_and_revoked(server, database):
    mount, statements = database.mount, ['{"roles": ["a;b"]}', "it's opaque; {{other}}"]
    assert server.get(f"{mount}/config/one")["connection_details"] == {
        "file": database.settings["file"],
        "nested": {"a": [1, True]},
        "supported_credential_types": ["password", "rsa_private_key", "client_certificate"],
        "username": "root",
    }
    role = {"creation_statements": statements, "renew_statements": "renew", "default_ttl": "1h"}
    server.post(f"{mount}/roles/web", db_name="one", **role)
    lease = server.call("GET", f"{mount}/creds/web")
    user = database.users["root-web-2"]
    assert lease["data"] == {"username": "root-web-2", "password": user["password"]}
    assert user["statements"] == statements
    server.post("sys/leases/renew", lease_id=lease["lease_id"], increment="10h")
    assert database.users["root-web-2"]["expiration"] >= user["expiration"] + 9 * 3600
    assert database.users["root-web-2"]["statements"] == ["renew"]
    server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
    assert database.users.keys() == {"root", "app"}


def test_connections_share_a_process_only_with_multiplexing(server, database):
    mount = database.mount
    server.post(f"{mount}/config/two", password="root-password", **database.settings)
    for name in ("one", "two"):
        server.post(f"{mount}/roles/{name}", db_name=name)
        server.get(f"{mount}/creds/{name}")
    is_shared = database.users["root-one-2"]["process_id"] == database.users["root-two-3"]["process_id"]
    assert is_shared == (database.settings["plugin_name"] == "multiplexed")
    server.post(f"sys/plugins/reload/database/{database.settings['plugin_name']}")
    assert server.get(f"{mount}/creds/one")["username"] in database.users


def test_root_and_static_credentials_are_rotated(server, database):
    mount = database.mount
    server.post(f"{mount}/rotate-root/one")
    assert database.users["root"]["password"] != "root-password"
    role = {"db_name": "one", "username": "app", "rotation_period": "1h"}
    server.post(f"{mount}/static-roles/password", rotation_statements="set", **role)
    first = server.get(f"{mount}/static-creds/password")["password"]
    assert database.users["app"] == {"password": first, "statements": ["set"]}
    server.post(f"{mount}/rotate-role/password")
    assert server.get(f"{mount}/static-creds/password")["password"] == database.users["app"]["password"] != first
    server.post(f"{mount}/static-roles/key", credential_type="rsa_private_key", **role)
    credentials = server.get(f"{mount}/static-creds/key")
    assert encode_public_key(credentials["rsa_private_key"]) == database.users["app"]["public_key"]
    assert "password" not in credentials
    assert server.status("POST", f"{mount}/static-roles/missing", **role | {"username": "missing"}) >= 400
    assert server.get(f"{mount}/static-roles/missing") is None


def test_plugin_creates_users_with_rsa_key_and_client_certificate_credentials(server, database):
    mount, ca = database.mount, SampleCA("Database CA", now=time.time(), days=90)
    server.post(f"{mount}/roles/key", db_name="one", credential_type="rsa_private_key")
    data = server.get(f"{mount}/creds/key")
    assert data.keys() == {"username", "rsa_private_key"}
    assert encode_public_key(data["rsa_private_key"]) == database.users[data["username"]]["public_key"]

    settings = {"common_name_template": "{{.DisplayName}}_{{.RoleName}}", "key_type": "ec"}
    settings |= {"ca_cert": ca.pem, "ca_private_key": ca.key_pem}
    role = {"db_name": "one", "credential_type": "client_certificate", "default_ttl": "1h"}
    server.post(f"{mount}/roles/tls", credential_config=settings, **role)
    data = server.get(f"{mount}/creds/tls")
    assert data.keys() == {"username", "client_certificate", "private_key", "private_key_type"}
    certificate = x509.load_pem_x509_certificate(data["client_certificate"].encode())
    certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(ca.pem.encode()))
    assert certificate.subject.rfc4514_string() == database.users[data["username"]]["subject"] == "CN=root_tls"
    assert certificate.not_valid_after_utc.timestamp() == database.users[data["username"]]["expiration"]
    assert (
        certificate.public_key() == serialization.load_pem_private_key(data["private_key"].encode(), None).public_key()
    )


def test_plugin_errors_are_returned_without_passwords(server, database):
    mount = database.mount
    with pytest.raises(RequestFailed, match=r"400: .*error creating database object: .*wrong password") as rejected:
        server.post(f"{mount}/config/two", password="guessed", **database.settings)
    server.post(f"{mount}/roles/bad", db_name="one", creation_statements="fail")
    with pytest.raises(RequestFailed, match="statement failed with") as failed:
        server.get(f"{mount}/creds/bad")
    if server.product == "strongroom":  # Vault leaves this to the plugin
        assert "guessed" not in str(rejected.value)
        assert "root-password" not in str(failed.value)
        assert str(failed.value).count("[") == 3  # the list of errors, and two redactions


async def test_published_redis_plugin_manages_users_of_a_real_server(server):
    register(server, "redis-database-plugin", "redis")  # overrides the built-in plugin
    server.post("sys/mounts/redis", type="database")
    with running_redis() as redis:
        address = {"plugin_name": "redis-database-plugin", "host": "127.0.0.1", "port": redis.plain_port}
        server.post("redis/config/one", username="strongroom", password="initial", allowed_roles="*", **address)
        server.post("redis/rotate-root/one")
        with pytest.raises(RedisError, match="WRONGPASS"):
            await redis.execute("PING", username="strongroom", password="initial")

        server.post("redis/roles/web", db_name="one", creation_statements='["~*", "+@read"]')
        lease = server.call("GET", "redis/creds/web")
        assert await redis.execute("EXISTS", "key", **lease["data"]) == 0
        server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
        assert await redis.list_added_users() == []

        await redis.execute("ACL", "SETUSER", "app", "on", "+ping")
        server.post("redis/static-roles/app", db_name="one", username="app", rotation_period="1h")
        password = server.get("redis/static-creds/app")["password"]
        assert await redis.execute("PING", username="app", password=password) == "PONG"
    assert server.status("LIST", "redis/unleased/one") == (400 if server.product == "strongroom" else 404)


def test_terraform_registers_and_pins_a_plugin(server, tmp_path):
    tests = Path(__file__).parents[1]
    shutil.copy(tests / "terraform" / "common.tf", tmp_path)
    shutil.copy(tests / "plugins" / "catalog.tf", tmp_path)
    with create_offline_environment() as environment:
        terraform = Terraform.initialize(
            tmp_path, {**environment, "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        )
        for is_changed in (False, True):
            terraform.variables = {"changed": is_changed, "sha256": server.digests["file"]}
            assert terraform.apply() == {"vault_plugin", "vault_plugin_pinned_version"}
            terraform.assert_plan_is_empty()
        terraform.destroy()
    assert "managed" not in server.list("sys/plugins/catalog/database")["keys"]
