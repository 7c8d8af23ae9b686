"""TLS client certificates of any issuer and key type."""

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
from support.samples.certificates import SampleCA

from strongroom_node.http.server import client_certificates
from strongroom_node.http.settings import TLSSettings

pytestmark = pytest.mark.integration

CA = trustme.CA()
HANDSHAKE_ERRORS = (ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)


@pytest.fixture
def tls(tmp_path):
    issued = CA.issue_cert("localhost")
    issued.cert_chain_pems[0].write_to_path(tmp_path / "server.pem")
    issued.private_key_pem.write_to_path(tmp_path / "server.key")
    CA.cert_pem.write_to_path(tmp_path / "ca.pem")
    return TLSSettings(tmp_path / "server.pem", tmp_path / "server.key")


def build_client_options(issued=None, version=ssl.TLSVersion.TLSv1_3):
    """Return the connection options of a client that presents `issued`, or no certificate."""
    context = ssl.create_default_context()
    CA.configure_trust(context)
    context.maximum_version = version
    if issued is not None:
        issued.configure_cert(context)
    return {"ssl": context, "server_hostname": "localhost"}


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("is_requested", [True, False])
async def test_client_certificate_is_optional_and_any_issuer_is_accepted(tls, is_requested, version):
    """The auth method decides whether to trust it."""
    certificate = trustme.CA().create_child_ca().issue_cert("client.example")
    async with edge(tls=replace(tls, requests_client_certificate=is_requested)) as node:
        assert await (await node.connect(**build_client_options())).is_alive()
        for _ in range(2):
            client = await node.connect(**build_client_options(certificate, version))
            assert await client.is_alive()
        session = client.writer.get_extra_info("ssl_object").session
    first, *others = node.core.requests
    assert (first.client_certificate, first.client_chain) == (b"", ())
    sent = (
        [ssl.PEM_cert_to_DER_cert(pem.bytes().decode()) for pem in certificate.cert_chain_pems]
        if is_requested
        else [b""]
    )
    assert [[other.client_certificate, *other.client_chain] for other in others] == [sent, sent]
    assert session.has_ticket != is_requested, "a resumed session would not know the CAs"


async def test_oversized_certificate_chain_is_rejected(tls):
    certificate = CA.issue_cert(*(f"{number}.{'x' * 60}.example" for number in range(500)))
    async with edge(tls=tls) as node:
        with pytest.raises(HANDSHAKE_ERRORS):
            await (await node.connect(**build_client_options(certificate))).get("/v1/a")
        assert not node.core.requests


async def test_rsa_key_with_a_huge_exponent_is_rejected(tls, tmp_path):
    """With an exponent as long as the modulus, verifying a signature takes a hundred times longer."""
    normal_key = rsa.generate_private_key(65537, 2048).private_numbers()
    totient, private = (normal_key.p - 1) * (normal_key.q - 1), 65537
    while math.gcd(private, totient) != 1:
        private += 2
    public = rsa.RSAPublicNumbers(pow(private, -1, totient), normal_key.p * normal_key.q)
    crt = (private % (normal_key.p - 1), private % (normal_key.q - 1), normal_key.iqmp)
    numbers = rsa.RSAPrivateNumbers(normal_key.p, normal_key.q, private, *crt, public)
    certificate = SampleCA(key=numbers.private_key(unsafe_skip_rsa_key_validation=True))
    (tmp_path / "slow.pem").write_text(certificate.pem + certificate.key_pem)
    options = build_client_options()
    options["ssl"].load_cert_chain(tmp_path / "slow.pem")
    async with edge(tls=tls) as node:
        with pytest.raises(HANDSHAKE_ERRORS):
            await (await node.connect(**options)).get("/v1/a")
        assert not node.core.requests


@pytest.mark.parametrize(
    ("generate_key", "is_cheap"),
    [
        (lambda: ec.generate_private_key(ec.SECP521R1()), True),
        (lambda: ec.generate_private_key(ec.BrainpoolP512R1()), False),
        (ed25519.Ed25519PrivateKey.generate, True),
        (lambda: dsa.generate_private_key(1024), False),
        (lambda: rsa.generate_private_key(3, 1024), True),
    ],
    ids=["P-521", "brainpool", "Ed25519", "DSA", "RSA"],
)
def test_only_common_key_types_count_as_cheap_to_verify(generate_key, is_cheap):
    assert client_certificates.has_cheap_public_key(SampleCA().issue(key=generate_key()).der) is is_cheap


def test_a_diffie_hellman_key_is_rejected_without_being_loaded(monkeypatch):
    """Loading it takes seconds, and the client is not authenticated yet."""
    der = keys.replace_key(SampleCA().certificate, keys.DH_PUBLIC)
    loaded = []
    monkeypatch.setattr(x509.Certificate, "public_key", loaded.append)
    assert not client_certificates.has_cheap_public_key(der)
    assert not loaded


def test_unparsable_certificate_does_not_count_as_cheap_to_verify():
    """An exception would propagate into OpenSSL's callback, which usually treats it as acceptance."""
    version_3, version_2 = b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x01"
    for der in (b"nonsense", SampleCA().der.replace(version_3, version_2, 1)):
        assert not client_certificates.has_cheap_public_key(der)


async def test_only_certificates_of_configured_cas_are_received_if_the_openssl_library_is_inaccessible(
    tls, tmp_path, monkeypatch
):
    monkeypatch.setattr(client_certificates, "_library", None)
    for client_ca, is_received in ((None, False), (tmp_path / "ca.pem", True)):
        async with edge(tls=replace(tls, client_ca=client_ca)) as node:
            assert await (await node.connect(**build_client_options(CA.issue_cert("client.example")))).is_alive()
            assert bool(node.core.requests[0].client_certificate) == is_received
