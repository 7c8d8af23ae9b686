"""Clusters whose nodes run under a UID without a name, and trust only an intermediate CA."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import format_stanza, running_database
from support.samples.certificates import TRUSTED, TRUSTED_PEM
from support.servers.databases.standby import run_statements

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.real_exec]

UID = 1_000_654_321
NAMELESS_UID_PREFIX = (
    *("env", *(f"--unset={name}" for name in ("LOGNAME", "USER", "LNAME", "USERNAME", "HOME"))),
    *("unshare", "--user", f"--map-user={UID}"),
)


def write_certificate(certificate_file, key_file):
    leaf = TRUSTED.issue_cert("127.0.0.1")
    certificate_file.write_bytes(b"".join(pem.bytes() for pem in leaf.cert_chain_pems))
    leaf.private_key_pem.write_to_path(key_file)
    key_file.chmod(0o600)
    for file in (certificate_file, key_file):
        shutil.chown(file, file.parent.stat().st_uid)


class RestrictedCluster(Cluster):
    def issue_certificate(self, days=90):
        write_certificate(self.folder / "crt.pem", self.folder / "key.pem")
        self.ca_file.write_text(TRUSTED_PEM)

    def create_node(self, *arguments, **options):
        return super().create_node(*arguments, prefix=NAMELESS_UID_PREFIX, **options)


def start_database(name, ca_file, stack):
    """Start a database with TLS, and return a storage stanza that verifies it."""
    server = stack.enter_context(running_database(name))
    certificate_file, key_file = server.home / "data" / "server.crt", server.home / "data" / "server.key"
    write_certificate(certificate_file, key_file)
    if name == "postgresql":
        run_statements(server, "ALTER SYSTEM SET ssl = on")
        stanza = format_stanza(server.url.replace("sslmode=disable", f"sslmode=verify-full&sslrootcert={ca_file}"))
    else:
        server.options += [f"--ssl-cert={certificate_file}", f"--ssl-key={key_file}"]
        stanza = format_stanza(server.url.partition("?")[0], tls_ca_file=str(ca_file))
    server.stop()
    server.start()
    return stanza


@pytest.mark.parametrize("storage", ["raft", "postgresql", "mariadb"])
def test_three_nodes_with_tls_start_take_a_write_and_fail_over(tmp_path, storage):
    with ExitStack() as stack:
        stanza = storage if storage == "raft" else start_database(storage, tmp_path / "ca.pem", stack)
        cluster = RestrictedCluster(tmp_path, storage=stanza, tls="required")
        stack.callback(cluster.close, is_graceful=False)
        cluster.bootstrap()
        for node in cluster:
            assert Path(f"/proc/{node.pid}/uid_map").read_text().split()[0] == str(UID)
        leader = cluster.leader()
        cluster.root(leader, "POST", "sys/mounts/kv", {"type": "kv"})
        cluster.root(cluster.standbys()[0], "PUT", "kv/before", {"value": "1"})

        cluster.kill(leader)
        cluster.root(cluster.leader(), "PUT", "kv/after", {"value": "2"})
        cluster.start(leader)
        cluster.unseal(leader)
        cluster.verify_replicas()  # with the CLI, which also trusts only the intermediate
        for node in cluster:
            assert [cluster.root(node, "GET", f"kv/{key}").data["value"] for key in ("before", "after")] == ["1", "2"]
