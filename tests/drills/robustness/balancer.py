"""The load balancer of a run: HAProxy with the supplied file, changed only through its admin socket."""

import csv
from contextlib import ExitStack

from support.harness.clusters.balancers import BACKENDS, running_haproxy
from support.harness.clusters.cluster import Cluster, Node

LISTENER_SETTINGS = 'proxy_protocol_behavior = "allow_authorized"\n  proxy_protocol_authorized_addrs = ["127.0.0.1"]'


class LoadBalancer:
    """Runs until `closing` is closed. Each of the three nodes has one of the file's server lines."""

    def __init__(self, cluster: Cluster, closing: ExitStack) -> None:
        self._haproxy = closing.enter_context(running_haproxy(cluster.folder, cluster.tls_endpoints))
        self._server_names = dict(zip(cluster.nodes, self._haproxy.server_names, strict=True))
        self.port = self._haproxy.port

    def block_clients(self, node: Node) -> None:
        self._haproxy.block_clients(self._server_names[node.name])

    def admit_clients(self, node: Node) -> None:
        self._haproxy.admit_clients(self._server_names[node.name])

    def replace_node(self, old: Node, new: Node) -> None:
        name = self._server_names[new.name] = self._server_names.pop(old.name)
        for backend in BACKENDS:
            output = self._haproxy.run_command(f"set server {backend}/{name} addr {new.host} port {new.tls_port}")
            assert "port changed" in output, output

    def count_connections(self) -> list[int]:
        """Return the number of open connections to each node that passes its health check."""
        rows = csv.DictReader(self._haproxy.run_command("show stat nodes 4 -1").splitlines())  # 4: only the servers
        return [int(row["scur"]) for row in rows if row["status"] == "UP"]
