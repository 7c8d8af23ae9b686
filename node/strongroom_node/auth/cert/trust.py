"""Verify a certificate chain against trusted CAs (RFC 5280, section 6). No I/O, but takes milliseconds."""

from datetime import datetime
from typing import Final

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID
from cryptography.x509.verification import Criticality, ExtensionPolicy, PolicyBuilder, Store, VerificationError

DEPTH_MAX: Final = 8
"""Maximum number of intermediate CAs. Real chains rarely have more than three."""

_CLIENT_USAGES: Final = frozenset({ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})

Chain = tuple[x509.Certificate, ...]

# Private CAs often omit extensions that Web PKI CAs must include.
_LEAF_POLICY: Final = (
    ExtensionPolicy.webpki_defaults_ee()
    .may_be_present(x509.SubjectAlternativeName, Criticality.AGNOSTIC, None)
    .may_be_present(x509.AuthorityKeyIdentifier, Criticality.AGNOSTIC, None)
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, None)  # checked by `allows_client_auth`
    .may_be_present(x509.CertificatePolicies, Criticality.AGNOSTIC, None)  # no policy is required, so any is valid
)
_CA_POLICY: Final = (
    ExtensionPolicy.webpki_defaults_ca()
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, None)
    .may_be_present(x509.CertificatePolicies, Criticality.AGNOSTIC, None)
    # RFC 5280, 6.1.4 (k), requires this extension with `cA` true, which the library checks. Only CAs that issue new
    # certificates must mark it critical.
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
)


class CertificateUntrusted(Exception):
    """The certificate is not trusted or not usable. The message is empty if its issuer is unknown."""


class TrustAnchors:
    """The trust anchors of a role: CA certificates and directly trusted client certificates."""

    def __init__(self, certificates: Chain) -> None:
        """Build the trust store that all verifications share."""
        self.certificates = certificates
        self._subjects = {certificate.subject for certificate in certificates}
        self._store = Store(list(certificates))

    def verify_chain(self, leaf: x509.Certificate, intermediates: Chain, now: datetime) -> Chain:
        """Return the chain from a client certificate to a trust anchor, including both. Raises CertificateUntrusted.

        Only one of the client's `intermediates` is tried per subject, because a client could send
        many that sign each other. An intermediate that a trust anchor issued directly is preferred.
        """
        if not leaf.not_valid_before_utc <= now <= leaf.not_valid_after_utc:
            raise CertificateUntrusted("certificate has expired or is not yet valid")
        if leaf in self.certificates:
            return (leaf,)
        intermediates_by_subject = {
            certificate.subject: certificate
            for certificate in sorted(intermediates, key=lambda certificate: certificate.issuer in self._subjects)
        }
        if not self._subjects.intersection(
            [leaf.issuer, *(certificate.issuer for certificate in intermediates_by_subject.values())]
        ):
            raise CertificateUntrusted
        if not allows_client_auth(leaf):
            raise CertificateUntrusted("certificate specifies an incompatible key usage")
        builder = PolicyBuilder().extension_policies(ca_policy=_CA_POLICY, ee_policy=_LEAF_POLICY)
        verifier = builder.store(self._store).time(now).max_chain_depth(DEPTH_MAX).build_client_verifier()
        try:
            return tuple(verifier.verify(leaf, list(intermediates_by_subject.values())).chain)
        except VerificationError as error:
            raise CertificateUntrusted(_extract_reason(error)) from None


def allows_client_auth(certificate: x509.Certificate) -> bool:
    """Return True unless the certificate has an extended key usage that excludes client authentication."""
    try:
        usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return True
    return not _CLIENT_USAGES.isdisjoint(usages)


def _extract_reason(error: VerificationError) -> str:
    """Return the library's error message without its boilerplate."""
    reason = str(error).removeprefix("validation failed: ").removeprefix("candidates exhausted: ")
    return reason.partition(" (encountered")[0][:200]
