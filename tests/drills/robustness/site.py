"""The cluster of a run: three members and a spare, whose clocks, disks and links can fail."""

import json
import os
import re
import shutil
import signal
import struct
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from drills import upgrades
from drills.clocks import CLOCK_FILE
from drills.history import Violation
from drills.preload import compile_library
from drills.robustness import model
from drills.robustness.balancer import LISTENER_SETTINGS, LoadBalancer
from drills.robustness.disk import Ext4Disk
from drills.robustness.endpoints import Endpoint
from drills.robustness.fabric import Fabric
from drills.robustness.schedule import DISK_KINDS
from drills.slow_disks import DELAY_FILE
from drills.stage import Drill
from drills.tls import add_audited_tls_listeners
from support.harness.clusters.cluster import PATIENT, Cluster, Node, NoResponse, Reply
from support.harness.faults.corruption import PARTS, edit_marker, overwrite
from support.servers.hosts.name_server import allocate_loopback_address, running_name_server

DEADLINE_SECONDS = 180.0  # for conditions that take a few seconds on an idle machine
POLL_INTERVAL_SECONDS = 0.2
DISK_MEBIBYTES = 4096  # a restore needs over 1 GiB of free space; the image is sparse
PLANTS = Path(__file__).with_name("plants")
RAFT = "sys/storage/raft"
ID_HEADER = "x-robustness-id"
ID_PATTERN = re.compile(r"request-\d+")


def list_plants() -> list[str]:
    return sorted(path.stem.replace("_", "-") for path in PLANTS.glob("*.py") if path.stem != "sitecustomize")


class RequestFailed(Exception):
    """An operator's request got an error, and may be retried."""


class Site(Cluster):
    """Iterates over the members. It starts with the commit `release`, or else with this version and its `plants`."""

    parts = tuple(PARTS)
    """The kinds of file in which a node keeps the data."""

    def __init__(
        self, folder: Path, closing: ExitStack, kinds: Collection[str], plants: Collection[str] = (), release: str = ""
    ) -> None:
        super().__init__(folder, 4, autopilot="500ms", environment=PATIENT | {"VAULT_WORKERS": "0"})
        self.patience = DEADLINE_SECONDS
        self.machines = list(self)
        self.outages: set[str] = set()
        """The members that a fault has taken out of the quorum."""
        self.lost: set[str] = set()
        """The former members that `peers.json` has left out. They have no clients."""
        self.damaged: set[str] = set()
        """The members whose replicas may differ in this round."""
        self.failure: Exception | None = None
        """Set by another thread to end the run."""
        self.disks: dict[str, Ext4Disk] = {}
        self.bucket = folder / "bucket"
        self.bucket.mkdir()
        self.extra = f'snapshot_dirs = ["{self.bucket}"]\naudit_file_dirs = ["{folder}"]\n'
        self._spooled_ids: set[str] = set()
        add_audited_tls_listeners(Drill(self, 1), LISTENER_SETTINGS)
        if release:
            upgrades.prepare(Drill(self, 1), release)
        if plants:
            self.environment |= {"PYTHONPATH": str(PLANTS), "DRILL_PLANTS": " ".join(plants)}
        libraries = " ".join(str(compile_library(name, folder)) for name in ("clock", "disk", "source"))
        for node in self:
            node.extra = node.extra.replace(str(node.folder), str(folder))  # a failover must not replace the device
            node.raft_settings = "  trailing_logs = 100\n"  # a node needs a snapshot after five seconds of writes
            node.environment |= {**self.environment, "LD_PRELOAD": libraries}
            for variable, name in (("DRILL_CLOCK", CLOCK_FILE), ("DRILL_DISK", DELAY_FILE)):
                (node.folder / name).write_bytes(bytes(8))
                node.environment[variable] = str(node.folder / name)
            if DISK_KINDS.intersection(kinds):
                self.disks[node.name] = Ext4Disk(node.data, DISK_MEBIBYTES)
                closing.callback(self.disks[node.name].close)
        self.fabric = Fabric(self.machines)
        closing.callback(self.fabric.close)
        closing.callback(self.close, is_graceful=False)
        self.endpoints = {node.name: Endpoint.create(node.name, node) for node in self}
        self.spare = self.nodes.pop("n3")
        name_server = closing.enter_context(running_name_server(folder)) if "change-addresses" in kinds else None
        self.balancer = LoadBalancer(self, closing, name_server)
        balancer = Node("balancer", folder, 0, 0, tls=(self.balancer.port, self["n0"].tls[1]))
        self.front = Endpoint.create(balancer.name, balancer)

    @property
    def available(self) -> list[Node]:
        return [node for node in self.running() if node.name not in self.outages | self.lost]

    @property
    def has_healthy_majority(self) -> bool:
        """Return whether the faults leave a majority, whatever the nodes report. Safe on any thread."""
        members = [node for node in self.machines if self.has_clients(node)]
        healthy = [node.name for node in members if node.process and node.name not in self.outages]
        return model.has_connected_majority([node.name for node in members], healthy, self.fabric.are_connected)

    def has_clients(self, node: Node) -> bool:
        return node.name in self.nodes and node.name not in self.lost

    def get_storage_directory(self, node: Node) -> Path:
        """Return the directory that has a node's `parts`."""
        return node.data

    def bootstrap(self) -> None:
        """Form the cluster. The nodes start together, because a start takes longer than a join."""
        first, *others = self
        with ThreadPoolExecutor() as threads:
            starts = threads.map(self.start, others)
            self.start(first, joins=False)
            self.initialise(first)
            if self.storage == "raft":
                self.call("POST", f"{RAFT}/autopilot/configuration", {"server_stabilization_time": "0s"})
            list(starts)
        self.wait_until_serving()

    def kill(self, node: Node) -> None:
        self._require_no_exit(*self)
        super().kill(node)
        node.process = None

    def stop(self, node: Node) -> int:
        self._require_no_exit(*self)
        status = super().stop(node)
        node.process = None
        if status:
            raise Violation(f"{node.name} did not shut down cleanly after SIGTERM: its exit status is {status}")
        return status

    def cut_power(self, nodes: Collection[Node]) -> None:
        """Stop the nodes at once, and discard all that they have not synced."""
        for node in nodes:
            self._require_no_exit(node)
            os.killpg(node.pid, signal.SIGKILL)  # with its child processes
        for node in nodes:
            super().kill(node)
            node.process = None
        for node in nodes:
            self.disks[node.name].cut_power()
            with suppress(FileNotFoundError):  # the installation of a snapshot deletes it briefly
                edit_marker(self.get_storage_directory(node), boot="before the power failure")

    def shift_clock(self, node: Node, seconds: int) -> None:
        file = node.folder / CLOCK_FILE
        (offset,) = struct.unpack("=q", file.read_bytes())
        overwrite(file, 0, struct.pack("=q", offset + seconds))

    def change_address(self, node: Node) -> None:
        """Give a stopped node's host a new IP address, in its configuration and in DNS."""
        host = allocate_loopback_address()
        node.extra = node.extra.replace(f'"{node.host}:', f'"{host}:')  # the TLS listener
        node.host = host
        self.fabric.move_node(node)
        self.balancer.publish_address(node)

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

    def wait[T](self, condition: Callable[[], T], what: str, seconds: float = 0.0) -> T:
        """Retry until `condition` returns a true value, and return it. Raises Violation, also if a node exits."""
        deadline = time.monotonic() + (seconds or self.patience)
        last_error = ""
        while True:
            self._require_no_exit(*self)
            if self.failure:
                raise self.failure
            try:
                if result := condition():
                    return result
            except (NoResponse, RequestFailed) as error:
                last_error = f"; last error: {error}"
            if time.monotonic() > deadline:
                health = {node.name: self.health(node) for node in self}
                raise Violation(f"timed out waiting until {what}; health: {health}{last_error}")
            time.sleep(POLL_INTERVAL_SECONDS)

    def list_active(self) -> list[Node]:
        return [node for node in self.available if self._find_role(node) == "active"]

    def leader(self) -> Node:
        return self.wait(
            lambda: next((n for n in self.available if self._find_role(n) == "active"), None), "a node is active"
        )

    def call_once(self, method: str, path: str, body: Any = None) -> Reply:
        """Send an operator's request to the active node. Raises RequestFailed or NoResponse."""
        reply = self.endpoints[self.leader().name].request(method, path, body, self.token, seconds=DEADLINE_SECONDS)
        if reply.status >= 300:
            raise RequestFailed(f"{method} {path}: {reply.status} {reply.raw[:500]!r}")
        return reply

    def call(self, method: str, path: str, body: Any = None) -> Reply:
        """Repeat an idempotent request until it succeeds."""
        return self.wait(lambda: self.call_once(method, path, body), f"{path} succeeds")

    def mount(self, path: str, body: object, table: str = "sys/mounts") -> None:
        def ensure_mounted() -> object:
            mounts = self.call_once("GET", table).data
            return f"{path}/" in mounts or self.call_once("POST", f"{table}/{path}", body)

        self.wait(ensure_mounted, f"{path} is mounted")

    def servers(self) -> dict[str, dict[str, Any]]:
        servers = self.call("GET", f"{RAFT}/configuration").data["config"]["servers"]
        return {server["node_id"]: server for server in servers}

    def list_connected(self) -> list[Node]:
        """Return the available nodes that reach the active node."""
        leader = self.leader()
        return [node for node in self.available if self.fabric.are_connected(node.name, leader.name)]

    def compare_replicas(self) -> dict[str, str]:
        """Run checks until one includes all members, and return their states."""
        path = f"{RAFT}/verify"

        def compare() -> dict[str, str] | None:
            after_index = self.call_once("POST", path).data["after_index"]
            self.wait(lambda: not self.call_once("GET", path).data["in_progress"], "the replica check is complete")
            result = self.call_once("GET", path).data
            states = {name: node["state"] for name, node in result["nodes"].items()}
            is_complete = {"unreachable", "unverified"}.isdisjoint(states.values())
            return states if result["index"] > after_index and is_complete else None

        return self.wait(compare, "all replicas are compared")

    def wait_until_serving(self) -> None:
        """Wait until all members are voters, and each one without an outage serves reads, if it reaches the leader."""
        for node in self.available:
            self.wait(lambda node=node: self._is_serving(node), f"{node.name} serves")
        self.wait(self._has_all_members, "all members vote")

    def wait_until_balanced(self) -> None:
        self.wait(lambda: len(self.balancer.count_connections()) == len(self.nodes), "the load balancer uses all nodes")

    def _has_all_members(self) -> bool:
        return self.voters() == set(self.nodes)

    def _is_serving(self, node: Node) -> bool:
        if self._find_role(node) and node.request("GET", "auth/token/lookup-self", token=self.token).status == 200:
            return True
        return node not in self.list_connected()

    def _find_role(self, node: Node) -> str:
        """Return "active", "standby", or "" for an unhealthy node. One that is slow or has a wrong clock still serves."""
        with suppress(NoResponse):
            health = node.request("GET", "sys/health", seconds=2)
            if health.status in {200, 429} or health.body.get("clock_wrong") or health.body.get("slow"):
                return "standby" if health.body["standby"] else "active"
        return ""

    def _require_no_exit(self, *nodes: Node) -> None:
        for node in nodes:
            if node.process is not None and not node.is_running:
                raise Violation(f"{node.name} exited by itself:\n{node.log[-1000:]}")
