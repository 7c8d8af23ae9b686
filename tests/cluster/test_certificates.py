"""How a node identifies a peer and decides whether it still trusts its certificate."""

import datetime as dt
import ssl
from types import SimpleNamespace

import pytest
from cryptography import x509

from strongroom_cluster.tls import certificates
from strongroom_cluster.tls.certificates import CertificateInvalid, generate_ca, issue_node_certificate
from strongroom_cluster.tls.credentials import create_tls_context

PROTOCOLS = {"raft/2": 2}


def build_tls(peer_certificate, protocol="raft/2"):
    return SimpleNamespace(selected_alpn_protocol=lambda: protocol, getpeercert=lambda **_options: peer_certificate)


@pytest.mark.parametrize("names", [(), (("DNS", ""),), (("URI", "n1"),), (("DNS", "n1"), ("DNS", "n2"))])
def test_certificate_that_does_not_name_exactly_one_node_is_rejected(names):
    with pytest.raises(CertificateInvalid, match="exactly one DNS SAN"):
        certificates.identify_peer(build_tls({"subjectAltName": names}), PROTOCOLS)


@pytest.mark.parametrize("protocol", [None, "raft/3"])
def test_peer_with_an_unsupported_alpn_protocol_is_rejected(protocol):
    certificate = {"subjectAltName": (("DNS", "n1"),)}
    assert certificates.identify_peer(build_tls(certificate), PROTOCOLS) == ("n1", 2)
    with pytest.raises(CertificateInvalid, match="no protocol in common"):
        certificates.identify_peer(build_tls(certificate, protocol), PROTOCOLS)


def test_peer_is_trusted_only_with_a_certificate_that_a_trusted_ca_signed():
    ca, other = generate_ca(), generate_ca()
    tls = build_tls(ssl.PEM_cert_to_DER_cert(issue_node_certificate(ca, "n1").certificate.decode()))
    assert certificates.is_trusted(tls, other.certificate + ca.certificate)
    assert not certificates.is_trusted(tls, other.certificate)
    assert not certificates.is_trusted(build_tls(None), ca.certificate)


def test_node_certificate_is_not_a_ca():
    certificate = x509.load_pem_x509_certificate(issue_node_certificate(generate_ca(), "n1").certificate)
    assert not certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    assert not certificate.extensions.get_extension_for_class(x509.KeyUsage).value.key_cert_sign


def generate_dated_credentials(monkeypatch, days_ahead):
    """Return credentials that are dated as by release 0.6.0 with a wrong clock."""
    issued_at = dt.datetime.now(dt.UTC) + dt.timedelta(days=days_ahead)
    monkeypatch.setattr(certificates, "_NOT_BEFORE", issued_at - dt.timedelta(days=1))
    monkeypatch.setattr(certificates, "_NOT_AFTER", issued_at + dt.timedelta(days=30))
    return issue_node_certificate(generate_ca(), "n1")


def shake_hands(client_context, server_context):
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server)
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    server.do_handshake()
    return client.getpeercert()["subjectAltName"], server.getpeercert()["subjectAltName"]


@pytest.mark.parametrize("days_ahead", [365, -4000])
def test_handshake_ignores_the_dates_of_a_trusted_ca_and_its_certificates(monkeypatch, days_ahead):
    credentials = generate_dated_credentials(monkeypatch, days_ahead)
    contexts = [create_tls_context(credentials, is_server=is_server) for is_server in (False, True)]
    assert shake_hands(*contexts) == ((("DNS", "n1"),),) * 2


def test_handshake_rejects_a_ca_that_is_not_in_the_record_whatever_its_dates():
    client = create_tls_context(issue_node_certificate(generate_ca(), "n1"), is_server=False)
    server = create_tls_context(issue_node_certificate(generate_ca(), "n2"), is_server=True)
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(client, server)


def test_new_certificates_are_valid_at_any_time_for_releases_that_check_dates():
    ca = generate_ca()
    for pem in (ca.certificate, issue_node_certificate(ca, "n1").certificate):
        certificate = x509.load_pem_x509_certificate(pem)
        assert (certificate.not_valid_before_utc.year, certificate.not_valid_after_utc.year) == (1970, 9999)
