"""Three server processes that form a cluster, and a minimal load balancer in front of them, on 127.0.0.1.

They outlive the program that started them. Their process IDs are in the run directory, where `stop` finds them.
"""

import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import hvac
import hvac.exceptions

if TYPE_CHECKING:
    from postgres import Postgres

PROJECT = Path(__file__).resolve().parents[1]
BINARY = Path(os.environ.get("STRONGROOM_BINARY") or Path(sys.executable).with_name("strongroom"))
BALANCER_PORT = 8200  # the clients' default port; another is used if it is taken
NODE_PORTS = (8210, 8220, 8230)
SECONDS_MAX = 30.0
STOP_SECONDS_MAX = 15.0
POLL_INTERVAL_SECONDS = 0.02

RAFT = """\
storage "raft" {{
  path    = "{folder}/data"
  node_id = "{name}"
{joins}}}
"""

POSTGRESQL = """\
storage "postgresql" {{
  connection_url = "{database}"
  path           = "{folder}/data"   # a copy, which the database can replace
}}
"""

CONFIGURATION = """\
{storage}
listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable     = true   # only on the loopback address
}}
{stanzas}
api_addr      = "http://127.0.0.1:{port}"
cluster_addr  = "https://127.0.0.1:{cluster_port}"
ui            = true
workers       = 0      # three nodes share this machine
disable_mlock = true   # an ordinary user may not lock memory
"""


class DemoFailed(Exception):
    """A step of the demo failed."""


@dataclass(frozen=True, slots=True)
class Node:
    """One server, with its directory below the run directory."""

    name: str
    folder: Path
    port: int

    @property
    def address(self) -> str:
        """The API address."""
        return f"http://127.0.0.1:{self.port}"

    def health(self) -> int | None:
        """Return the status of `sys/health`: 200 active, 429 standby, 501 uninitialized, 503 sealed, None down."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=2)
        try:
            connection.request("HEAD", "/v1/sys/health")
            return connection.getresponse().status
        except OSError, http.client.HTTPException:
            return None
        finally:
            connection.close()


class Nodes:
    """The cluster in a run directory."""

    def __init__(self, run: Path) -> None:
        self.run = run
        self.nodes: list[Node] = []
        self.balancer_address = ""

    @classmethod
    def create(cls, run: Path, stanzas: str = "", database: str = "") -> Nodes:
        """Create the directories and files of a new cluster, and delete any earlier ones.

        `stanzas` are added to each configuration, with the node's directory for NODE_DIRECTORY. Without a seal among
        them, the nodes need key shares. `database` is the address of a PostgreSQL storage, if any.
        """
        shutil.rmtree(run, ignore_errors=True)
        run.mkdir(mode=0o700, parents=True)
        nodes = cls(run)
        ports = [choose_port(port) for port in NODE_PORTS]
        for number, port in enumerate(ports, 1):
            node = Node(f"node-{number}", run / f"node-{number}", port)
            (node.folder / "data").mkdir(mode=0o700, parents=True)
            joins = "".join(
                f'\n  retry_join {{\n    leader_api_addr = "http://127.0.0.1:{other}"\n  }}\n'
                for other in ports
                if other != port
            )
            storage = (POSTGRESQL if database else RAFT).format(
                name=node.name, folder=node.folder, joins=joins, database=database
            )
            text = CONFIGURATION.format(
                storage=storage,
                port=port,
                cluster_port=choose_port(port + 1),
                stanzas=stanzas.replace("NODE_DIRECTORY", str(node.folder)),
            )
            nodes.write_private(f"{node.name}/server.hcl", text)
            nodes.nodes.append(node)
        nodes.write_private("ports", json.dumps({"front": choose_port(BALANCER_PORT), "nodes": ports}))
        nodes._load_ports()
        return nodes

    @classmethod
    def load(cls, run: Path) -> Nodes | None:
        """Load the cluster that an earlier run left, whether or not it is running."""
        nodes = cls(run)
        try:
            nodes._load_ports()
        except OSError, ValueError, KeyError:
            return None
        return nodes

    @property
    def drill_command(self) -> str:
        """The command that runs a failover drill on this cluster, from the project directory."""
        token_file = self.run.relative_to(PROJECT) / "token"
        environment = f"VAULT_ADDR={self.balancer_address} VAULT_TOKEN=$(cat {token_file})"
        return f"{environment} .venv/bin/strongroom operator drill silence -yes"

    def _load_ports(self) -> None:
        ports = json.loads((self.run / "ports").read_text())
        self.balancer_address = f"http://127.0.0.1:{ports['front']}"
        self.nodes = [
            Node(f"node-{number}", self.run / f"node-{number}", port) for number, port in enumerate(ports["nodes"], 1)
        ]

    def write_private(self, name: str, text: str, end: str = "\n") -> Path:
        """Write a file in the run directory that only its owner can read."""
        path = self.run / name
        path.unlink(missing_ok=True)
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "w") as file:
            file.write(text + end)
        return path

    # --- processes

    def start(self, node: Node) -> None:
        """Start a server and wait until it responds."""
        self._spawn(node.name, [BINARY, "server", f"-config={node.folder}/server.hcl"])
        self.wait(lambda: self._is_responding(node), f"{node.name} responds")

    def start_balancer(self) -> None:
        """Start the load balancer and wait until it accepts connections."""
        port = self.balancer_address.rpartition(":")[2]
        program = Path(__file__).with_name("balancer.py")
        self._spawn("balancer", [sys.executable, program, "--listen", port, *(str(node.port) for node in self.nodes)])
        self.wait(lambda: self._is_balancer_listening(int(port)), "the load balancer accepts connections")

    def start_database(self, server: Postgres) -> None:
        """Start the storage database, and wait until it accepts connections."""
        self.write_private("postgres.home", str(server.home))
        self._spawn("postgres", server.command, **server.options)
        self.wait(server.is_ready, "PostgreSQL accepts connections")

    def start_agent(self, config: Path) -> None:
        """Start an agent. The caller's Vault variables would override its configuration, so it does not get them."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("VAULT_", "BAO_"))}
        self._spawn("agent", [BINARY, "agent", f"-config={config}"], env=environment, cwd=self.run)

    def _spawn(self, name: str, command: list[str | Path], **options: Any) -> None:
        with (self.run / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,  # it outlives this program
                **options,
            )
        self.write_private(f"{name}.pid", f"{process.pid} {_read_start_time(process.pid)}")

    def _is_responding(self, node: Node) -> bool:
        if self.pid(node.name) is None:
            raise DemoFailed(f"{node.name} exited")
        return node.health() is not None

    def _is_balancer_listening(self, port: int) -> bool:
        if self.pid("balancer") is None:
            raise DemoFailed("the load balancer exited")
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=2):
            return True
        return False

    def pid(self, name: str) -> int | None:
        """Return the ID of the process that was started under a name, or None if it exited.

        The start time is compared too, because the ID may have been reused.
        """
        try:
            pid, _, start_time = (self.run / f"{name}.pid").read_text().strip().partition(" ")
        except OSError:
            return None
        with contextlib.suppress(ChildProcessError):
            os.waitpid(int(pid), os.WNOHANG)
        return int(pid) if start_time and _read_start_time(int(pid)) == start_time else None

    def kill(self, node: Node) -> None:
        """Kill a node with SIGKILL."""
        pid = self.pid(node.name)
        if pid is None:
            raise DemoFailed(f"{node.name} is not running")
        os.kill(pid, signal.SIGKILL)
        self.wait(lambda: self.pid(node.name) is None, f"{node.name} has exited")

    def stop(self) -> bool:
        """Stop all processes, and return whether any was running."""
        names = ["agent", "balancer", *(node.name for node in self.nodes), "postgres"]
        running = {name: pid for name in names if (pid := self.pid(name)) is not None}
        for pid in running.values():
            os.kill(pid, signal.SIGTERM)
        deadline = time.monotonic() + STOP_SECONDS_MAX
        for name, pid in running.items():
            while self.pid(name) == pid:
                if time.monotonic() > deadline:
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                time.sleep(POLL_INTERVAL_SECONDS)
        with contextlib.suppress(OSError):
            shutil.rmtree((self.run / "postgres.home").read_text().strip())
        return bool(running)

    # --- status

    def wait_for_voters(self, token: str) -> None:
        """Wait until autopilot has promoted every node; before that, the cluster survives no failure."""
        client = hvac.Client(url=self.nodes[0].address, token=token)

        def all_vote() -> bool:
            with contextlib.suppress(hvac.exceptions.VaultDown):  # during an election
                servers = client.sys.read_raft_config()["data"]["config"]["servers"]
                return sum(server["voter"] for server in servers) == len(self.nodes)
            return False

        self.wait(all_vote, "every node is a voter")

    def active(self) -> Node:
        """Wait for the active node and return it."""
        active_nodes: list[Node] = []

        def find_active() -> bool:
            active_nodes[:] = [node for node in self.nodes if node.health() == 200]
            return bool(active_nodes)

        self.wait(find_active, "a node is active")
        return active_nodes[0]

    def wait(self, condition: Callable[[], bool], description: str) -> None:
        """Wait until the condition holds. Raises DemoFailed after a timeout."""
        deadline = time.monotonic() + SECONDS_MAX
        while not condition():
            if time.monotonic() > deadline:
                raise DemoFailed(f"timed out after {SECONDS_MAX:.0f} s waiting until {description}")
            time.sleep(POLL_INTERVAL_SECONDS)

    def logs(self, lines: int = 10) -> str:
        """Return the last lines of each server's log."""
        texts = []
        for node in self.nodes:
            path = self.run / f"{node.name}.log"
            if path.exists():
                texts += [f"--- {node.name}", *path.read_text(errors="replace").splitlines()[-lines:]]
        return "\n".join(texts)


def stop_left_over(run: Path) -> bool:
    """Stop the processes of an earlier run, and return whether any was running."""
    left = Nodes.load(run)
    return left is not None and left.stop()


def _read_start_time(pid: int) -> str:
    """Return a process's start time in ticks since boot, or an empty string if it does not exist."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return ""
    return "" if fields[0] == "Z" else fields[19]


def choose_port(preferred: int) -> int:
    """Return `preferred` if that port is free, and otherwise any free port."""
    for port in (preferred, 0):
        with socket.socket() as listener, contextlib.suppress(OSError):
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("127.0.0.1", port))
            return int(listener.getsockname()[1])
    raise DemoFailed("no free port on 127.0.0.1")
