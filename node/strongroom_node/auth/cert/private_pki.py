"""Verify with OpenSSL the chains of private CAs that the Web PKI's profile excludes.

The verifier of `cryptography` cannot be configured to accept Ed25519 or P-224 CAs, URI name constraints, DNS
constraints with a leading dot, or `inhibitAnyPolicy`. Vault accepts them all. OpenSSL cannot replace that verifier,
because it rejects other chains that Vault accepts, such as one whose authority key ID has a reissued CA's old serial.
"""

import re
from datetime import datetime
from typing import Any, Final
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.bindings.openssl.binding import Binding
from cryptography.x509.oid import ExtensionOID
from OpenSSL import crypto

from strongroom_node.auth.cert.constraints import CertificateNames

_DOMAIN: Final = r"[\w-]+(?:\.[\w-]+)*"
_DNS_NAME: Final = re.compile(rf"(?:\*\.)?{_DOMAIN}", re.ASCII)
_EMAIL_ADDRESS: Final = re.compile(rf"[\w.!#$%&'*+/=?^`{{|}}~-]+@{_DOMAIN}", re.ASCII)
_URI: Final = re.compile(
    rf"[\w+.-]+://(?:[\w.~%!$&'()*+,;=:-]*@)?(?![\d.]+(?:[:/?#]|$)){_DOMAIN}(?::\d*)?(?:[/?#].*)?", re.ASCII
)
"""Matches a URI whose host is a domain. No other can satisfy a constraint (RFC 5280, section 4.2.1.10)."""

_CRITICAL_EXTENSIONS: Final = (
    x509.BasicConstraints,
    x509.CertificatePolicies,
    x509.CRLDistributionPoints,
    x509.ExtendedKeyUsage,
    x509.InhibitAnyPolicy,
    x509.KeyUsage,
    x509.NameConstraints,
    x509.PolicyConstraints,
    x509.SubjectAlternativeName,
)
"""With policy mappings, those that Vault knows. OpenSSL accepts more, such as `nsCertType`, without enforcing them."""


def build_chain(
    leaf: x509.Certificate,
    intermediates: tuple[x509.Certificate, ...],
    anchors: tuple[x509.Certificate, ...],
    now: datetime,
) -> tuple[x509.Certificate, ...]:
    """Return the verified chain from a leaf to a trust anchor. Raises ValueError with the reason.

    The caller checks the algorithms, the extended key usages, the depth, and that the trust anchor is a CA.
    """
    try:
        untrusted = [crypto.X509.from_cryptography(certificate) for certificate in intermediates]
        context = crypto.X509StoreContext(_create_store(anchors, now), crypto.X509.from_cryptography(leaf), untrusted)
        chain = tuple(certificate.to_cryptography() for certificate in context.get_verified_chain())
    except crypto.X509StoreContextError as error:
        raise ValueError(str(error)) from None
    except crypto.Error:
        raise ValueError("a certificate cannot be parsed") from None
    names = CertificateNames(leaf)
    for issuer in chain[1:]:
        _check_name_constraints(names, issuer)
    if any(_is_unhandled(extension) for certificate in chain for extension in certificate.extensions):
        raise ValueError("unhandled critical extension")
    return chain


def _create_store(anchors: tuple[x509.Certificate, ...], now: datetime) -> crypto.X509Store:
    store = crypto.X509Store()
    for anchor in anchors:
        store.add_cert(crypto.X509.from_cryptography(anchor))
    # The bindings cannot set acceptable policies, so this rejects every chain in which an intermediate requires one.
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN | crypto.X509StoreFlags.POLICY_CHECK)
    store.set_time(now)
    # DNS constraints must not apply to a common name such as `ann.lee`. pyOpenSSL has no method for this flag.
    library: Any = Binding.lib
    parameters = Binding.ffi.gc(library.X509_VERIFY_PARAM_new(), library.X509_VERIFY_PARAM_free)
    library.X509_VERIFY_PARAM_set_hostflags(parameters, library.X509_CHECK_FLAG_NEVER_CHECK_SUBJECT)
    library.X509_STORE_set1_param(store._store, parameters)  # noqa: SLF001
    return store


def _is_unhandled(extension: x509.Extension[x509.ExtensionType]) -> bool:
    is_known = isinstance(extension.value, _CRITICAL_EXTENSIONS) or extension.oid == ExtensionOID.POLICY_MAPPINGS
    return extension.critical and not is_known


def _check_name_constraints(names: CertificateNames, issuer: x509.Certificate) -> None:
    """Reject the names that pass OpenSSL's comparison of suffixes, such as an excluded one with a trailing dot."""
    try:
        constraints = issuer.extensions.get_extension_for_class(x509.NameConstraints).value
    except x509.ExtensionNotFound:
        return
    excluded = constraints.excluded_subtrees or []
    constrained_types = {type(subtree) for subtree in (*excluded, *(constraints.permitted_subtrees or []))}
    for name_type, pattern, values in (
        (x509.DNSName, _DNS_NAME, names.dns),
        (x509.RFC822Name, _EMAIL_ADDRESS, names.emails),
        (x509.UniformResourceIdentifier, _URI, names.uris),
    ):
        if name_type in constrained_types and not all(map(pattern.fullmatch, values)):
            raise ValueError("a malformed SAN cannot satisfy a name constraint")
    if any(_overlaps(names, subtree) for subtree in excluded):
        raise ValueError("excluded subtree violation")


def _overlaps(names: CertificateNames, excluded: x509.GeneralName) -> bool:
    """Return whether a name is excluded in Vault, which unlike OpenSSL considers wildcards and a host's subdomains."""
    if isinstance(excluded, x509.DNSName):
        return "*." + excluded.value.lower().partition(".")[2] in map(str.lower, names.dns)
    if isinstance(excluded, x509.UniformResourceIdentifier):
        hosts = [urlsplit(uri).hostname or "" for uri in names.uris]
    elif isinstance(excluded, x509.RFC822Name):
        hosts = [address.rpartition("@")[2].lower() for address in names.emails]
    else:
        return False
    domain = excluded.value.lower()
    suffix = "." + domain.removeprefix(".") if domain else ""
    return any(host == domain or host.endswith(suffix) for host in hosts)
