"""Verify with OpenSSL the chains of private CAs that the Web PKI's profile excludes.

The verifier of `cryptography` cannot be configured to accept Ed25519 or P-224 CAs, URI name constraints, DNS
constraints with a leading dot, or `inhibitAnyPolicy`. Vault accepts them all. OpenSSL cannot replace that verifier,
because it rejects other chains that Vault accepts, such as one whose authority key ID has a reissued CA's old serial.
"""

from datetime import datetime
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.bindings.openssl.binding import Binding
from OpenSSL import crypto

from strongroom_node.auth.cert.constraints import CertificateNames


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
    if any(_overlaps(names, subtree) for issuer in chain[1:] for subtree in _list_excluded_subtrees(issuer)):
        raise ValueError("excluded subtree violation")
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


def _list_excluded_subtrees(issuer: x509.Certificate) -> list[x509.GeneralName]:
    try:
        return issuer.extensions.get_extension_for_class(x509.NameConstraints).value.excluded_subtrees or []
    except x509.ExtensionNotFound:
        return []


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
    return any(host == domain or host.endswith(suffix) for host in (host.rstrip(".") for host in hosts))
