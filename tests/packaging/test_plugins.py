"""The package of `docs/writing-an-engine.md`, with one plugin of each kind, is installed outside the repository."""

import os
import re
import subprocess
import sys

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.manual import PROJECT, read_steps, run_steps
from support.servers.server import BINARY

PAGE = PROJECT / "docs" / "writing-an-engine.md"

MORE_ENTRY_POINTS = """broken = "strongroom_passwords.absent:ENGINE"
wrong = "strongroom_passwords:ROLES"
[project.entry-points."strongroom.auth"]
guest = "strongroom_passwords.more:METHOD"
[project.entry-points."strongroom.database_plugins"]
memory-database-plugin = "strongroom_passwords.more:DATABASE"
[project.entry-points."strongroom.seals"]
vendor = "strongroom_passwords.more:SEAL"
"""
MORE_PLUGINS = """
from cryptography.hazmat.primitives.keywrap import aes_key_unwrap, aes_key_wrap
from strongroom_node.engines.database.plugins.port import ServerInfo
from strongroom_node.engines.database.statements import PLAIN_TEXT
from strongroom_node.sdk import api
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import SealType
from strongroom_storage.seal.wrapped import WrappedKey

async def log_in(engine, request):
    return api.Response(login=api.Login(alias="guest", token=api.TokenParams(policies=("guest",)), records=()))

LOGIN = api.Path("login", update=log_in, unauthenticated=True, help="Log in.")
METHOD = api.EngineType(name="guest", summary="Admits guests.", create=api.Engine, paths=(LOGIN,), is_auth=True)

class Database:
    dialect, server, parse_url, unused_statements = PLAIN_TEXT, ServerInfo(), None, ()
    username_template, username_max, statement_seconds = "m-{{ random 8 }}", 32, 1
    creation_statement, renew_statement, password_statement = "add {{name}}", "", "set {{name}}"
    users = set()
    def can_share_session(self, change): return True
    def fill(self, statements, values, verifier): return tuple(statement.fill(values) for statement in statements)
    async def connect(self, address, username, password, tls): return self
    async def begin(self): return True
    async def prepare_user(self, change, mark): pass
    async def create_user(self, change, mark): self.users.add(change.statements[0].removeprefix("add "))
    async def delete_users(self, removals): self.users.remove(removals[0].change.username)
    async def close(self): pass
    def abort(self): pass

DATABASE = Database()

class Service:
    def __init__(self, settings): self.key = settings["key"].encode()
    async def encrypt(self, data_key): return WrappedKey("1", aes_key_wrap(self.key, data_key))
    async def decrypt(self, wrapped): return aes_key_unwrap(self.key, wrapped.ciphertext)
    async def run(self): pass

SEAL = SealType("vendor", "A vendor's KMS.", lambda settings: KMSSeal("vendor", Service(settings)))
"""


def install_package(folder):
    blocks = dict(re.findall(r"^```(\w+)\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL))
    package = folder / "source" / "strongroom_passwords"
    package.mkdir(parents=True)
    (package.parent / "pyproject.toml").write_text(blocks["toml"] + MORE_ENTRY_POINTS)
    (package / "__init__.py").write_text(blocks["python"])
    (package / "more.py").write_text(MORE_PLUGINS)
    options = ["--quiet", "--no-index", "--no-build-isolation", "--no-cache-dir", "--target", folder / "site"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, package.parent], check=True, capture_output=True)
    return folder / "site"


@pytest.mark.slow
def test_plugins_of_an_installed_package_work_on_three_nodes(tmp_path):
    environment = {**PATIENT, "PYTHONPATH": str(install_package(tmp_path))}
    seal = 'seal "vendor" {{ key = "0123456789abcdef" }}\n'
    with running_cluster(tmp_path, seal=seal, environment=environment) as cluster:
        node = cluster.standbys()[0]
        assert node.request("GET", "sys/seal-status").body["type"] == "vendor"
        path = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
        run_steps(read_steps(PAGE), tmp_path, {"PATH": path, "VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})

        catalog = cluster.root(node, "GET", "sys/plugins/catalog").data
        assert {"passwords", "guest", "memory-database-plugin"} < {
            *catalog["secret"],
            *catalog["auth"],
            *catalog["database"],
        }
        cluster.root(node, "POST", "sys/auth/guest", {"type": "guest"})
        assert "guest" in node.request("POST", "auth/guest/login").body["auth"]["policies"]

        connection = {"plugin_name": "memory-database-plugin", "host": "127.0.0.1", "port": 1, "username": "root"}
        cluster.root(node, "POST", "sys/mounts/database", {"type": "database"})
        cluster.root(node, "POST", "database/config/memory", {**connection, "allowed_roles": "*"})
        cluster.root(node, "POST", "database/roles/app", {"db_name": "memory"})
        lease_id = cluster.root(node, "GET", "database/creds/app").body["lease_id"]
        cluster.root(node, "PUT", "sys/leases/revoke", {"lease_id": lease_id, "sync": True})

        for name, reason in (("broken", "cannot be imported"), ("wrong", "EngineType")):
            response = node.request("POST", f"sys/mounts/{name}", {"type": name}, cluster.token)
            assert response.status == 400
            assert re.search(f"strongroom-passwords .*{reason}", response.errors)
