"""A listener's TLS configuration, with certificates that can be reloaded at runtime."""

import ssl
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from typing import Final

from cryptography import x509

from strongroom_client.common.pem_files import CERTIFICATE, KEY, diagnose_pem_file
from strongroom_node.config.cipher_suites import SUPPORTED_SUITES, TLS_13_SUITES
from strongroom_node.http.server.client_certificates import disable_resumption, request_client_certificate
from strongroom_node.http.settings import TLSSettings
from strongroom_node.sdk.crypto.certificates import load_certificate_files, trust_file

_VERSIONS: Final = {
    "tls10": ssl.TLSVersion.TLSv1,
    "tls11": ssl.TLSVersion.TLSv1_1,
    "tls12": ssl.TLSVersion.TLSv1_2,
    "tls13": ssl.TLSVersion.TLSv1_3,
}
_GROUP_NAMES: Final = {"CurveP256": "P-256", "CurveP384": "P-384", "CurveP521": "P-521"}
"""The key exchange groups that Go and OpenSSL name differently."""


class TLSInvalid(ValueError):
    """A listener's TLS files or options are unusable. The message names the cause."""


class ServerContext(ssl.SSLContext):
    """The listener's permanent context. After a reload, handshakes switch to `current`, with the new certificates.

    Reloading into a context in use would not work. OpenSSL keeps one certificate per key type, so some clients would
    still get a replaced RSA certificate after an EC certificate was loaded.
    """

    current: ssl.SSLContext
    validity: tuple[float, float] | None
    """The certificate's `not_before` and `not_after` in Unix seconds, or None if they cannot be parsed."""
    chain_validity: tuple[float, float] | None
    """The validity of the chain's first certificate to expire. Clients may know another path, so it only warns."""
    names: frozenset[str]
    """The certificate's SANs."""
    initial_names: frozenset[str]
    """The SANs before the first reload."""


def create_tls_context(settings: TLSSettings) -> ServerContext:
    """Create a server context. Raises TLSInvalid naming the offending file or setting."""
    context = ServerContext(ssl.PROTOCOL_TLS_SERVER)
    _configure_context(context, settings)
    context.current = context
    _inspect_certificates(context, settings.certificate)
    context.initial_names = context.names
    return context


def _switch_to_current_context(handshake: ssl.SSLObject, _name: str | None, context: ssl.SSLContext) -> None:
    """Switch to the current context. This SNI callback runs in every handshake, even without a server name."""
    if isinstance(context, ServerContext):
        handshake.context = context.current


def _configure_context(context: ssl.SSLContext, settings: TLSSettings) -> None:
    try:
        context.minimum_version = _VERSIONS[settings.version_min]
        context.maximum_version = _VERSIONS[settings.version_max]
    except KeyError as error:
        raise TLSInvalid(f"unknown TLS version {error.args[0]}") from error
    if context.minimum_version > context.maximum_version:
        raise TLSInvalid("tls_min_version must not be greater than tls_max_version")
    context.options |= ssl.OP_NO_COMPRESSION | ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    context.set_alpn_protocols(["http/1.1"])
    _choose_ciphers(context, settings.cipher_suites)
    _choose_key_exchanges(context, settings.key_exchanges)
    _load_certificate(context, settings)
    _configure_client_auth(context, settings)


def _choose_ciphers(context: ssl.SSLContext, suites: tuple[str, ...]) -> None:
    unknown_suites = [suite for suite in suites if suite not in SUPPORTED_SUITES and suite not in TLS_13_SUITES]
    if unknown_suites:
        raise TLSInvalid(f"unsupported cipher suite {unknown_suites[0]}")
    cipher_list = ":".join(SUPPORTED_SUITES[suite] for suite in suites if suite in SUPPORTED_SUITES)
    if cipher_list:
        context.set_ciphers(cipher_list)


def _choose_key_exchanges(context: ssl.SSLContext, names: tuple[str, ...]) -> None:
    if not names:
        return
    available_groups = []
    for group in dict.fromkeys(_GROUP_NAMES.get(name, name) for name in names):
        with suppress(ssl.SSLError):
            context.set_groups(group)
            available_groups.append(group)
    if not available_groups:
        raise TLSInvalid(f"tls_key_exchange_preferences: {ssl.OPENSSL_VERSION} supports none of them")
    context.set_groups(":".join(available_groups))


def _configure_client_auth(context: ssl.SSLContext, settings: TLSSettings) -> None:
    if settings.client_ca is not None:
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, a trusted CA need not be a root
        try:
            trust_file(context, settings.client_ca)
        except (OSError, ssl.SSLError) as error:
            diagnosis = diagnose_pem_file(settings.client_ca, CERTIFICATE)
            raise TLSInvalid(diagnosis or f"{settings.client_ca}: {_describe_error(error)}") from error
    if settings.requires_client_certificate:
        if settings.client_ca is None:
            raise TLSInvalid("tls_require_and_verify_client_cert requires tls_client_ca_file")
        context.verify_mode = ssl.CERT_REQUIRED
    elif settings.requests_client_certificate:
        is_requested_through_openssl = request_client_certificate(context)
        if not is_requested_through_openssl and settings.client_ca is not None:
            context.verify_mode = ssl.CERT_OPTIONAL
    if context.verify_mode != ssl.CERT_NONE:
        disable_resumption(context)


def reload_certificates(context: ssl.SSLContext, settings: TLSSettings) -> None:
    """Reload the certificate, key and client CA for new handshakes. Open connections are unaffected.

    `context` must come from `create_tls_context`. Raises TLSInvalid without changing anything.
    """
    if not isinstance(context, ServerContext):
        raise TypeError("only a context from create_tls_context can reload certificates")
    new_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _configure_context(new_context, settings)
    context.current = new_context
    context.sni_callback = _switch_to_current_context  # not earlier: it adds 3 to 5 % to a new connection
    _inspect_certificates(context, settings.certificate)


def _inspect_certificates(context: ServerContext, certificate_path: Path) -> None:
    context.validity = context.chain_validity = None
    context.names = frozenset()
    with suppress(OSError, ValueError):  # OpenSSL accepted the certificates, which is what matters
        pem = certificate_path.read_bytes()
        leaf = x509.load_pem_x509_certificate(pem)
        context.validity = context.chain_validity = _get_validity(leaf)
        context.names = _list_names(leaf)
        context.chain_validity = _get_validity(find_first_to_expire(x509.load_pem_x509_certificates(pem)))


def _get_validity(certificate: x509.Certificate) -> tuple[float, float]:
    return certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()


def find_first_to_expire(certificates: list[x509.Certificate]) -> x509.Certificate:
    """Return the earliest to expire among the first certificate and its issuers. Unrelated ones do not count.

    Of several certificates for one CA, clients can use the one that lasts longest.
    """
    get_expiry = attrgetter("not_valid_after_utc")
    issuers = {each.subject: each for each in sorted(certificates[1:], key=get_expiry)}
    chain = certificates[:1]
    while issuers and chain[-1].issuer != chain[-1].subject and chain[-1].issuer in issuers:
        chain.append(issuers.pop(chain[-1].issuer))
    return min(chain, key=get_expiry)


def _list_names(certificate: x509.Certificate) -> frozenset[str]:
    """Return a certificate's DNS names in lower case and its IP addresses, or nothing if they cannot be parsed."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return frozenset()
    return frozenset(str(name.value).lower() for name in names if isinstance(name, x509.DNSName | x509.IPAddress))


def _load_certificate(context: ssl.SSLContext, settings: TLSSettings) -> None:
    certificate, key = settings.certificate, settings.key
    try:
        load_certificate_files(context, certificate, key)
    except (OSError, ssl.SSLError, ValueError) as error:
        diagnosis = diagnose_pem_file(certificate, CERTIFICATE) or diagnose_pem_file(key, KEY)
        if not diagnosis and getattr(error, "reason", "") in {"KEY_VALUES_MISMATCH", "NO_CERTIFICATE_ASSIGNED"}:
            diagnosis = f"{key}: the private key does not match the certificate {certificate}"
        raise TLSInvalid(diagnosis or f"{certificate}, {key}: {_describe_error(error)}") from error


def _describe_error(error: Exception) -> str:
    return error.strerror if isinstance(error, OSError) and error.strerror else str(error)
