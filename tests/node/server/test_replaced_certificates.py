"""A node reports a certificate that was replaced by mistake, or without its key."""

import time
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed448 import Ed448PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.harness.clusters.server_node import running_server_node
from support.harness.polling import wait_until
from support.samples.certificates import SampleCA
from support.servers.server import free_port

from strongroom_node.config.options import ServerOptions
from strongroom_node.runtime.problems.node import check_certificates


def write_key(directory, key):
    (directory / "tls.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


def write_certificate(directory, names):
    leaf = SampleCA(now=time.time()).issue(names=[*map(x509.DNSName, names.split())], usages=(), days=90)
    (directory / "tls.pem").write_text(leaf.pem)
    write_key(directory, leaf.key)


def running_tls_node(directory, names):
    write_certificate(directory, names)
    (directory / "server.hcl").write_text(f"""
storage "inmem" {{}}
listener "tcp" {{
  address       = "127.0.0.1:0"
  tls_cert_file = "{directory}/tls.pem"
  tls_key_file  = "{directory}/tls.key"
}}
api_addr      = "https://one.example.com:8200"
disable_mlock = true
""")
    return running_server_node(ServerOptions(config_paths=(str(directory / "server.hcl"),)))


@pytest.mark.parametrize(
    ("old", "new", "is_invalid"),
    [
        ("one.example.com lb.example.com", "www.example.com", True),
        ("*.example.com", "*.example.org", True),
        ("one.example.com lb.example.com", "LB.example.com", False),
        ("one.example.com", "*.example.com", False),
        ("*.example.com", "lb.example.com", False),
        ("localhost", "lb.example.com", False),
        ("one.example.com", "", False),
    ],
)
async def test_certificate_is_invalid_while_it_has_lost_all_its_names(tmp_path, old, new, is_invalid):
    async with running_tls_node(tmp_path, old) as node:
        for names, expected in ((new, is_invalid), (old, False)):
            write_certificate(tmp_path, names)
            assert node.reload({})
            assert ("certificate_invalid" in node.core.store.conditions.read()) is expected


async def test_failed_reload_is_a_problem_until_one_succeeds(tmp_path):
    async with running_tls_node(tmp_path, "one.example.com") as node:

        def reload():
            node.reload({})
            return [problem.subject for problem in node.core.node_problems.checks["the latest reload"]()]

        write_key(tmp_path, Ed448PrivateKey.generate())
        assert reload() == ["a listener's certificate"]
        assert "the private key does not match" in node.reload_problems["listeners"]
        write_certificate(tmp_path, "one.example.com")
        config = tmp_path / "server.hcl"
        config.write_text(config.read_text() + "ui = true\n")  # needs a restart, which is no failure
        assert reload() == []
        config.write_text("{")
        assert reload() == ["its configuration"]


def write_chain(directory, ca, *, address="127.0.0.1", has_chain=True, days=90):
    names = [x509.IPAddress(ip_address(address)), x509.DNSName("lb.example.com")]
    leaf = ca.issue(names=names, usages=(), days=days)
    (directory / "tls.pem").write_text(leaf.pem + ca.pem * has_chain)
    (directory / "tls.key").write_text(leaf.key_pem)


def create_trusted_ca(directory):
    root = SampleCA(now=time.time())
    (directory / "ca.pem").write_text(root.pem)
    return SampleCA("Issuing", root, now=time.time())


def running_raft_node(directory, *, peer_count=1, listener_settings=""):
    ports = [free_port() for _ in range(1 + peer_count)]
    joins = "".join(
        f'retry_join {{\nleader_api_addr = "https://127.0.0.1:{port}"\nleader_ca_cert_file = "{directory}/ca.pem"\n}}\n'
        for port in ports
    )
    cluster_address = f"127.0.0.1:{free_port()}"
    (directory / "server.hcl").write_text(f"""
storage "raft" {{
  path = "{directory}/data"
  {joins}
}}
listener "tcp" {{
  address         = "127.0.0.1:{ports[0]}"
  cluster_address = "{cluster_address}"
  tls_cert_file   = "{directory}/tls.pem"
  tls_key_file    = "{directory}/tls.key"
  {listener_settings}
}}
api_addr      = "https://127.0.0.1:{ports[0]}"
cluster_addr  = "https://{cluster_address}"
disable_mlock = true
workers       = 0
""")
    return running_server_node(ServerOptions(config_paths=(str(directory / "server.hcl"),)))


def read_trust(node):
    """Return the warning about the certificate, and whether the node leaves service."""
    summaries = (each.summary for each in check_certificates(node.core) if each.code == "certificate_untrusted")
    return "".join(summaries), "certificate_invalid" in node.core.store.conditions.read()


@pytest.mark.integration
async def test_node_leaves_service_after_reloading_a_certificate_that_its_peers_reject(tmp_path):
    ca = create_trusted_ca(tmp_path)
    write_chain(tmp_path, ca)
    async with running_raft_node(tmp_path) as node:
        for mistake, reason in (
            ({"has_chain": False}, "unable to get local issuer"),
            ({"address": "127.0.0.2"}, "IP address mismatch"),
            ({"ca": SampleCA("Other", now=time.time())}, "signed certificate in certificate chain"),
        ):
            assert read_trust(node) == ("", False)
            write_chain(tmp_path, **{"ca": ca} | mistake)
            node.reload({})
            warning, is_invalid = read_trust(node)
            assert reason in warning
            assert is_invalid
            ca = create_trusted_ca(tmp_path)  # one reload may change both files
            write_chain(tmp_path, ca)
            node.reload({})
        write_chain(tmp_path, ca, days=-1)
        node.reload({})
        assert read_trust(node) == ("", True)


@pytest.mark.integration
@pytest.mark.parametrize("peer_count", [0, 1])
async def test_certificate_that_never_matched_is_at_most_a_warning(tmp_path, peer_count):
    write_chain(tmp_path, create_trusted_ca(tmp_path), has_chain=False)
    async with running_raft_node(tmp_path, peer_count=peer_count) as node:
        warning, is_invalid = read_trust(node)
        assert (bool(warning), is_invalid) == (bool(peer_count), False)


@pytest.mark.integration
async def test_automatic_reload_verifies_the_certificate_against_the_current_ca(tmp_path):
    write_chain(tmp_path, create_trusted_ca(tmp_path))
    settings = 'tls_auto_reload = true\ntls_auto_reload_interval = "1s"'
    async with running_raft_node(tmp_path, listener_settings=settings) as node:
        context = node.listeners[0].tls_context
        write_chain(tmp_path, create_trusted_ca(tmp_path))
        await wait_until(lambda: context.current is not context)
        assert read_trust(node) == ("", False)


@pytest.mark.integration
async def test_replaced_join_ca_is_only_a_warning_until_the_certificate_is_wrong_too(tmp_path):
    ca = create_trusted_ca(tmp_path)
    write_chain(tmp_path, ca)
    async with running_raft_node(tmp_path) as node:
        create_trusted_ca(tmp_path)
        for has_chain in (True, False, True):
            write_chain(tmp_path, ca, has_chain=has_chain)
            node.reload({})
            warning, is_invalid = read_trust(node)
            assert warning
            assert is_invalid is not has_chain
