"""The cluster of a run: three members and a spare, whose clocks, disks and links can fail."""

import http.client
import json
import re
import shutil
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

from drills import upgrades
from drills.clocks import CLOCK_FILE
from drills.history import Violation
from drills.preload import compile_library
from drills.robustness.fabric import Fabric
from drills.slow_disks import DELAY_FILE
from drills.stage import Drill
from drills.tls import add_audited_tls_listeners
from support.harness.clusters.cluster import PATIENT, Cluster, Node, NoResponse, Reply
from support.harness.faults.tiny_disk import TinyDisk

DEADLINE_SECONDS = 180.0  # for conditions that take a few seconds on an idle machine
POLL_INTERVAL_SECONDS = 0.2
DISK_MEBIBYTES = 4096  # a restore needs over 1 GiB of free space; a tmpfs takes only the memory that is used
PLANTS = Path(__file__).with_name("plants")
ID_HEADER = "x-robustness-id"
ID_PATTERN = re.compile(r"request-\d+")

T = TypeVar("T")


class Endpoint(Node):
    """The TLS port of a node or of the load balancer."""

    def create_connection(self, seconds: float) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection("localhost", self.tls[0], timeout=seconds, context=self.tls[1])


class RequestFailed(Exception):
    """An operator's request got an error, and may be retried."""


class Site(Cluster):
    """Iterates over the members. `outages` names those that a fault has taken out, and `lost` those without clients."""

    def __init__(self, folder: Path, closing: ExitStack, kinds: Collection[str], plant: str = "") -> None:
        super().__init__(folder, 4, autopilot="500ms", environment=PATIENT | {"VAULT_WORKERS": "0"})
        self.patience = DEADLINE_SECONDS
        self.machines = list(self)
        self.outages: set[str] = set()
        self.lost: set[str] = set()
        self.disks: dict[str, TinyDisk] = {}
        self.bucket = folder / "bucket"
        self.bucket.mkdir()
        self.extra = f'snapshot_dirs = ["{self.bucket}"]\naudit_file_dirs = ["{folder}"]\n'
        self._spooled_ids: set[str] = set()
        add_audited_tls_listeners(Drill(self, 1))
        if "upgrade" in kinds:
            upgrades.prepare_previous(Drill(self, 1))
            self.extra += upgrades.LIMIT
        libraries = " ".join(str(compile_library(name, folder)) for name in ("clock", "disk", "source"))
        for node in self:
            node.extra = node.extra.replace(str(node.folder), str(folder))  # a failover must not replace the device
            node.raft_settings = "  trailing_logs = 40\n"  # so that a node may need a snapshot after an outage
            node.environment["LD_PRELOAD"] = libraries
            for variable, name in (("DRILL_CLOCK", CLOCK_FILE), ("DRILL_DISK", DELAY_FILE)):
                (node.folder / name).write_bytes(bytes(8))
                node.environment[variable] = str(node.folder / name)
            if plant:
                node.environment["PYTHONPATH"] = str(PLANTS / plant)
            if "full-disk" in kinds:
                self.disks[node.name] = TinyDisk(node.data, DISK_MEBIBYTES)
                closing.callback(self.disks[node.name].close)
        self.fabric = Fabric(self.machines)
        closing.callback(self.fabric.close)
        closing.callback(self.close, is_graceful=False)
        self.endpoints = {node.name: Endpoint(node.name, folder, 0, 0, tls=node.tls) for node in self}
        self.front = Endpoint("balancer", folder, 0, 0, tls=(self.fabric.balancer.port, self["n0"].tls[1]))
        self.spare = self.nodes.pop("n3")

    @property
    def available(self) -> list[Node]:
        return [node for node in self.running() if node.name not in self.outages | self.lost]

    def has_clients(self, node: Node) -> bool:
        return node.name in self.nodes and node.name not in self.lost

    def kill(self, node: Node) -> None:
        self._require_no_exit()
        super().kill(node)
        node.process = None

    def stop(self, node: Node) -> int:
        self._require_no_exit()
        status = super().stop(node)
        node.process = None
        return status

    def start_together(self, nodes: Collection[Node]) -> None:
        with ThreadPoolExecutor() as threads:
            list(threads.map(self.start, nodes))

    def wipe(self, node: Node) -> None:
        """Empty a storage directory, which may be a mount point. The records in its audit spool count as audited."""
        for path in (node.data / "audit").rglob("*"):
            if path.is_file():
                self._spooled_ids.update(ID_PATTERN.findall(path.read_text("latin-1")))
        for path in node.data.iterdir():
            (shutil.rmtree if path.is_dir() else Path.unlink)(path)

    def read_audited_ids(self) -> set[str]:
        audited_ids = set(self._spooled_ids)
        for path in self.folder.glob("audit.log*"):
            for line in path.read_text().split("\n")[:-1]:  # the last line may be incomplete
                if json.loads(line).get("type") == "response":
                    audited_ids.update(ID_PATTERN.findall(line))
        return audited_ids

    def wait(self, condition: Callable[[], T], what: str, seconds: float = 0.0) -> T:
        """Retry until `condition` returns a true value, and return it. Raises Violation, also if a node exits."""
        deadline = time.monotonic() + (seconds or self.patience)
        last_error = ""
        while True:
            self._require_no_exit()
            try:
                if result := condition():
                    return result
            except (NoResponse, RequestFailed) as error:
                last_error = f"; last error: {error}"
            if time.monotonic() > deadline:
                health = {node.name: self.health(node) for node in self}
                raise Violation(f"timed out waiting until {what}; health: {health}{last_error}")
            time.sleep(POLL_INTERVAL_SECONDS)

    def leader(self) -> Node:
        return self.wait(lambda: next((n for n in self.available if self.health(n) == 200), None), "a node is active")

    def call_once(self, method: str, path: str, body: Any = None) -> Reply:
        """Send an operator's request to the active node. Raises RequestFailed or NoResponse."""
        reply = self.endpoints[self.leader().name].request(method, path, body, self.token, seconds=DEADLINE_SECONDS)
        if reply.status >= 300:
            raise RequestFailed(f"{method} {path}: {reply.status} {reply.raw[:500]!r}")
        return reply

    def call(self, method: str, path: str, body: Any = None) -> Reply:
        """Repeat an idempotent request until it succeeds."""
        return self.wait(lambda: self.call_once(method, path, body), f"{path} succeeds")

    def mount(self, path: str, body: object) -> None:
        def ensure_mounted() -> object:
            mounts = self.call_once("GET", "sys/mounts").data
            return f"{path}/" in mounts or self.call_once("POST", f"sys/mounts/{path}", body)

        self.wait(ensure_mounted, f"{path} is mounted")

    def servers(self) -> dict[str, dict[str, Any]]:
        servers = self.call("GET", "sys/storage/raft/configuration").data["config"]["servers"]
        return {server["node_id"]: server for server in servers}

    def wait_until_serving(self) -> None:
        """Wait until all members are voters, and each one without an outage serves reads."""
        for node in self.available:
            self.wait(lambda node=node: self._is_serving(node), f"{node.name} serves")
        self.wait(lambda: self.voters() == set(self.nodes), "all members vote")

    def _is_serving(self, node: Node) -> bool:
        is_healthy = self.health(node) in {200, 429}
        return is_healthy and node.request("GET", "auth/token/lookup-self", token=self.token).status == 200

    def _require_no_exit(self) -> None:
        for node in self:
            if node.process is not None and not node.is_running:
                raise Violation(f"{node.name} exited by itself:\n{node.log[-1000:]}")
