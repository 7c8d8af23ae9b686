"""A node reports a certificate that was replaced by mistake, or without its key."""

import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed448 import Ed448PrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from support.harness.clusters.server_node import running_server_node

from strongroom_node.config.options import ServerOptions


def write_key(directory, key):
    (directory / "tls.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


def write_certificate(directory, names):
    key = Ed25519PrivateKey.generate()
    subject = x509.Name.from_rfc4514_string("CN=test")
    now = dt.datetime.now(dt.UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1)
    builder = builder.not_valid_before(now - dt.timedelta(1)).not_valid_after(now + dt.timedelta(90))
    builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names.split())), critical=False)
    (directory / "tls.pem").write_bytes(builder.sign(key, None).public_bytes(Encoding.PEM))
    write_key(directory, key)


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
