"""Clients that show certificates, of whatever kind."""

import asyncio
import math
import ssl
from dataclasses import replace

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed25519, rsa
from support.harness.edge import edge
from support.samples import keys
from support.samples.certificates import Authority

from strongroom_node.http.server import client_certificates
from strongroom_node.http.settings import TLSSettings

pytestmark = pytest.mark.integration

AUTHORITY = trustme.CA()
REFUSED = (ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)


@pytest.fixture
def tls(tmp_path):
    issued = AUTHORITY.issue_cert("localhost")
    issued.cert_chain_pems[0].write_to_path(tmp_path / "server.pem")
    issued.private_key_pem.write_to_path(tmp_path / "server.key")
    AUTHORITY.cert_pem.write_to_path(tmp_path / "ca.pem")
    return TLSSettings(tmp_path / "server.pem", tmp_path / "server.key")


def showing(issued=None, version=ssl.TLSVersion.TLSv1_3):
    """How a client connects that shows a certificate, or none."""
    context = ssl.create_default_context()
    AUTHORITY.configure_trust(context)
    context.maximum_version = version
    if issued is not None:
        issued.configure_cert(context)
    return {"ssl": context, "server_hostname": "localhost"}


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("asks", [True, False])
async def test_nobody_needs_one_and_any_is_taken(tls, asks, version):
    """What it is worth, an auth method decides."""
    shown = trustme.CA().create_child_ca().issue_cert("client.example")
    async with edge(tls=replace(tls, asks_client_certificate=asks)) as node:
        assert await (await node.connect(**showing())).is_alive()
        for _ in range(2):
            client = await node.connect(**showing(shown, version))
            assert await client.is_alive()
        session = client.writer.get_extra_info("ssl_object").session
    first, *others = node.core.requests
    assert (first.client_certificate, first.client_chain) == (b"", ())
    sent = [ssl.PEM_cert_to_DER_cert(pem.bytes().decode()) for pem in shown.cert_chain_pems] if asks else [b""]
    assert [[other.client_certificate, *other.client_chain] for other in others] == [sent, sent]
    assert session.has_ticket != asks, "a resumed session would not know the authorities"


async def test_long_chains_are_refused(tls):
    shown = AUTHORITY.issue_cert(*(f"{number}.{'x' * 60}.example" for number in range(500)))
    async with edge(tls=tls) as node:
        with pytest.raises(REFUSED):
            await (await node.connect(**showing(shown))).get("/v1/a")
        assert not node.core.requests


async def test_keys_that_would_keep_the_node_busy_are_refused(tls, tmp_path):
    """An exponent as long as the modulus makes a signature take a hundred times as long to check."""
    usual = rsa.generate_private_key(65537, 2048).private_numbers()
    rest, private = (usual.p - 1) * (usual.q - 1), 65537
    while math.gcd(private, rest) != 1:
        private += 2
    public = rsa.RSAPublicNumbers(pow(private, -1, rest), usual.p * usual.q)
    crt = (private % (usual.p - 1), private % (usual.q - 1), usual.iqmp)
    numbers = rsa.RSAPrivateNumbers(usual.p, usual.q, private, *crt, public)
    shown = Authority(key=numbers.private_key(unsafe_skip_rsa_key_validation=True))
    (tmp_path / "slow.pem").write_text(shown.pem + shown.key_pem)
    how = showing()
    how["ssl"].load_cert_chain(tmp_path / "slow.pem")
    async with edge(tls=tls) as node:
        with pytest.raises(REFUSED):
            await (await node.connect(**how)).get("/v1/a")
        assert not node.core.requests


@pytest.mark.parametrize(
    ("make", "usual"),
    [
        (lambda: ec.generate_private_key(ec.SECP521R1()), True),
        (lambda: ec.generate_private_key(ec.BrainpoolP512R1()), False),
        (ed25519.Ed25519PrivateKey.generate, True),
        (lambda: dsa.generate_private_key(1024), False),
        (lambda: rsa.generate_private_key(3, 1024), True),
    ],
    ids=["P-521", "brainpool", "Ed25519", "DSA", "RSA"],
)
def test_usual_keys(make, usual):
    assert client_certificates.has_cheap_public_key(Authority().issue(key=make()).der) is usual


def test_a_diffie_hellman_key_is_rejected_without_being_loaded(monkeypatch):
    """Loading it takes seconds, and the client is not authenticated yet."""
    der = keys.replace_key(Authority().certificate, keys.DH_PUBLIC)
    loaded = []
    monkeypatch.setattr(x509.Certificate, "public_key", loaded.append)
    assert not client_certificates.has_cheap_public_key(der)
    assert not loaded


def test_what_cannot_be_read_has_no_usual_key():
    """An error would go into OpenSSL, which takes it for anything: mostly for a good certificate."""
    version_3, version_2 = b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x01"
    for der in (b"nonsense", Authority().der.replace(version_3, version_2, 1)):
        assert not client_certificates.has_cheap_public_key(der)


async def test_where_openssl_is_out_of_reach_only_known_authorities_are_taken(tls, tmp_path, monkeypatch):
    monkeypatch.setattr(client_certificates, "_library", None)
    for client_ca, shown in ((None, False), (tmp_path / "ca.pem", True)):
        async with edge(tls=replace(tls, client_ca=client_ca)) as node:
            assert await (await node.connect(**showing(AUTHORITY.issue_cert("client.example")))).is_alive()
            assert bool(node.core.requests[0].client_certificate) == shown
