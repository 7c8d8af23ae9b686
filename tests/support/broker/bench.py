"""Credential brokers in this process, between a client that sends exact bytes, a fake API and an in-process node."""

import asyncio
import base64
import gc
import io
import json
import os
import socket
import ssl
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import h11
from support.broker.fakes import FakeAPI, create_ca, create_server_context, write_server_identity
from support.harness.audit import AuditRecorder
from support.harness.edge import edge
from support.harness.node import running_node
from support.servers.server import free_port

from strongroom_client.common.clock import SystemClock
from strongroom_client.session import Session
from strongroom_client.settings import Settings
from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.agent.service import Agent
from strongroom_node.broker.local import open_broker
from strongroom_node.broker.manifest import is_tool_ca_variable
from strongroom_node.cli.launcher.supervisor import _FixedToken
from strongroom_node.cli.secret_files.reserved_names import find_effect
from strongroom_node.telemetry.log import LogSettings, ServerLog

KEY = "MARKED-key-0123456789"
HOST = "api.example.test"
OTHER_HOST = "other.example.test"
TIMEOUT_SECONDS = 30
READ_SECRETS = 'path "secret/*" { capabilities = ["read"] }'
USE_SERVICES = 'path "broker/*" { capabilities = ["read", "update"] }'


def encode_basic(credentials: str) -> str:
    return base64.b64encode(credentials.encode()).decode()


def abort(writer: asyncio.StreamWriter) -> None:
    """Abort a connection. A callback must refer to the writer, because newer Pythons close one that is collected."""
    writer.transport.abort()


@dataclass
class Reply:
    status: int
    headers: dict[str, str]
    body: bytes
    raw: bytes

    @property
    def error(self) -> tuple[int, str]:
        """The status and the code of the broker's own error."""
        return self.status, self.headers.get("x-broker-error", "")

    @property
    def message(self) -> str:
        return json.loads(self.body)["message"]


class Client:
    """One connection to a broker. `authority` is the default `Host`."""

    def __init__(self, reader, writer, authority: str) -> None:
        self.reader, self.writer, self.authority = reader, writer, authority
        self._unread = b""

    def send(self, line: str, *headers: str, body: bytes = b"", host: str | None = None) -> None:
        """Send a request. `line` is the method and the target."""
        lines = [f"{line} HTTP/1.1", f"Host: {self.authority if host is None else host}", *headers, "", ""]
        self.writer.write("\r\n".join(lines).encode() + body)

    async def request(self, line: str, *headers: str, **options) -> Reply:
        self.send(line, *headers, **options)
        return await self.receive(line.split(maxsplit=1)[0])

    async def receive(self, method: str = "GET") -> Reply:
        """Read a response. Raises h11.RemoteProtocolError if it is truncated or missing."""
        protocol = h11.Connection(h11.CLIENT, max_incomplete_event_size=1 << 20)
        protocol.send(h11.Request(method=method, target="/", headers=[("Host", "a")]))
        protocol.send(h11.EndOfMessage())
        raw, chunks = self._unread, []
        if raw:
            protocol.receive_data(raw)
        while not isinstance(event := protocol.next_event(), h11.EndOfMessage) and event is not h11.PAUSED:
            if event is h11.NEED_DATA:
                raw += (data := await self.read())
                protocol.receive_data(data)
            elif isinstance(event, h11.Response):
                head = event
            elif isinstance(event, h11.Data):
                chunks.append(event.data)
        self._unread = protocol.trailing_data[0]
        headers = {name.decode(): value.decode() for name, value in head.headers}
        return Reply(head.status_code, headers, b"".join(chunks), raw)

    async def read(self) -> bytes:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            try:
                return await self.reader.read(1 << 18)
            except ConnectionError:
                return b""

    async def read_until(self, marker: bytes) -> bytes:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self.reader.readuntil(marker)


@dataclass
class RunningBroker:
    """A broker as its callers know it. `variables` is the environment of a program, if `run` would start one."""

    bench: BrokerBench
    port: int
    password: str
    ca_pem: str
    variables: dict[str, str]
    agent: Agent | None = None

    async def connect(self, **options) -> Client:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, **options)
        self.bench.stack.callback(abort, writer)
        return Client(reader, writer, self.bench.authority)

    async def send_connect(self, authority: str = "", password: str | None = None, **options) -> tuple[Client, Reply]:
        client = await self.connect(**options)
        client.authority = authority or client.authority
        credentials = encode_basic(f"any:{self.password if password is None else password}")
        return client, await client.request(f"CONNECT {client.authority}", f"Proxy-Authorization: Basic {credentials}")

    async def open_tunnel(self, authority: str = "", password: str | None = None, **options) -> Client:
        """Open a tunnel, and verify its certificate as strictly as Python 3.13 does."""
        client, reply = await self.send_connect(authority, password, **options)
        assert reply.status == 200, reply
        context = ssl.create_default_context(cadata=self.ca_pem)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        await client.writer.start_tls(context, server_hostname=client.authority.rpartition(":")[0].rstrip("."))
        return client

    async def request(self, line: str, *headers: str, password: str | None = None, **options) -> Reply:
        """Send one request through a new tunnel."""
        return await (await self.open_tunnel(password=password)).request(line, *headers, **options)


class BrokerBench:
    """A node with the key at `secret/api`, and an API at `authority`. Each broker runs until the test ends."""

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.ca, self.ca_file = create_ca(directory)
        self.log = io.StringIO()
        self.notes: list[str] = []
        self.clock = SystemClock()

    async def start(self) -> None:
        log = ServerLog(LogSettings(level="trace"), self.log)
        log.install()
        self.stack.callback(log.uninstall)
        self.node = await self.stack.enter_async_context(running_node())
        self.listener = (await self.stack.enter_async_context(edge(self.node.core))).listener
        self.address = f"http://127.0.0.1:{self.listener.port}"
        self.api = await self.start_api(HOST, OTHER_HOST, "localhost")
        self.authority = f"{HOST}:{self.api.port}"
        await self.put_key(KEY)
        self.reader_token = await self.create_token(READ_SECRETS)
        self.caller_token = await self.create_token(USE_SERVICES)

    async def start_api(self, *names: str, ca=None) -> FakeAPI:
        identity = write_server_identity(ca or self.ca, self.directory / "api.pem", *names)
        return await self.stack.enter_async_context(FakeAPI(create_server_context(identity)))

    async def put_key(self, key, path: str = "secret/data/api") -> None:
        await self.node.request("update", path, data={"key": key})

    async def create_token(self, rules: str, **options) -> str:
        name = f"policy{abs(hash(rules))}"
        await self.node.policy(name, rules)
        return (await self.node.request("update", "auth/token/create", policies=[name], **options)).auth.client_token

    async def enable_audit(self) -> list[dict]:
        recorder = self.node.core.components.audit.writer = AuditRecorder()
        await self.node.request("update", "sys/audit/test", type="file", options={"file_path": "discard"})
        recorder.entries.clear()
        return recorder.entries

    def service(self, path: str = "", more: str = "", *, name="api", authority="", secret="secret/api") -> str:
        host = (authority or self.authority) + path
        return f'service "{name}" {{\n host = "{host}"\n secret = "{secret}"\n field = "key"\n {more}\n}}\n'

    async def start_broker(self, mode: str, *services: str) -> RunningBroker:
        if mode == "local":
            return await self.start_local(*services)
        shared = await self.start_shared(*services)
        return shared if mode == "shared" else await self.open(f"http://127.0.0.1:{shared.port}", self.caller_token)

    async def start_local(self, *services: str) -> RunningBroker:
        path = self.directory / "broker.hcl"
        path.write_text(f"broker {{\n{''.join(services) or self.service()}}}")
        return await self.open(str(path), self.reader_token)

    def open_session(self, token: str, **settings) -> Session:
        session = Session(Settings(self.address, **settings), clock=self.clock)
        self.stack.push_async_callback(session.close)
        session.tokens = _FixedToken(token, request_lookup=lambda: None)
        return session

    @asynccontextmanager
    async def open_scope(self):
        """Stop the brokers that the block starts at its end, and keep the node running."""
        outer_stack = self.stack
        try:
            async with AsyncExitStack() as self.stack:
                yield
        finally:
            self.stack = outer_stack

    async def open(self, source: str, token: str, **settings) -> RunningBroker:
        """Start what `run -broker=SOURCE` starts."""
        session = self.open_session(token, **settings)
        variables = await self.stack.enter_async_context(
            open_broker(source, session, token, find_effect=find_effect, warn=self.notes.append)
        )
        proxy = urlsplit(variables["HTTPS_PROXY"])
        return RunningBroker(self, proxy.port, proxy.password, Path(variables["SSL_CERT_FILE"]).read_text(), variables)

    def configure_proxy(self, *services: str, address: str, more: str = "", vault: str = "") -> AgentOptions:
        (self.directory / "token").write_text(self.reader_token)
        path = self.directory / "proxy.hcl"
        path.write_text(f"""
            vault {{\n address = "{self.address}"\n {vault}\n }}
            auto_auth {{ method "token_file" {{ config = {{ token_file_path = "{self.directory}/token" }} }} }}
            broker {{
              address = "{address}"
              ca_key_file = "{self.directory}/ca.key"
              {more}
              {"".join(services) or self.service()}
            }}""")
        return AgentOptions(program="proxy", config_paths=(str(path),), environ={})

    async def start_shared(self, *services: str, has_tls: bool = False, vault: str = "") -> RunningBroker:
        port, more, options = free_port(), "", {}
        if has_tls:
            identity = write_server_identity(self.ca, self.directory / "listener.pem", "localhost", OTHER_HOST)
            more = f'tls_cert_file = "{identity}"\n tls_key_file = "{identity}"'
            options = {"ssl": ssl.create_default_context(cafile=self.ca_file), "server_hostname": "localhost"}
        agent_options = self.configure_proxy(*services, address=f"127.0.0.1:{port}", more=more, vault=vault)
        agent = self._start_agent(agent_options, self.clock)
        broker = RunningBroker(self, port, self.caller_token, "", {}, agent)
        broker.ca_pem = (await (await broker.connect(**options)).request("GET /ca.pem")).body.decode()
        await agent.auth.has_logged_in.wait()
        return broker

    async def use_caching_proxy(self) -> None:
        """Make later sessions reach the node through a proxy that caches leases."""
        address = f"127.0.0.1:{free_port()}"
        options = self.configure_proxy(address=f"127.0.0.1:{free_port()}")
        with Path(options.config_paths[0]).open("a") as file:
            file.write(f'\ncache {{}}\nlistener "tcp" {{\n address = "{address}"\n tls_disable = true\n }}')
        await self._start_agent(options, SystemClock()).auth.has_logged_in.wait()
        self.address = f"http://{address}"

    def _start_agent(self, options: AgentOptions, clock) -> Agent:
        plan = load_plan(options)
        assert not plan.errors
        assert not plan.notices
        agent = Agent(plan, options, clock)
        task = asyncio.create_task(agent.run())
        self.stack.push_async_callback(lambda: task)
        self.stack.callback(agent.stop)
        return agent


@asynccontextmanager
async def running_bench(directory: Path, monkeypatch):
    """Run a bench, in which names below `.test` mean loopback, and no other name or address can be reached."""
    resolve = socket.getaddrinfo

    def resolve_test_names(host, *arguments, **options):
        if host not in {"localhost", "127.0.0.1"} and not host.endswith(".test"):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve("127.0.0.1", *arguments, **options)

    connect = socket.socket.connect

    def connect_loopback(sock, address):
        if address[0] != "127.0.0.1":
            raise ConnectionRefusedError("this test connects only to its own servers")
        connect(sock, address)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_test_names)
    monkeypatch.setattr(socket.socket, "connect", connect_loopback)
    for name in ("https_proxy", "http_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    for name in list(filter(is_tool_ca_variable, os.environ)):
        monkeypatch.delenv(name)
    loop_errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: loop_errors.append(context))
    async with AsyncExitStack() as stack:
        bench = BrokerBench(directory, stack)
        monkeypatch.setenv("SSL_CERT_FILE", str(bench.ca_file))
        monkeypatch.setenv("SSL_CERT_DIR", str(directory / "no-roots"))
        await bench.start()
        yield bench
    output = bench.log.getvalue() + "".join(bench.notes)
    assert not any(secret in output for secret in ("MARKED", bench.reader_token, bench.caller_token))
    assert "internal error" not in output
    gc.collect(0)  # a failed task is reported only when it is collected
    assert not loop_errors
