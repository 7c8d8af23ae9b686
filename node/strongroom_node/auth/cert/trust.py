"""Verify a certificate chain against trusted CAs (RFC 5280, section 6). No I/O, but takes milliseconds."""

import re
from contextlib import suppress
from datetime import datetime
from itertools import pairwise
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID
from cryptography.x509.verification import Criticality, ExtensionPolicy, Policy, PolicyBuilder, Store, VerificationError

from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, is_ca_certificate
from strongroom_node.sdk.crypto.keys import load_subject_key

DEPTH_MAX: Final = 8
"""Maximum number of intermediate CAs. Real chains rarely have more than three."""

_CLIENT_USAGES: Final = frozenset({ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE})

_RSA_BITS_MIN: Final = 2048
_CURVES: Final = (ec.SECP224R1, ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_DIGESTS: Final = (hashes.SHA256, hashes.SHA384, hashes.SHA512)
_OUTSIDE_WEB_PKI: Final = re.compile(r"Forbidden|unsupported|malformed|2\.5\.29\.(33|36|54)")
"""Matches the library's errors about a feature that `private_pki` supports, which are not why a login failed."""

Chain = tuple[x509.Certificate, ...]


def _check_ca_usages(_policy: Policy, _certificate: x509.Certificate, usages: x509.ExtendedKeyUsage | None) -> None:
    if usages is not None and _CLIENT_USAGES.isdisjoint(usages):
        raise ValueError("a CA specifies an incompatible key usage")


def _require_ca(_policy: Policy, _certificate: x509.Certificate, constraints: x509.BasicConstraints) -> None:
    if not constraints.ca:
        raise ValueError("basicConstraints.cA must be asserted in a CA certificate")


# Private CAs often omit extensions that Web PKI CAs must include.
_LEAF_POLICY: Final = (
    ExtensionPolicy.webpki_defaults_ee()
    .may_be_present(x509.SubjectAlternativeName, Criticality.AGNOSTIC, None)
    .may_be_present(x509.AuthorityKeyIdentifier, Criticality.AGNOSTIC, None)
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, None)  # checked by `allows_client_auth`
    .may_be_present(x509.CertificatePolicies, Criticality.AGNOSTIC, None)  # no policy is required, so any is valid
    # `openssl req -x509` marks every certificate as a CA by default, and Vault lets such a client log in.
    .may_be_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, None)
)
_CA_POLICY: Final = (
    ExtensionPolicy.webpki_defaults_ca()
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, None)
    .may_be_present(x509.CertificatePolicies, Criticality.AGNOSTIC, None)
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _check_ca_usages)
    # RFC 5280, 6.1.4 (k), requires this extension with `cA` true, which the library checks. Only CAs that issue new
    # certificates must mark it critical.
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
)
_ISSUER_POLICY: Final = (
    ExtensionPolicy.webpki_defaults_ee()
    .may_be_present(x509.SubjectAlternativeName, Criticality.AGNOSTIC, None)
    .may_be_present(x509.AuthorityKeyIdentifier, Criticality.AGNOSTIC, None)
    .may_be_present(x509.CertificatePolicies, Criticality.AGNOSTIC, None)
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, None)
    .may_be_present(x509.NameConstraints, Criticality.AGNOSTIC, None)  # the certificate has no SAN to constrain
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _check_ca_usages)
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, _require_ca)
)
"""The policy of a version 1 certificate's issuer, which the library verifies as if it were the leaf."""


class CertificateUntrusted(Exception):
    """The certificate is not trusted or not usable. The message is empty if its issuer is unknown."""


class TrustAnchors:
    """The trust anchors of a role: CA certificates and directly trusted client certificates."""

    def __init__(self, certificates: Chain) -> None:
        """Build the trust store that all verifications share."""
        self.certificates = certificates
        self._anchors_by_subject: dict[x509.Name, list[x509.Certificate]] = {}
        for certificate in certificates:
            self._anchors_by_subject.setdefault(certificate.subject, []).append(certificate)
        self._subjects = set(self._anchors_by_subject)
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
        candidates = tuple(intermediates_by_subject.values())
        is_version_1 = leaf.version is x509.Version.v1
        if is_version_1 and leaf.extensions:
            raise CertificateUntrusted("a version 1 certificate cannot have extensions")
        try:
            if is_version_1:
                return self._verify_version_1(leaf, candidates, now)
            return self._build_chain(leaf, candidates, now, _LEAF_POLICY)
        except CertificateUntrusted as error:
            reason = str(error)
        try:
            return self._build_private_chain(leaf, _trace_issuers(leaf, intermediates_by_subject), now)
        except PARSE_ERRORS as error:
            raise CertificateUntrusted(str(error)[:200] if _OUTSIDE_WEB_PKI.search(reason) else reason) from None

    def _build_private_chain(self, leaf: x509.Certificate, intermediates: Chain, now: datetime) -> Chain:
        """Verify a chain without the restrictions of the Web PKI. Raises one of PARSE_ERRORS."""
        from strongroom_node.auth.cert import private_pki  # noqa: PLC0415 -- most nodes never need pyOpenSSL

        chain = private_pki.build_chain(leaf, intermediates, self._select_anchors((leaf, *intermediates)), now)
        if len(chain) > DEPTH_MAX + 2:
            raise ValueError("chain construction exceeds max depth")
        for certificate, issuer in pairwise(chain):
            # A version 1 root has no extension that makes it a CA. As a role's first certificate, it is a client.
            is_version_1_root = issuer.version is x509.Version.v1 and issuer in self.certificates[1:]
            if not is_ca_certificate(issuer) and not is_version_1_root:
                raise ValueError("basicConstraints.cA must be asserted in a CA certificate")
            if not allows_client_auth(issuer):
                raise ValueError("a CA specifies an incompatible key usage")
            if not _has_allowed_algorithms(certificate, issuer):
                raise ValueError("the signature has a forbidden algorithm")
        return chain

    def _select_anchors(self, certificates: Chain) -> Chain:
        """Return the anchors that the certificates name as their issuers. A chain ends at its first anchor."""
        issuer_names = dict.fromkeys(certificate.issuer for certificate in certificates)
        return tuple(anchor for name in issuer_names for anchor in self._anchors_by_subject.get(name, ()))

    def _build_chain(
        self, leaf: x509.Certificate, intermediates: Chain, now: datetime, policy: ExtensionPolicy
    ) -> Chain:
        builder = PolicyBuilder().extension_policies(ca_policy=_CA_POLICY, ee_policy=policy)
        verifier = builder.store(self._store).time(now).max_chain_depth(DEPTH_MAX).build_client_verifier()
        try:
            return tuple(verifier.verify(leaf, list(intermediates)).chain)
        except VerificationError as error:
            raise CertificateUntrusted(_extract_reason(error)) from None

    def _verify_version_1(self, leaf: x509.Certificate, intermediates: Chain, now: datetime) -> Chain:
        """Verify a certificate without extensions, which `openssl x509 -req` issues and the library rejects.

        The library verifies the signature and the issuer's chain. That chain lacks the leaf, so path lengths are
        checked again. The issuer's chain is verified first, so that only a trusted key is used.
        """
        failure = CertificateUntrusted()
        for issuer in (*self.certificates, *intermediates):
            if issuer.subject != leaf.issuer:
                continue
            try:
                chain = self._build_chain(issuer, intermediates, now, _ISSUER_POLICY)
                _verify_signature(leaf, issuer)
                _check_path_lengths(chain)
            except CertificateUntrusted as error:
                failure = error
            else:
                return (leaf, *chain)
        raise failure


def complete_pinned_chain(leaf: x509.Certificate, certificates: Chain) -> Chain:
    """Return a directly trusted certificate, followed by its issuers among a role's `certificates`.

    The issuers grant no trust, but revocation checks need them. Of two with one name, the actual signer is preferred.
    """
    chain = [leaf]
    while len(chain) < DEPTH_MAX + 2:
        issuers = [issuer for issuer in certificates if issuer.subject == chain[-1].issuer]
        signer = max(issuers, key=lambda issuer: has_issued(issuer, chain[-1]), default=None)
        if signer is None or signer in chain:
            break
        chain.append(signer)
    return tuple(chain)


def has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Return whether the certificate names this issuer and has its signature."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, *PARSE_ERRORS):
        return False
    return True


def _trace_issuers(leaf: x509.Certificate, intermediates_by_subject: dict[x509.Name, x509.Certificate]) -> Chain:
    """Return the intermediates that the issuer names lead to, up to one whose key is invalid or expensive to load.

    OpenSSL decodes the key of every certificate that it receives, for each CA bundle and for a caller without a token.
    """
    remaining = dict(intermediates_by_subject)
    chain = [leaf]
    with suppress(*PARSE_ERRORS):
        while len(chain) < DEPTH_MAX + 2 and (issuer := remaining.pop(chain[-1].issuer, None)) is not None:
            load_subject_key(issuer)
            chain.append(issuer)
    return tuple(chain[1:])


def _verify_signature(leaf: x509.Certificate, issuer: x509.Certificate) -> None:
    """Raise CertificateUntrusted unless the issuer signed the leaf with an allowed algorithm."""
    try:
        if not _has_allowed_algorithms(leaf, issuer):
            raise CertificateUntrusted("the signature has a forbidden algorithm")
        leaf.verify_directly_issued_by(issuer)
    except InvalidSignature, UnsupportedAlgorithm, TypeError, ValueError:
        raise CertificateUntrusted("signature does not match") from None


def _check_path_lengths(issuers: Chain) -> None:
    for intermediate_count, issuer in enumerate(issuers):
        path_length = issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length
        if path_length is not None and intermediate_count > path_length:
            raise CertificateUntrusted("path length constraint violated")


def _has_allowed_algorithms(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    digest = certificate.signature_hash_algorithm  # None for Ed25519
    return _has_supported_key(issuer) and (digest is None or isinstance(digest, _DIGESTS))


def _has_supported_key(ca: x509.Certificate) -> bool:
    try:
        key = ca.public_key()
    except UnsupportedAlgorithm, ValueError:
        return False
    if isinstance(key, rsa.RSAPublicKey):
        return key.key_size >= _RSA_BITS_MIN
    if isinstance(key, ec.EllipticCurvePublicKey):
        return isinstance(key.curve, _CURVES)
    return isinstance(key, ed25519.Ed25519PublicKey)


def explain_unusable_ca(ca: x509.Certificate) -> str:
    """Return why certificates of a CA that Go's verifier accepts are rejected here, or "" if they are not."""
    if not _has_supported_key(ca):
        return f"has another key than RSA with at least {_RSA_BITS_MIN} bits, P-224, P-256, P-384, P-521 or Ed25519"
    return ""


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
