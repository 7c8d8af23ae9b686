"""The load balancer of a run: HAProxy with the supplied file, which is never reloaded."""

import csv
from contextlib import ExitStack

from support.harness.clusters.balancers import BACKENDS, SERVER_NAMES, running_haproxy
from support.harness.clusters.cluster import Cluster, Node
from support.servers.hosts.name_server import NameServer

LISTENER_SETTINGS = 'proxy_protocol_behavior = "allow_authorized"\n  proxy_protocol_authorized_addrs = ["127.0.0.1"]'


class LoadBalancer:
    """Runs until `closing` is closed. Each of the three nodes has one of the file's server lines.

    With a `name_server`, the lines have host names, which only that server resolves. Otherwise they have IP addresses.
    """

    def __init__(self, cluster: Cluster, closing: ExitStack, name_server: NameServer | None) -> None:
        self._name_server = name_server
        self._server_names = dict(zip(cluster.nodes, SERVER_NAMES, strict=True))
        endpoints = cluster.tls_endpoints
        prefix = ()
        if name_server:
            endpoints = [f"{self._get_host_name(node)}:{node.tls_port}" for node in cluster]
            prefix = name_server.prefix
        for node in cluster:
            self.publish_address(node)
        self._haproxy = closing.enter_context(running_haproxy(cluster.folder, endpoints, prefix=prefix))
        self.port = self._haproxy.port

    def block_clients(self, node: Node) -> None:
        self._haproxy.block_clients(self._server_names[node.name])

    def admit_clients(self, node: Node) -> None:
        self._haproxy.admit_clients(self._server_names[node.name])

    def replace_node(self, old: Node, new: Node) -> None:
        name = self._server_names[new.name] = self._server_names.pop(old.name)
        self.publish_address(new)
        for backend in BACKENDS:
            output = self._haproxy.run_command(f"set server {backend}/{name} addr {new.host} port {new.tls_port}")
            assert "port changed" in output, output

    def publish_address(self, node: Node) -> None:
        """Point the node's host name, if it has one, at its current address."""
        if self._name_server:
            self._name_server.records[self._get_host_name(node)] = [node.host]

    def has_address(self, node: Node) -> bool:
        """Return whether every backend has the node's current address."""
        address = f"{node.host}:{node.tls_port}"
        return all(address in {row["addr"] for row in self._list_servers(backend)} for backend in BACKENDS)

    def count_connections(self) -> list[int]:
        """Return the number of open connections to each node that passes its health check."""
        return [int(row["scur"]) for row in self._list_servers("nodes") if row["status"] == "UP"]

    def _list_servers(self, backend: str) -> list[dict[str, str]]:
        output = self._haproxy.run_command(f"show stat {backend} 4 -1")  # 4: only the servers
        return list(csv.DictReader(output.splitlines()))

    def _get_host_name(self, node: Node) -> str:
        return f"{self._server_names[node.name]}.example.com"
