"""The production shape of a drill's nodes: TLS and auditing."""

import ssl
import time

from cryptography import x509
from drills.stage import Drill
from support.samples.certificates import SERVER, SampleCA
from support.servers.server import free_port

CONFIGURATION = """
listener "tcp" {{
  address         = "{node.host}:{port}"
  cluster_address = "{node.host}:{node.cluster_port}"
  tls_cert_file   = "{folder}/crt.pem"
  tls_key_file    = "{folder}/key.pem"
  {settings}
}}
audit "file" "main" {{
  options {{ file_path = "{node.folder}/audit.log" }}
}}
"""


def add_audited_tls_listeners(drill: Drill, settings: str = "") -> None:
    """Give every node a file audit device, and a TLS listener with further `settings`."""
    folder = drill.cluster.folder
    ca = SampleCA(now=time.time() - 60)
    leaf = ca.issue("nodes", names=[x509.DNSName("localhost")], usages=(SERVER,))
    (folder / "crt.pem").write_text(leaf.pem)
    (folder / "key.pem").write_text(leaf.key_pem)
    for node in drill.cluster:
        node.tls = (free_port(), ssl.create_default_context(cadata=ca.pem))
        node.extra += CONFIGURATION.format(node=node, port=node.tls[0], folder=folder, settings=settings)
