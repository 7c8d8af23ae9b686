"""A node's ACME source in the test's event loop, with a fake CA and fake clocks."""

import asyncio
from contextlib import asynccontextmanager, closing
from pathlib import Path

from support.fakes.public_ca.ca import FakeCA
from support.harness.clocks import FakeClock
from support.harness.connection_guard import restrict_connections
from support.servers.server import free_port

from strongroom_node.config.options import ServerOptions
from strongroom_node.server.acme.source import ACMESource
from strongroom_node.server.acme.state import load_state
from strongroom_node.server.certificates import create_bootstrap_certificate, is_self_signed, load_stored_certificate
from strongroom_node.server.plan import load_server_plan

NAME = "vault.example.test"
CHALLENGE_PATH = "/.well-known/acme-challenge/"


def load_plan(directory: Path, *listeners: str, storage: str = ""):
    """Load a configuration with these listener bodies, on the ports from 8200."""
    directory.mkdir(exist_ok=True)
    stanzas = [
        f'listener "tcp" {{\naddress = "127.0.0.1:{8200 + number}"\n{body}\n}}' for number, body in enumerate(listeners)
    ]
    file = directory / "server.hcl"
    file.write_text("\n".join([storage or f'storage "file" {{ path = "{directory}/data" }}', *stanzas]))
    return load_server_plan(ServerOptions(config_paths=(str(file),)), {})


async def send_raw(port: int, request: str) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(request.encode())
        return await reader.read()


async def fetch_challenge(port: int, name: str = NAME, token: str = "token") -> str | None:
    """Return the response's body, which is empty for a 404, or None if the port is closed."""
    try:
        response = await send_raw(port, f"GET {CHALLENGE_PATH}{token} HTTP/1.1\r\nHost: {name}\r\n\r\n")
    except ConnectionRefusedError:
        return None
    return response.partition(b"\r\n\r\n")[2].decode()


class ACMENode:
    """The part of a node that orders certificates. Its clock is `skew_seconds` ahead of the CA's."""

    def __init__(self, ca: FakeCA, directory: Path, port: int):
        self.ca, self.directory, self.port = ca, directory, port
        self.skew_seconds = 0.0
        self.reloads = 0
        self.source = ACMESource(self._reload, lambda: ca.now() + self.skew_seconds)
        self.listeners = ()

    def _reload(self):
        self.reloads += 1

    def render_listener(self, names=(NAME,), extra=""):
        return f"""
            tls_acme_domains = "{",".join(names)}"
            tls_acme_ca_directory = "{self.ca.directory_url}"
            tls_acme_challenge_host = "127.0.0.1"
            tls_acme_http_challenge_port = {self.port}
            {extra}"""

    def configure(self, *listeners):
        """Apply a configuration, as at startup or after SIGHUP."""
        self.listeners = load_plan(self.directory, *(listeners or [self.render_listener()])).config.listeners
        self._apply_listeners()

    def restart(self):
        self.source.close()
        self.source = ACMESource(self._reload, lambda: self.ca.now() + self.skew_seconds)
        self._apply_listeners()

    def _apply_listeners(self):
        self.source.configure(self.listeners)
        for listener in self.listeners:
            create_bootstrap_certificate(listener)

    @property
    def file(self):
        return Path(self.listeners[0].tls_cert_file)

    @property
    def state_file(self):
        return self.file.with_suffix(".json")

    @property
    def state(self):
        return load_state(self.state_file)

    @property
    def certificate(self):
        """Return the first listener's certificate, unless it is the bootstrap certificate."""
        certificate = load_stored_certificate(self.file)
        return None if certificate is None or is_self_signed(certificate) else certificate

    @property
    def error(self):
        return self.source.list_errors().get("127.0.0.1:8200", "")

    async def check(self, count=1, *, seconds=5.0, is_crashing=False):
        """Run checks, each followed by `seconds`. An order needs three."""
        for _ in range(count):
            await self.source.renew()
            self.ca.now.advance(seconds)
            if is_crashing:
                self.restart()


@asynccontextmanager
async def running_acme_nodes(monkeypatch, directory: Path, count=1):
    """Yield configured nodes. Every challenge reaches the first."""
    ports = [free_port() for _ in range(count)]

    async def validate(_kind, name, token, key_authorization):
        return await fetch_challenge(ports[0], name, token) == key_authorization

    async with FakeCA(FakeClock(), validate) as ca:
        restrict_connections(monkeypatch, ca.directory_url, *(f"http://127.0.0.1:{port}" for port in ports))
        nodes = [ACMENode(ca, directory / f"node{port}", port) for port in ports]
        try:
            for node in nodes:
                node.configure()
            yield nodes
        finally:
            for node in nodes:
                node.source.close()
            await asyncio.sleep(0)
