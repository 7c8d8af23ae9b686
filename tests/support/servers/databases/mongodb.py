"""A real MongoDB replica set of one member on loopback, with TLS and access control, for the tests marked `interop`."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import trustme
from pymongo import MongoClient
from pymongo.errors import OperationFailure
from support.servers.conda import find_program
from support.servers.real_services import running_program, wait_until
from support.servers.server import free_port

ROOT = "root"
PASSWORD = "marked-password"


@dataclass(frozen=True, slots=True)
class MongoDB:
    port: int
    ca: trustme.CA
    ca_file: Path

    def call(self, database: str, command: dict[str, Any], login: tuple[str, ...] = (ROOT, PASSWORD, "admin")) -> Any:
        """Run a command as `login`, which has the username, the password and the authentication database."""
        account = dict(zip(("username", "password", "authSource"), login, strict=False))
        with MongoClient(
            "127.0.0.1", self.port, directConnection=True, tlsCAFile=str(self.ca_file), **account
        ) as client:
            return client[database].command(command)

    def can_read(self, username: str, password: str, source: str = "admin") -> bool:
        """Return whether an account can read the database `shop`."""
        try:
            self.call("shop", {"find": "orders"}, (username, password, source))
        except OperationFailure:
            return False
        return True

    def list_users(self) -> set[str]:
        return {user["_id"] for user in self.call("admin", {"usersInfo": {"forAllDBs": True}})["users"]}

    def create_user(self, username: str, *roles: tuple[str, str], database: str = "admin") -> None:
        grants = [{"role": role, "db": name} for role, name in roles]
        self.call(database, {"createUser": username, "pwd": PASSWORD, "roles": grants})

    def create_connection(self, username: str, path: str = "admin") -> dict[str, Any]:
        """Create a user who can manage only the users of `admin` and `shop`, and return a connection's fields."""
        self.create_user(username, ("userAdmin", "admin"), ("userAdmin", "shop"))
        return {
            "plugin_name": "mongodb-database-plugin",
            "connection_url": "mongodb://{{username}}:{{password}}@" + f"127.0.0.1:{self.port}/{path}",
            "username": username,
            "password": PASSWORD,
            "tls_ca": self.ca.cert_pem.bytes().decode(),
            "allowed_roles": "*",
        }


@contextmanager
def running_mongodb() -> Iterator[MongoDB]:
    with tempfile.TemporaryDirectory(prefix="mongodb-") as directory:
        home = Path(directory)
        server = MongoDB(free_port(), trustme.CA(), home / "ca.pem")
        server.ca.cert_pem.write_to_path(server.ca_file)
        server.ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(home / "tls.pem")
        (home / "key").write_text("replicasetkey")
        (home / "key").chmod(0o600)
        arguments = f"""--dbpath {home} --bind_ip 127.0.0.1 --port {server.port} --nounixsocket --replSet test
            --auth --keyFile {home}/key --wiredTigerCacheSizeGB 0.25 --tlsMode requireTLS --tlsCAFile {server.ca_file}
            --tlsCertificateKeyFile {home}/tls.pem --tlsAllowConnectionsWithoutCertificates
            --setParameter shutdownTimeoutMillisForSignaledShutdown=0"""
        command = [find_program("mongodb", "mongod"), *arguments.split()]
        with running_program(command, home, lambda: "Waiting for connections" in (home / "mongod.log").read_text()):
            members = [{"_id": 0, "host": f"127.0.0.1:{server.port}"}]
            server.call("admin", {"replSetInitiate": {"_id": "test", "members": members}}, ())
            wait_until(lambda: server.call("admin", {"hello": 1}, ())["isWritablePrimary"])
            server.call("admin", {"createUser": ROOT, "pwd": PASSWORD, "roles": ["root"]}, ())
            yield server
