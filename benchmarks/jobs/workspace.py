"""The server, link and directory in which one side runs a job, and the measurement of one round."""

import asyncio
import os
import resource
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from support.harness.clusters.cluster import NoResponse
from support.servers.relay import ShapedRelay

from benchmarks import processes
from benchmarks.macro import generator
from benchmarks.macro.peers import BINARIES, Peer, running_peer
from benchmarks.macro.workloads import encode_request

CONNECTIONS = 8
"""Those of a lower bound, and of a job that is a series of requests."""
READ_INTERVAL_SECONDS = 0.005
TELEMETRY = '\ntelemetry {\n  prometheus_retention_time = "1h"\n  disable_hostname = true\n}\n'

Action = Callable[[], object]
Request = tuple[str, str, Any]
"""The method, path and body."""


class Timing(NamedTuple):
    """The cost of one round."""

    cpu_ms: float
    wall_ms: float


@dataclass
class Workspace:
    """One Raft node with TLS and a file audit device. Jobs reach it at `port`; their preparation takes no delay."""

    peer: Peer
    port: int
    directory: Path
    environment: dict[str, str]
    prefix: tuple[str, ...]
    cleanup: ExitStack
    helper_pids: list[int] = field(default_factory=list)
    """Further processes whose CPU time counts, such as a proxy."""

    def write(self, path: str, /, **body: object) -> Any:
        """Prepare something as root, and return the response."""
        return self.peer.request("POST", path, body)

    def prepare(self, requests: Iterable[Request], token: str = "") -> None:
        """Prepare many things, by default as root."""
        token = token or self.peer.cluster.token
        self.peer.send_all(encode_request(method, path, token, body) for method, path, body in requests)

    def mount_kv(self, mount: str) -> None:
        """Enable KV v2, and wait until it takes writes."""
        self.write(f"sys/mounts/{mount}", type="kv-v2")
        cluster = self.peer.cluster
        cluster.wait(
            lambda: cluster.leader().request("GET", f"{mount}/config", token=cluster.token).status == 200, mount
        )

    def create_token(self, rules: str) -> str:
        self.write("sys/policies/acl/job", policy=rules)
        return self.write("auth/token/create", policies=["job"], no_parent=True)["auth"]["client_token"]

    def build_command(self, line: str) -> list[str | Path]:
        return [*self.prefix, BINARIES[self.peer.name], *line.split()]

    def plan_command(self, line: str, **variables: str) -> Action:
        """Return the action that runs a command of this side's CLI, by default as root."""
        return self.plan_program(self.build_command(line), **variables)

    def plan_program(self, command: Sequence[str | Path], **variables: str) -> Action:
        def run() -> None:
            environment = self.environment | variables
            result = subprocess.run(command, env=environment, cwd=self.directory, capture_output=True, check=False)
            if result.returncode:
                raise SystemExit(f"{self.peer.name} failed: {(result.stdout + result.stderr)[-2000:].decode()}")

        return run

    def plan_requests(self, requests: Iterable[Request], connections: int = CONNECTIONS) -> Action:
        """Return the action that sends requests as root. The CPU time of this client is not counted."""
        token = self.peer.cluster.token
        encoded = [encode_request(method, path, token, body).encode() for method, path, body in requests]
        return lambda: send_requests(self.port, encoded, connections, uses_tls=True)

    def measure(self, action: Action) -> Timing:
        """Run an action, and return its wall time and the CPU time of the server, the helpers and the commands."""
        cpu_before = self._read_cpu_seconds()
        started_at = time.perf_counter()
        action()
        wall_seconds = time.perf_counter() - started_at
        return Timing((self._read_cpu_seconds() - cpu_before) * 1000, wall_seconds * 1000)

    def measure_stall_ms(self, action: Action) -> float:
        """Run an action, and return the longest time for which another client waited for a successful read."""
        is_done = threading.Event()
        node = self.peer.cluster.leader()

        def read_until_done() -> float:
            longest_seconds = 0.0
            while not is_done.wait(READ_INTERVAL_SECONDS):
                started_at = time.perf_counter()
                self.peer.cluster.wait(is_served, "a read is served")
                longest_seconds = max(longest_seconds, time.perf_counter() - started_at)
            return longest_seconds

        def is_served() -> bool:
            with suppress(NoResponse):
                return node.request("GET", "kv/data/probe", token=self.peer.token).status == 200
            return False

        with ThreadPoolExecutor(1) as threads:
            reader = threads.submit(read_until_done)
            try:
                action()
            finally:
                is_done.set()
        return reader.result() * 1000

    def _read_cpu_seconds(self) -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        server_seconds = self.peer.cpu_seconds() + sum(map(processes.exited_cpu_seconds, self.peer.pids))
        helper_seconds = sum(map(processes.cpu_seconds, self.helper_pids))
        return server_seconds + helper_seconds + children.ru_utime + children.ru_stime


def send_requests(port: int, requests: Sequence[bytes], connections: int, *, uses_tls: bool) -> None:
    """Send each request once. Exit if one fails."""
    context = generator.create_tls_context() if uses_tls else None
    if failures := generator.send_all("127.0.0.1", port, iter(requests), connections, context).bad:
        raise SystemExit(f"some requests failed: {failures}")


@contextmanager
def open_workspace(name: str, folder: Path, round_trip_ms: int, prefix: tuple[str, ...] = ()) -> Iterator[Workspace]:
    """Start a server. `prefix` is prepended to its command and to those of its CLI."""
    with ExitStack() as cleanup:
        peer = cleanup.enter_context(running_peer(name, folder, 1, TELEMETRY, [prefix]))
        peer.enable_audit()
        port = peer.targets("leader", tls=True)[0][1]
        if round_trip_ms:
            port = cleanup.enter_context(_delay_link(port, round_trip_ms / 1000))
        directory = folder / "client"
        directory.mkdir()
        (directory / "ca.pem").write_bytes(peer.ca_pem)
        environment = {
            "PATH": os.defpath,
            "HOME": str(directory),
            "VAULT_ADDR": f"https://127.0.0.1:{port}",
            "VAULT_CACERT": str(directory / "ca.pem"),
            "VAULT_TOKEN": peer.cluster.token,
        }
        yield Workspace(peer, port, directory, environment, prefix, cleanup)


@contextmanager
def _delay_link(port: int, round_trip_seconds: float) -> Iterator[int]:
    """Yield the port of a relay that runs on a thread."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    relay = ShapedRelay(port)
    relay.round_trip_seconds = round_trip_seconds
    try:
        asyncio.run_coroutine_threadsafe(relay.open(), loop).result()
        yield relay.port
    finally:
        asyncio.run_coroutine_threadsafe(relay.close(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
