"""Nodes with a second listener for a load balancer, which uses TLS and the PROXY protocol."""

import time

from cryptography import x509
from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.kv_cluster import KVCluster
from support.samples.certificates import DAY, SERVER, SampleCA
from support.servers.server import free_port

AGE_DAYS = 90  # of each certificate
LISTENER = """
listener "tcp" {{
  address                         = "127.0.0.1:{port}"
  cluster_address                 = "127.0.0.1:{cluster_port}"
  tls_cert_file                   = "{folder}/crt.pem"
  tls_key_file                    = "{folder}/key.pem"
  proxy_protocol_behavior         = "allow_authorized"
  proxy_protocol_authorized_addrs = ["127.0.0.1"]
}}
"""


class SecuredNodes(KVCluster):
    """Nodes that auto-unseal. `ports` are those of the TLS listeners."""

    def __init__(self, folder, days=90, more=""):
        """Issue a certificate that expires after a number of days."""
        self.ports = []
        super().__init__(folder, seal=STATIC_SEAL, extra=more)
        self._authority = SampleCA(now=time.time() - AGE_DAYS * DAY.total_seconds(), days=400)
        self.ca = self._authority.pem
        self.issue(days)

    def issue(self, days):
        """Replace the certificate files of the nodes."""
        issued = self._authority.issue(
            "nodes", names=[x509.DNSName("localhost")], usages=(SERVER,), days=AGE_DAYS + days
        )
        (self.folder / "crt.pem").write_text(issued.pem)
        (self.folder / "key.pem").write_text(issued.key_pem)

    def add(self):
        node = super().add()
        self.ports.append(free_port())
        node.extra = LISTENER.format(port=self.ports[-1], cluster_port=node.cluster_port, folder=self.folder)
        return node
