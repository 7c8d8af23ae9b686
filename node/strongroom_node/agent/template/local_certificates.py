"""Keys and certificates that a template creates without a server, with the same contents as in Sprig."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import Any

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_node.gotemplate import FunctionError
from strongroom_node.gotemplate.values import to_bytes

_PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey


def generate_key(kind: str) -> str:
    """Return a new key in PEM: P-256 for `ecdsa`, Ed25519 for `ed25519`, and otherwise RSA with 4,096 bits."""
    if kind == "ecdsa":
        return _encode_key(ec.generate_private_key(ec.SECP256R1()))
    return _encode_key(
        ed25519.Ed25519PrivateKey.generate() if kind == "ed25519" else rsa.generate_private_key(65537, 4096)
    )


def load_certificate_and_key(certificate_pem: str, key_pem: str) -> tuple[x509.Certificate, _PrivateKey]:
    """Parse a certificate and a key. Raises FunctionError."""
    with suppress(ValueError, x509.InvalidVersion):
        return x509.load_pem_x509_certificate(to_bytes(certificate_pem)), _load_key(key_pem)
    raise FunctionError("unable to decode certificate")


def create_certificate(
    name: str,
    unix_time: float,
    days: int,
    *,
    ips: Sequence[Any] = (),
    hosts: Sequence[Any] = (),
    is_ca: bool = False,
    issuer: tuple[str, str] | None = None,
    key_pem: str | None = None,
) -> tuple[str, str]:
    """Return a certificate and its key in PEM. It is self-signed unless there is an issuer. Raises FunctionError."""
    key = rsa.generate_private_key(65537, 2048) if key_pem is None else _load_key(key_pem)
    ca, ca_key = (None, key) if issuer is None else load_certificate_and_key(*issuer)
    if ca is not None and ca.public_key() != ca_key.public_key():
        raise FunctionError("the CA's key does not match its certificate")
    with suppress(ValueError, TypeError, OverflowError):  # their messages may quote the template's arguments
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)] if name else [])
        start = datetime.fromtimestamp(unix_time, UTC)
        builder = x509.CertificateBuilder(
            subject if ca is None else ca.subject, subject, key.public_key(), x509.random_serial_number()
        )
        builder = builder.not_valid_before(start).not_valid_after(start + timedelta(days=days))
        names = [*map(x509.DNSName, hosts), *(x509.IPAddress(ip_address(f"{ip}")) for ip in ips)]
        for extension in _list_extensions(key, ca, names, is_ca=is_ca):
            builder = builder.add_extension(extension, isinstance(extension, x509.KeyUsage | x509.BasicConstraints))
        certificate = builder.sign(ca_key, None if isinstance(ca_key, ed25519.Ed25519PrivateKey) else hashes.SHA256())
        return certificate.public_bytes(serialization.Encoding.PEM).decode(), _encode_key(key)
    raise FunctionError("error creating certificate: a name, an IP address or the number of days is invalid")


def _list_extensions(
    key: _PrivateKey, ca: x509.Certificate | None, names: list[x509.GeneralName], *, is_ca: bool
) -> list[x509.ExtensionType]:
    unused = ("content_commitment", "data_encipherment", "key_agreement", "crl_sign", "encipher_only", "decipher_only")
    extensions: list[x509.ExtensionType] = [
        x509.KeyUsage(
            digital_signature=True, key_encipherment=True, key_cert_sign=is_ca, **dict.fromkeys(unused, False)
        ),
        x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
        x509.BasicConstraints(is_ca, None),
    ]
    if is_ca:
        extensions.append(x509.SubjectKeyIdentifier.from_public_key(key.public_key()))
    for extension in () if ca is None else ca.extensions:
        if isinstance(extension.value, x509.SubjectKeyIdentifier):
            extensions.append(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value))  # noqa: PERF401
    return [*extensions, x509.SubjectAlternativeName(names)] if names else extensions


def _load_key(pem: str) -> _PrivateKey:
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        if isinstance(key := serialization.load_pem_private_key(to_bytes(pem), None), _PrivateKey):
            return key
    raise FunctionError("parsing private key: expected an RSA, ECDSA or Ed25519 key in PEM")


def _encode_key(key: _PrivateKey) -> str:
    formats = serialization.PrivateFormat
    key_format = formats.PKCS8 if isinstance(key, ed25519.Ed25519PrivateKey) else formats.TraditionalOpenSSL
    return key.private_bytes(serialization.Encoding.PEM, key_format, serialization.NoEncryption()).decode()
