"""A cluster as an operator deploys it, which starts on the previous release and is then upgraded to this checkout.

`operator new-cluster -local` generates its files: three nodes with TLS, the web UI and a file audit device, behind
HAProxy. Only HAProxy's ports are changed.
"""

import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import PATIENT, SECONDS_MAX, Cluster, Node, Reply
from support.servers.released import PREVIOUS, unpack
from support.servers.server import BINARY, clean_environment, free_port


class Deployment(Cluster):
    """A node's name is its host. Its audit file is `node.folder / "logs/audit.log"`."""

    def __init__(self, folder: Path, binary: Path, extra: str, environment: Mapping[str, str]) -> None:
        super().__init__(folder, 0, binary=binary, extra=extra, environment={**PATIENT, **environment})
        self.output = folder / "cluster"
        self.ca_file = self.output / "ca.pem"
        self.balancer = Node("haproxy", folder, free_port(), 0)
        self._haproxy = ExitStack()
        self._configurations: dict[str, str] = {}
        # The nodes' ports are fixed, so each deployment derives a loopback network from its unique port.
        network = f"127.{self.balancer.port // 256}.{self.balancer.port % 256}"
        self._unused_hosts = (f"{network}.{number}" for number in range(11, 255))
        (folder / "seal.hcl").write_text(self.seal)
        self._generate_nodes(3, "-local", "-seal-config=seal.hcl", f"-balancer-source={self.balancer_host}")
        self.balancer.context = self.create_tls_context()

    @property
    def client_environment(self) -> dict[str, str]:
        """The variables with which this checkout's CLI reaches HAProxy with the root token."""
        return {
            "PATH": os.pathsep.join([str(BINARY.parent), os.environ["PATH"]]),
            "VAULT_ADDR": self.balancer.address,
            "VAULT_CACERT": str(self.ca_file),
            "VAULT_TOKEN": self.token,
        }

    def call(self, method: str, path: str, body: Any = None, **options: Any) -> Reply:
        """Send a request through HAProxy with the root token, which must succeed."""
        return self.root(self.balancer, method, path, body, **options)

    def run_cli(
        self, *arguments: str, stdin: str = "", check: bool = True, **variables: str
    ) -> subprocess.CompletedProcess[str]:
        """Run this checkout's CLI. `variables` override `client_environment`."""
        result = subprocess.run(
            [BINARY, *arguments],
            input=stdin,
            env=clean_environment(self.folder, {**self.client_environment, **variables}),
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )
        assert not (check and result.returncode), result
        return result

    def _generate_nodes(self, count: int, *flags: str) -> list[Node]:
        hosts = [next(self._unused_hosts) for _ in range(count)]
        self.run_cli("operator", "new-cluster", f"-out={self.output}", *flags, *hosts)
        for host in hosts:
            node = Node(host, self.output / host, 8200, 8201, host=host, environment=dict(self.environment))
            node.context = self.create_tls_context()
            self.nodes[host] = node
            self._configurations[host] = (node.folder / "server.hcl").read_text()
        return [self[host] for host in hosts]

    def configuration(self, node: Node, *, joins: bool = True) -> str:
        return self._configurations[node.name]

    def restart_balancer(self) -> None:
        """Start HAProxy with the latest generated file, on the same port as before."""
        self._haproxy.close()
        self._haproxy.enter_context(
            running_haproxy(self.folder, configuration=self.output / "haproxy.cfg", port=self.balancer.port)
        )
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        """Wait until all nodes are unsealed voters, and HAProxy serves requests."""
        self.wait(lambda: self.voters() == set(self.nodes), "all nodes vote")
        self.wait(lambda: all(self.health(node) in {200, 429} for node in (*self, self.balancer)), "all are healthy")

    def upgrade(self) -> None:
        """Restart one node at a time on this checkout, the active one last."""
        self.binary = BINARY
        for node in (*self.standbys(), self.leader()):
            self.stop(node)
            self.start(node)
            self.wait_until_healthy()

    def replace_node(self, old_node: Node) -> Node:
        """Stop and remove a node, and return a new one on another host. The old node's files remain."""
        self.stop(old_node)
        del self.nodes[old_node.name]
        self.root(self.leader(), "POST", "sys/storage/raft/remove-peer", {"server_id": old_node.name})
        (new_node,) = self._generate_nodes(1, f"-remove={old_node.host}")
        self.start(new_node)
        self.restart_balancer()
        return new_node

    def close(self, *, is_graceful: bool = True) -> None:
        super().close(is_graceful=is_graceful)
        self._haproxy.close()


@contextmanager
def running_deployment(
    folder: Path, *, extra: str = "", environment: Mapping[str, str] | None = None
) -> Iterator[Deployment]:
    """Run an initialized deployment of the previous release. Each node gets `extra` settings and `environment`."""
    (folder / "release").mkdir(parents=True)
    deployment = Deployment(folder, unpack(folder / "release", PREVIOUS), extra, environment or {})
    try:
        deployment.bootstrap()
        deployment.restart_balancer()
        yield deployment
    finally:
        deployment.close(is_graceful=False)
