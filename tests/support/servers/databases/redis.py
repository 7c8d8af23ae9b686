"""A real Redis or Valkey server on loopback, with TLS and an ACL file, for the tests marked `interop`."""

import asyncio
import socket
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import trustme
from support.servers.conda import find_program
from support.servers.real_services import running_program
from support.servers.server import free_port

from strongroom_node.engines.database.plugins.resp import RedisConnection

USERS = "user default off\nuser owner on >owner ~* &* +@all\nuser strongroom on >initial +@admin +ping\n"


class Redis:
    """`owner` may do everything; `strongroom` has only the documented rules."""

    def __init__(self, home: Path, product: str, *, has_acl_file: bool) -> None:
        self._home, self._product, self._process = home, product, ExitStack()
        self.port, self.plain_port = free_port(), free_port()
        root = trustme.CA()
        root.create_child_ca().issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(home / "tls.pem")
        self.ca_pem = root.cert_pem.bytes().decode()
        (home / "users.acl").write_text(USERS)
        (home / "redis.conf").write_text(
            f'bind 127.0.0.1\nport {self.plain_port}\ntls-port {self.port}\nsave ""\n'
            "tls-cert-file tls.pem\ntls-key-file tls.pem\ntls-auth-clients no\n"
            + ("aclfile users.acl\n" if has_acl_file else USERS)
        )

    @property
    def connection(self) -> dict[str, object]:
        """The fields of `database/config/NAME`."""
        address = {"host": "127.0.0.1", "port": self.port, "tls": True, "ca_cert": self.ca_pem}
        return {"plugin_name": "redis-database-plugin", **address, "username": "strongroom", "password": "initial"}

    def start(self) -> None:
        command = [find_program(self._product, f"{self._product}-server"), "redis.conf"]
        self._process.enter_context(running_program(command, self._home, self._is_ready))

    def _is_ready(self) -> bool:
        with socket.create_connection(("127.0.0.1", self.plain_port)) as connection:
            connection.sendall(b"AUTH owner owner\r\n")
            return connection.recv(5) == b"+OK\r\n"

    def stop(self) -> None:
        self._process.close()

    async def execute(self, *words: str, username: str = "owner", password: str = "owner"):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=self.ca_pem)
        with closing(RedisConnection(*await asyncio.open_connection("127.0.0.1", self.port, ssl=tls))) as connection:
            await connection.execute("AUTH", username, password)
            return await connection.execute(*words)

    async def list_added_users(self) -> list[str]:
        return sorted(set(await self.execute("ACL", "USERS")) - {"default", "owner", "strongroom"})


@contextmanager
def running_redis(product: str = "redis", *, has_acl_file: bool = True) -> Iterator[Redis]:
    with tempfile.TemporaryDirectory(prefix="redis-") as folder:
        server = Redis(Path(folder), product, has_acl_file=has_acl_file)
        try:
            server.start()
            yield server
        finally:
            server.stop()
