"""A private network: one network namespace per node on a bridge, with links that can be cut in either direction.

Needs root and `ip`. Addresses start at 10.77.x.1. Clients reach all nodes, whichever links are cut.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from support.harness.clusters.cluster import Cluster, Node

API_PORT, CLUSTER_PORT = 8200, 8201


class Network:
    """The network namespaces of a cluster's nodes. Create them before the nodes start; `close` removes them."""

    def __init__(self, cluster: Cluster) -> None:
        self._tag = f"srd{os.getpid() % 10_000}"
        self._net = f"10.77.{os.getpid() % 250}"
        self.client_host = f"{self._net}.254"
        """The address from which the nodes see the processes outside their namespaces."""
        self._cuts: list[tuple[Node, str]] = []
        self._namespaces: dict[str, str] = {}
        self._run("link", "add", self._tag, "type", "bridge")
        self._run("addr", "add", f"{self.client_host}/24", "dev", self._tag)
        self._run("link", "set", self._tag, "up")
        for number, node in enumerate(cluster, 1):
            self._attach(node, number)

    @classmethod
    def create(cls, cluster: Cluster) -> Network | None:
        """Create the network, or return None if this machine does not allow it."""
        if os.geteuid() != 0 or shutil.which("ip") is None:
            return None
        try:
            return cls(cluster)
        except subprocess.CalledProcessError:
            return None

    def cut(self, source: Node, target: Node) -> None:
        """Drop all traffic from `source` to `target`."""
        self._run_in_namespace(source, "route", "add", "blackhole", f"{target.host}/32")
        self._cuts.append((source, target.host))

    def set_plugged_in(self, node: Node, *, is_plugged_in: bool) -> None:
        """Connect a node to the bridge, or drop all its traffic, including that of clients."""
        outside = f"{self._tag}o{node.host.rpartition('.')[2]}"
        self._run("link", "set", outside, "up" if is_plugged_in else "down")

    @contextmanager
    def drop_packets(self, node: Node, loss_rate: float) -> Iterator[None]:
        """Drop a share of a node's packets in each direction, including those of clients. Needs `iptables`."""
        drop = ("-m", "statistic", "--mode", "random", "--probability", str(loss_rate), "-j", "DROP")
        # TCP learns of a drop by its own firewall, so the receiver drops. But the host's firewall is never changed.
        self._run_iptables(node.name, "-A", "OUTPUT", "-d", self.client_host, *drop)
        for name in self._namespaces:
            self._run_iptables(name, "-A", "INPUT", "-d" if name == node.name else "-s", node.host, *drop)
        try:
            yield
        finally:
            for name in self._namespaces:
                self._run_iptables(name, "-F")

    def route_through(self, device: str, source: Node, targets: list[Node]) -> None:
        """Move a device into the namespace of `source`, and send the traffic for `targets` through it."""
        self._run("link", "set", device, "netns", self._namespaces[source.name])
        self._run_in_namespace(source, "link", "set", device, "up")
        for target in targets:
            route = (f"{target.host}/32", "dev", device, "src", source.host)
            # CUBIC is Linux's default. A host may be set to BBR, which loss hardly slows down.
            self._run_in_namespace(source, "route", "add", *route, "congctl", "cubic")

    def heal(self) -> None:
        """Restore all links."""
        for source, host in self._cuts:
            self._run_in_namespace(source, "route", "del", "blackhole", f"{host}/32")
        self._cuts.clear()

    def close(self) -> None:
        """Remove the namespaces and the bridge, if they exist."""
        for number, namespace in enumerate(self._namespaces.values(), 1):
            # The kernel removes a namespace's links only later, when the next network may already need their names.
            subprocess.run(["ip", "link", "del", f"{self._tag}o{number}"], check=False, capture_output=True)
            subprocess.run(["ip", "netns", "del", namespace], check=False, capture_output=True)
        subprocess.run(["ip", "link", "del", self._tag], check=False, capture_output=True)

    def _attach(self, node: Node, number: int) -> None:
        namespace, outside, inside = f"{self._tag}-{node.name}", f"{self._tag}o{number}", f"{self._tag}i{number}"
        self._run("netns", "add", namespace)
        self._namespaces[node.name] = namespace
        self._run("link", "add", outside, "type", "veth", "peer", "name", inside)
        self._run("link", "set", outside, "master", self._tag)
        self._run("link", "set", outside, "up")
        self._run("link", "set", inside, "netns", namespace)
        node.host, node.port, node.cluster_port = f"{self._net}.{number}", API_PORT, CLUSTER_PORT
        node.prefix = ("ip", "netns", "exec", namespace)
        self._run_in_namespace(node, "addr", "add", f"{node.host}/24", "dev", inside)
        self._run_in_namespace(node, "link", "set", inside, "up")
        self._run_in_namespace(node, "link", "set", "lo", "up")

    def _run_iptables(self, node_name: str, *arguments: str) -> None:
        self._run("netns", "exec", self._namespaces[node_name], "iptables", *arguments)

    def _run_in_namespace(self, node: Node, *arguments: str) -> None:
        self._run("-n", self._namespaces[node.name], *arguments)

    def _run(self, *arguments: str) -> None:
        subprocess.run(["ip", *arguments], check=True, capture_output=True)
