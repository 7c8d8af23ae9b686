"""Three nodes whose clients connect over TLS, with a certificate from an intermediate CA."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cryptography import x509
from support.harness.clusters.cluster import Node
from support.harness.clusters.secured_nodes import SecuredNodes
from support.samples.certificates import SERVER, SampleCA


class TLSCluster(SecuredNodes):
    def __init__(self, folder: Path, extra: str = "") -> None:
        super().__init__(folder, more=extra)
        self.ca = SampleCA("Intermediate", root := SampleCA(now=time.time() - 60), now=time.time() - 60)
        leaf = self.ca.issue("nodes", names=[x509.DNSName("localhost")], usages=(SERVER,))
        (folder / "crt.pem").write_text(leaf.pem + self.ca.pem)
        (folder / "key.pem").write_text(leaf.key_pem)
        self.ca_file = folder / "ca.pem"
        self.ca_file.write_text(root.pem)

    def get_tls_port(self, node: Node) -> int:
        return self.ports[list(self.nodes).index(node.name)]


@contextmanager
def running_tls_cluster(folder: Path, extra: str = "") -> Iterator[TLSCluster]:
    cluster = TLSCluster(folder, extra)
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close()
