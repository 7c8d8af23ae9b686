"""How a node identifies a peer and decides whether it still trusts its certificate."""

import ssl
from types import SimpleNamespace

import pytest
from cryptography import x509

from strongroom_cluster.tls import certificates
from strongroom_cluster.tls.certificates import CertificateInvalid, generate_ca, issue_node_certificate

NOW = 1_700_000_000.0
DAY = 86_400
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
    with pytest.raises(CertificateInvalid, match="unsupported protocol"):
        certificates.identify_peer(build_tls(certificate, protocol), PROTOCOLS)


def test_peer_is_trusted_only_with_a_certificate_that_a_trusted_ca_signed():
    ca, other = generate_ca(NOW), generate_ca(NOW)
    tls = build_tls(ssl.PEM_cert_to_DER_cert(issue_node_certificate(ca, "n1", NOW).certificate.decode()))
    assert certificates.is_trusted(tls, other.certificate + ca.certificate)
    assert not certificates.is_trusted(tls, other.certificate)
    assert not certificates.is_trusted(build_tls(None), ca.certificate)


@pytest.mark.parametrize(("ca_age_days", "validity_days"), [(0, 30), (3640, 10)])
def test_node_certificate_is_not_a_ca_and_expires_after_30_days_or_with_its_ca(ca_age_days, validity_days):
    credentials = issue_node_certificate(generate_ca(NOW - ca_age_days * DAY), "n1", NOW)
    certificate = x509.load_pem_x509_certificate(credentials.certificate)
    assert certificate.not_valid_after_utc.timestamp() == NOW + validity_days * DAY
    assert not certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    assert not certificate.extensions.get_extension_for_class(x509.KeyUsage).value.key_cert_sign
