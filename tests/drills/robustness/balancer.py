"""The load balancer of a run: HAProxy with the supplied file, changed only through its admin socket."""

import csv
import socket
from contextlib import ExitStack

from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import Cluster, Node

LISTENER_SETTINGS = 'proxy_protocol_behavior = "allow_authorized"\n  proxy_protocol_authorized_addrs = ["127.0.0.1"]'


class LoadBalancer:
    """Runs until `closing` is closed. Each of the three nodes has one of the file's server lines."""

    def __init__(self, cluster: Cluster, closing: ExitStack) -> None:
        self._haproxy = closing.enter_context(running_haproxy(cluster.folder, cluster.tls_endpoints))
        servers = zip(cluster.nodes, self._haproxy.server_names, strict=True)
        self._servers = {node_name: f"nodes/{server_name}" for node_name, server_name in servers}
        self.port = self._haproxy.port

    def block_clients(self, node: Node) -> None:
        self._change(f"disable server {self._servers[node.name]}")
        self._change(f"shutdown sessions server {self._servers[node.name]}")

    def admit_clients(self, node: Node) -> None:
        self._change(f"enable server {self._servers[node.name]}")

    def replace_node(self, old: Node, new: Node) -> None:
        server = self._servers[new.name] = self._servers.pop(old.name)
        output = self._send(f"set server {server} addr {new.host} port {new.tls_port}")
        assert "port changed" in output, output

    def count_connections(self) -> list[int]:
        """Return the number of open connections to each node that passes its health check."""
        rows = csv.DictReader(self._send("show stat nodes 4 -1").splitlines())  # 4: only the servers
        return [int(row["scur"]) for row in rows if row["status"] == "UP"]

    def _change(self, command: str) -> None:
        output = self._send(command)
        assert not output, output

    def _send(self, command: str) -> str:
        with socket.create_connection(("127.0.0.1", self._haproxy.admin_port)) as admin, admin.makefile() as output:
            admin.sendall(f"{command}\n".encode())
            return output.read().strip()
