"""A test cluster of real server processes on free loopback ports, each stopped by its process ID."""

import functools
import http.client
import json
import os
import shutil
import signal
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Literal

import trustme
from support.servers.server import BINARY, ServerDidNotStart, clean_environment, exits_within, free_port, stop

STATIC_SEAL = 'seal "static" {{\n  current_key_id = "k1"\n  current_key    = "{key}"\n}}\n'
SHAMIR = ""
# Timing for tests without a failover: the leader may stall for 1.5 s, as the disk sometimes does.
PATIENT = {"VAULT_RAFT_PERFORMANCE_MULTIPLIER": "5"}
SECONDS_MAX = 120.0
PAUSE_SECONDS = 0.02
CERTIFICATE_AGE = timedelta(days=90)  # the expiry alert compares the remaining time with the whole lifetime

CONFIGURATION = """
storage {storage}
{listeners}api_addr      = "{node.address}"
cluster_addr  = "https://{node.host}:{advertised_port}"
disable_mlock = true
{seal}
"""
RAFT_STORAGE = """\
"raft" {{
  path    = "{node.data}"
  node_id = "{node.name}"
  autopilot_update_interval = "{autopilot}"
{joins}{node.raft_settings}}}"""
LISTENER = """listener "tcp" {{
  address         = "{node.host}:{port}"
  cluster_address = "{node.host}:{node.cluster_port}"
{settings}}}
"""
PLAIN_SETTINGS = "  tls_disable     = true\n"
TLS_SETTINGS = """  tls_cert_file   = "{folder}/crt.pem"
  tls_key_file    = "{folder}/key.pem"
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = "{balancer_host}"
"""


@functools.cache
def get_root_ca() -> trustme.CA:
    """Return the CA of all clusters in this process, so that a client can move from one cluster to another."""
    return trustme.CA()


@dataclass(frozen=True)
class Reply:
    """A node's response."""

    status: int
    headers: Mapping[str, str]
    raw: bytes

    @functools.cached_property
    def body(self) -> Any:
        """Return the decoded JSON, or None if the response has no body."""
        return json.loads(self.raw) if self.raw else None

    @property
    def errors(self) -> str:
        return "; ".join(self.body.get("errors", []))

    @property
    def data(self) -> Any:
        return self.body["data"]


class NoResponse(OSError):
    """No response: the connection was refused, was closed, or timed out."""


@dataclass
class Node:
    """One server, running or not."""

    name: str
    folder: Path
    port: int
    cluster_port: int
    process: subprocess.Popen[bytes] | None = None
    environment: dict[str, str] = field(default_factory=dict)
    host: str = "127.0.0.1"
    prefix: tuple[str, ...] = ()  # a command prefix, such as `ip netns exec`
    extra: str = ""  # configuration that only this node has
    context: ssl.SSLContext | None = None  # for clients, if `port` itself has TLS
    tls: tuple[int, ssl.SSLContext] | None = None  # the port and client context of a second listener with TLS
    relay_port: int = 0  # advertised in place of the cluster port
    raft_settings: str = ""  # more lines for the storage stanza
    binary: Path | None = None  # in place of the cluster's

    @property
    def address(self) -> str:
        return f"{'https' if self.context else 'http'}://{self.host}:{self.port}"

    @property
    def tls_port(self) -> int:
        return self.tls[0] if self.tls else self.port

    @property
    def tls_address(self) -> str:
        return f"https://localhost:{self.tls_port}"

    @property
    def data(self) -> Path:
        return self.folder / "data"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def log(self) -> str:
        path = self.folder / "server.log"
        return path.read_text(errors="replace") if path.exists() else ""

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def create_connection(self, seconds: float) -> http.client.HTTPConnection:
        if self.context:
            return http.client.HTTPSConnection(self.host, self.port, timeout=seconds, context=self.context)
        return http.client.HTTPConnection(self.host, self.port, timeout=seconds)

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        token: str = "",
        headers: Mapping[str, str] | None = None,
        seconds: float = 15.0,
    ) -> Reply:
        """Send one request on a new connection. `body` is bytes, a file or a JSON value. Raises NoResponse."""
        connection = self.create_connection(seconds)
        sent = {"X-Vault-Request": "true", **({"X-Vault-Token": token} if token else {}), **(headers or {})}
        try:
            is_encoded = body is None or isinstance(body, bytes) or hasattr(body, "read")
            connection.connect()
            with suppress(BrokenPipeError, ConnectionResetError):  # the node may respond before it has the whole body
                connection.request(method, f"/v1/{path}", body if is_encoded else json.dumps(body).encode(), sent)
            response = connection.getresponse()
            raw = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise NoResponse(f"{self.name} {method} {path}: {error!r}") from error
        finally:
            connection.close()
        return Reply(response.status, dict(response.headers.items()), raw)


class Cluster:
    """Nodes n0, n1, ... below a directory. `bootstrap` forms a cluster from them.

    `storage` is "raft", "file", or a database's stanza from `database_cluster.py`. If `tls` is "required", each node's
    listener has TLS; if it is "optional", a second listener has. That listener also accepts the PROXY protocol.
    """

    def __init__(
        self,
        folder: Path,
        count: int = 3,
        seal: str = STATIC_SEAL,
        extra: str = "",
        plan: tuple[int, int] = (3, 2),
        binary: Path = BINARY,
        autopilot: str = "200ms",
        environment: Mapping[str, str] | None = None,
        *,
        storage: str = "raft",
        tls: Literal["off", "optional", "required"] = "off",
    ) -> None:
        self.folder = folder
        self.storage = storage
        self.tls = tls
        self.ca_file = folder / "ca.pem"
        self.balancer_host = "127.0.0.1"  # may send a PROXY header
        self.binary = binary
        self.environment = environment or {}  # of each node
        self.plan = plan  # shares and threshold, where the seal needs some
        self.seal = seal.format(key=os.urandom(32).hex()) if seal else ""
        self.extra = extra
        self.autopilot = autopilot  # a short polling interval keeps tests fast
        self.patience = SECONDS_MAX
        self.nodes: dict[str, Node] = {}
        self.token = ""
        self.shares: list[str] = []
        self.recovery_shares: list[str] = []
        if tls != "off":
            folder.mkdir(parents=True, exist_ok=True)
            self.issue_certificate()
        for _ in range(count):
            self.add()

    def issue_certificate(self, days: int = 90) -> None:
        """Write the certificate of all nodes' hosts, which an intermediate CA issues. It expires after `days`."""
        now = datetime.now(UTC)
        hosts = {"localhost", "127.0.0.1", *(node.host for node in self)}
        intermediate = get_root_ca().create_child_ca()
        leaf = intermediate.issue_cert(*hosts, not_before=now - CERTIFICATE_AGE, not_after=now + timedelta(days=days))
        (self.folder / "crt.pem").write_bytes(b"".join(pem.bytes() for pem in leaf.cert_chain_pems))
        leaf.private_key_pem.write_to_path(self.folder / "key.pem")
        get_root_ca().cert_pem.write_to_path(self.ca_file)

    def create_tls_context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.ca_file)

    @property
    def tls_endpoints(self) -> list[str]:
        """Return the `host:port` of each node for a load balancer."""
        return [f"{node.host}:{node.tls_port}" for node in self]

    def add(self) -> Node:
        """Add a node without starting it."""
        name = f"n{len(self.nodes)}"
        home = self.folder / name
        (home / "data").mkdir(mode=0o700, parents=True)
        node = self.create_node(name, home, free_port(), free_port(), environment=dict(self.environment))
        if self.tls == "required":
            node.context = self.create_tls_context()
        elif self.tls == "optional":
            node.tls = (free_port(), self.create_tls_context())
        self.nodes[name] = node
        return node

    def create_node(self, *arguments: Any, **options: Any) -> Node:
        return Node(*arguments, **options)

    def __iter__(self) -> Iterator[Node]:
        return iter(self.nodes.values())

    def __getitem__(self, name: str) -> Node:
        return self.nodes[name]

    # --- processes

    def configuration(self, node: Node, *, joins: bool = True) -> str:
        """Return the text of a node's configuration file."""
        listeners = {node.port: PLAIN_SETTINGS}
        if self.tls != "off":  # replaces the plain listener, unless the node has a second port
            listeners[node.tls_port] = TLS_SETTINGS.format(folder=self.folder, balancer_host=self.balancer_host)
        return CONFIGURATION.format(
            node=node,
            storage=self._format_storage(node, joins=joins),
            listeners="".join(LISTENER.format(node=node, port=port, settings=text) for port, text in listeners.items()),
            advertised_port=node.relay_port or node.cluster_port,
            seal=self.seal,
        )

    def _format_storage(self, node: Node, *, joins: bool) -> str:
        if self.storage == "file":
            return f'"file" {{ path = "{node.data}" }}'
        if self.storage != "raft":
            node.environment.setdefault("STATE_DIRECTORY", str(node.data))  # as from systemd, for the node's copy
            return self.storage
        others = [other for other in self if other is not node] if joins else []
        ca = f' leader_ca_cert_file = "{self.ca_file}"' if node.context else ""
        lines = "".join(f'  retry_join {{ leader_api_addr = "{other.address}"{ca} }}\n' for other in others)
        return RAFT_STORAGE.format(node=node, autopilot=self.autopilot, joins=lines)

    def start(self, node: Node, *, joins: bool = True) -> None:
        """Start a node and wait until it responds."""
        text = self.configuration(node, joins=joins)
        (node.folder / "server.hcl").write_text(text + self.extra + node.extra)
        with (node.folder / "server.log").open("ab") as log:
            node.process = subprocess.Popen(
                [*node.prefix, node.binary or self.binary, "server", f"-config={node.folder}/server.hcl"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=node.folder,
                env=clean_environment(node.folder, node.environment),
                start_new_session=True,
            )
        self.wait(lambda: self._is_responding(node), f"{node.name} answers")

    def _is_responding(self, node: Node) -> bool:
        if not node.is_running:
            raise ServerDidNotStart(f"{node.name} ended:\n{node.log[-3000:]}")
        return self.health(node) is not None

    def kill(self, node: Node) -> None:
        """Kill a node's process without letting it shut down."""
        assert node.process is not None
        node.process.kill()
        node.process.wait(10)

    def stop(self, node: Node) -> int:
        """Send SIGTERM, and return the exit status."""
        assert node.process is not None
        return stop(node.process)

    def wipe(self, node: Node) -> None:
        """Empty the storage directory of a stopped node."""
        shutil.rmtree(node.folder / "data")
        (node.folder / "data").mkdir(mode=0o700)

    def pause(self, node: Node) -> None:
        """Suspend a node, and wait until all its threads have stopped."""
        os.kill(node.pid, signal.SIGSTOP)
        threads = Path(f"/proc/{node.pid}/task")
        self.wait(lambda: all(_is_stopped(thread) for thread in threads.iterdir()), f"{node.name} stands still")

    def resume(self, node: Node) -> None:
        os.kill(node.pid, signal.SIGCONT)

    def close(self, *, is_graceful: bool = True) -> None:
        """Stop all nodes, whatever their state."""
        running = [node.process for node in self if node.is_running and node.process is not None]
        for process in running:
            with suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGCONT)
                process.send_signal(signal.SIGTERM if is_graceful else signal.SIGKILL)
        for process in running:
            if not exits_within(process, 15):
                process.kill()
                process.wait(10)

    # --- forming the cluster

    def bootstrap(self, stabilization: str = "0s") -> None:
        """Start and unseal all nodes, and initialize the first. With Raft, wait until all are voters."""
        first, *others = self
        if self.storage != "raft":  # no join is needed
            # An OpenBao node exits if another creates the table at the same time.
            with ThreadPoolExecutor(1 if self.binary.name == "bao" else None) as threads:
                list(threads.map(self.start, self))
            self.initialise(first)
            for node in others:
                self.unseal(node)
            return
        self.start(first, joins=False)
        self.initialise(first)
        body = {"server_stabilization_time": stabilization}
        self.root(first, "POST", "sys/storage/raft/autopilot/configuration", body)
        with ThreadPoolExecutor() as threads:
            list(threads.map(self.start, others))
        for node in others:
            self.unseal(node)
        self.wait(lambda: self.voters() == set(self.nodes), "everybody votes")

    def initialise(self, node: Node) -> None:
        init_body = (
            {"recovery_shares": 1, "recovery_threshold": 1}
            if self.seal
            else {"secret_shares": self.plan[0], "secret_threshold": self.plan[1]}
        )
        init_response = node.request("PUT", "sys/init", init_body)
        assert init_response.status == 200, init_response
        self.token = init_response.body["root_token"]
        self.shares = init_response.body["keys_base64"]
        self.recovery_shares = init_response.body.get("recovery_keys_base64") or []
        self.unseal(node)
        self.wait(lambda: self.health(node) == 200, f"{node.name} is active")

    def unseal(self, node: Node) -> None:
        """Submit the key shares to a node, if its seal needs them."""
        if self.seal:
            self.wait(lambda: self.health(node) in {200, 429}, f"{node.name} unsealed itself")
            return
        self.wait(lambda: self.health(node) != 501, f"{node.name} was invited")
        for share in self.shares[: self.plan[1]]:
            response = node.request("PUT", "sys/unseal", {"key": share}, seconds=60)
            assert response.status == 200, response
        if response.body["sealed"] and self.binary.name == "vault":  # a joining Vault node responds before it unseals
            self.wait(lambda: self.health(node) in {200, 429}, f"{node.name} is unsealed")
        else:
            assert not response.body["sealed"], response

    # --- requests and status

    def root(self, node: Node, method: str, path: str, body: Any = None, **more: Any) -> Reply:
        """Send a request with the root token, which must succeed."""
        response = node.request(method, path, body, self.token, **more)
        assert response.status < 300, f"{node.name} {method} {path}: {response}"
        return response

    def health(self, node: Node) -> int | None:
        """Return the status code of `sys/health`, or None without a response."""
        with suppress(NoResponse):
            return node.request("GET", "sys/health", seconds=2).status
        return None

    def running(self) -> list[Node]:
        return [node for node in self if node.is_running]

    def leader(self) -> Node:
        """Wait until exactly one node is active, and return it."""
        active_nodes: list[Node] = []

        def is_one() -> bool:
            active_nodes[:] = [node for node in self.running() if self.health(node) == 200]
            return len(active_nodes) == 1

        self.wait(is_one, "one node is active")
        return active_nodes[0]

    def activate(self, node: Node) -> None:
        """Step down other leaders until `node` is active. Any voter may win an election or receive a transfer."""

        def step_down_other() -> bool:
            leader = self.leader()
            if leader is not node:
                response = leader.request("PUT", "sys/step-down", token=self.token)
                assert response.status in {204, 503}, response  # 503: an election has replaced the leader
            return leader is node

        self.wait(step_down_other, f"{node.name} is active")

    def standbys(self) -> list[Node]:
        leader = self.leader()
        return [node for node in self.running() if node is not leader]

    def servers(self) -> dict[str, dict[str, Any]]:
        """Return the members by ID as any node reports them, or nothing if no node can."""
        for node in self.running():
            with suppress(NoResponse):
                response = node.request("GET", "sys/storage/raft/configuration", token=self.token, seconds=8)
                if response.status == 200:
                    return {server["node_id"]: server for server in response.data["config"]["servers"]}
        return {}

    def format(self) -> int:
        """Return the latest format that all members support, as the active node reports it."""
        response = self.leader().request("GET", "sys/storage/raft/configuration", token=self.token)
        return response.data["config"].get("format", 1) if response.status == 200 else 0

    def verify_replicas(self, token: str = "") -> None:
        """Assert that the stores of all nodes match, and that no node has ever reported corruption."""
        node = self.running()[0]
        variables = {"VAULT_ADDR": node.address, "VAULT_TOKEN": token or self.token}
        if node.context:
            variables["VAULT_CACERT"] = str(self.ca_file)
        environment = clean_environment(node.folder, variables)
        command = [BINARY, "operator", "raft", "verify", "-timeout=30s"]

        def do_all_match() -> bool:
            result = subprocess.run(command, env=environment, capture_output=True, check=False)
            for each in self:
                assert "replicas differ" not in each.log, each.log
                assert "record cannot be decrypted" not in each.log, each.log
            return result.returncode == 0

        self.wait(do_all_match, "all stores match")

    def voters(self) -> set[str]:
        return {name for name, server in self.servers().items() if server["voter"]}

    def wait(self, condition: Callable[[], bool], what: str, seconds: float = 0.0) -> None:
        """Wait for a condition, by default for `patience` seconds. Raises AssertionError with the tails of the logs."""
        seconds = seconds or self.patience
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > deadline:
                logs = "\n".join(f"--- {node.name}\n{node.log[-2500:]}" for node in self)
                raise AssertionError(f"not within {seconds:.0f} s: {what}\n{logs}")
            time.sleep(PAUSE_SECONDS)


def _is_stopped(thread: Path) -> bool:
    """Return whether a thread is stopped or has exited."""
    try:
        return (thread / "stat").read_text().rpartition(")")[2].split()[0] == "T"
    except OSError:
        return True


@contextmanager
def running_cluster(folder: Path, count: int = 3, *arguments: Any, **options: Any) -> Iterator[Cluster]:
    """Run a bootstrapped `Cluster` until the block exits.

    Several nodes are then killed: in a graceful shutdown, the last one waits two seconds for a quorum to store its
    usage counters. `make coverage` accepts that delay, because a killed process writes no coverage data.
    """
    cluster = Cluster(folder, count, *arguments, **options)
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close(is_graceful=count == 1 or "COVERAGE_PROCESS_CONFIG" in os.environ)
