"""Cluster certificates: the cluster's own CA and a certificate for each node.

A node's certificate contains only the node ID, which both sides of a connection verify. This module generates the keys
and never writes them to disk. Keys are ECDSA P-256, which every TLS 1.3 implementation supports.

The certificates do not expire. The replicated record of the CAs alone decides which are trusted, because nodes with
wrong clocks must still be able to connect (docs/design/consensus.md#sealed-nodes).
"""

import datetime as dt
import ssl
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import PREVIOUS_RELEASE
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_storage.crypto.secret import SecretBytes

# How long a connection stays open after the CA of the peer's certificate is retired, so that the peer can reconnect
# with its new certificate.
RETIRED_CA_GRACE_SECONDS: Final = 5.0
# No node checks the dates. The second is RFC 5280's value for a certificate without an expiry.
_NOT_BEFORE: Final = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)
_NOT_AFTER: Final = dt.datetime(9999, 12, 31, 23, 59, 59, tzinfo=dt.UTC)
_CA_NAME: Final = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "strongroom cluster")])


class CertificateInvalid(ClusterError):
    """A certificate is not valid for a node of this cluster."""


class ReleaseUnsupported(CertificateInvalid):
    """The node `peer` has a valid certificate, but no protocol in common with this node."""

    def __init__(self, peer: str) -> None:
        super().__init__(f"the peer has no protocol in common with this node, like a release before {PREVIOUS_RELEASE}")
        self.peer = peer


@dataclass(frozen=True, slots=True)
class ClusterCA:
    """The cluster's CA. Its key must be stored behind the barrier."""

    certificate: bytes  # PEM
    key: SecretBytes = field(repr=False)  # PEM, PKCS #8


def generate_ca() -> ClusterCA:
    """Generate a CA."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(_CA_NAME)
        .issuer_name(_CA_NAME)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_build_key_usage(signs_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return ClusterCA(certificate.public_bytes(serialization.Encoding.PEM), _encode_key(key))


def issue_node_certificate(ca: ClusterCA, node_id: str, *, other_ca: bytes = b"") -> NodeCredentials:
    """Issue a node certificate with a new key.

    During a CA rotation, `other_ca` is the other CA's certificate. First every node trusts both CAs, then every
    node gets a certificate from the new CA, and then the old CA is removed.
    """
    issuer = x509.load_pem_x509_certificate(ca.certificate)
    issuer_key = serialization.load_pem_private_key(ca.key.reveal(), None)
    if not isinstance(issuer_key, ec.EllipticCurvePrivateKey):
        raise CertificateInvalid("the CA key has an unsupported type")
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([]))
        .issuer_name(issuer.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(node_id)]), critical=True)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_build_key_usage(signs_certificates=False), critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False
        )
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False)
        .sign(issuer_key, hashes.SHA256())
    )
    pem = certificate.public_bytes(serialization.Encoding.PEM)
    return NodeCredentials(pem, _encode_key(key), ca.certificate + other_ca)


def _read_node_id(tls: ssl.SSLObject) -> str:
    """Return the node ID in the peer's certificate. Raises CertificateInvalid unless it names exactly one node."""
    certificate = tls.getpeercert() or {}
    match certificate.get("subjectAltName", ()):
        case (("DNS", str(name)),) if name:
            return name
        case _:
            raise CertificateInvalid("the peer certificate must have exactly one DNS SAN, the node ID")


def identify_peer(tls: ssl.SSLObject, protocols: Mapping[str, int]) -> tuple[str, int]:
    """Return the node ID in the peer's certificate and the format version negotiated through ALPN.

    Raises CertificateInvalid, or ReleaseUnsupported if none of `protocols` was negotiated.
    """
    node_id = _read_node_id(tls)
    peer_format = protocols.get(tls.selected_alpn_protocol() or "")
    if peer_format is None:
        raise ReleaseUnsupported(node_id)
    return node_id, peer_format


def claims_node_id(der: bytes, node_id: str) -> bool:
    """Return whether an unverified certificate has the form of this node's, from any cluster's CA."""
    try:
        certificate = x509.load_der_x509_certificate(der)
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return certificate.issuer == _CA_NAME and names.get_values_for_type(x509.DNSName) == [node_id]
    except (
        ValueError,
        x509.InvalidVersion,
        x509.ExtensionNotFound,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):
        return False


def is_trusted(tls: ssl.SSLObject | None, trusted_cas: bytes) -> bool:
    """Return whether one of the CAs in `trusted_cas` (PEM) signed the peer's certificate.

    Connections last for days, so check again whenever a CA is retired. A connection without TLS comes from one of this
    node's own processes and is trusted.
    """
    der = None if tls is None else tls.getpeercert(binary_form=True)
    if der is None:
        return tls is None
    certificate = x509.load_der_x509_certificate(der)
    for ca in x509.load_pem_x509_certificates(trusted_cas):
        with suppress(ValueError, TypeError, InvalidSignature):
            certificate.verify_directly_issued_by(ca)
            return True
    return False


def _build_key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _encode_key(key: ec.EllipticCurvePrivateKey) -> SecretBytes:
    return SecretBytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
