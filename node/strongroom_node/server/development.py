"""`server -dev`: an in-memory node for experiments, optionally with generated TLS certificates."""

import datetime as dt
import ipaddress
import os
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_node.config.schema import ServerConfig
from strongroom_storage.crypto.entropy import random_base62

CA_FILE: Final = "vault-ca.pem"
CERTIFICATE_FILE: Final = "vault-cert.pem"
KEY_FILE: Final = "vault-key.pem"
VALIDITY: Final = dt.timedelta(days=365)
_CLOCK_SKEW: Final = dt.timedelta(hours=1)
_TOKEN_CHARACTERS: Final = 24


@dataclass(frozen=True, slots=True)
class DevCertificates:
    """The location of a dev server's certificates."""

    directory: Path
    is_temporary: bool

    @property
    def ca(self) -> Path:
        """Return the path of the CA certificate that clients must trust."""
        return self.directory / CA_FILE

    def remove(self) -> None:
        """Delete the certificates and their directory if it is temporary."""
        if self.is_temporary:
            for name in (CA_FILE, CERTIFICATE_FILE, KEY_FILE):
                (self.directory / name).unlink(missing_ok=True)
            self.directory.rmdir()


def generate_root_token() -> str:
    """Generate a root token for a dev server that was not given one."""
    return f"hvs.{random_base62(_TOKEN_CHARACTERS)}"


def generate_certificates(directory: str, names: Iterable[str]) -> DevCertificates:
    """Generate a CA and a certificate for localhost and `names` in `directory`, or in a new temporary directory."""
    path = Path(directory) if directory else Path(tempfile.mkdtemp(prefix="vault-tls"))
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    now = dt.datetime.now(dt.UTC)
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    ca_name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Strongroom development CA")])
    ca = create_certificate_builder(ca_name, ca_name, ca_key, ca_key, now, is_ca=True).sign(ca_key, hashes.SHA256())
    server_name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "localhost")])
    sans = x509.SubjectAlternativeName([build_san(name) for name in _add_local_names(names)])
    server_certificate = (
        create_certificate_builder(server_name, ca_name, key, ca_key, now, is_ca=False)
        .add_extension(sans, critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(ca_key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    _write_private_file(path / CA_FILE, ca.public_bytes(pem))
    _write_private_file(path / CERTIFICATE_FILE, server_certificate.public_bytes(pem))
    key_pem = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    _write_private_file(path / KEY_FILE, key_pem)
    return DevCertificates(path, not directory)


def with_tls(config: ServerConfig, certificates: DevCertificates) -> ServerConfig:
    """Return the configuration with TLS enabled on its first listener."""
    first_listener = replace(
        config.listeners[0],
        tls_disable=False,
        tls_cert_file=str(certificates.directory / CERTIFICATE_FILE),
        tls_key_file=str(certificates.directory / KEY_FILE),
        sanitized={"address": config.listeners[0].address},
    )
    return replace(config, listeners=(first_listener, *config.listeners[1:]))


def create_certificate_builder(
    name: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    issuer_key: ec.EllipticCurvePrivateKey,
    now: dt.datetime,
    *,
    is_ca: bool,
) -> x509.CertificateBuilder:
    """Return a certificate builder with the common extensions and a validity of one year."""
    usage = x509.KeyUsage(
        digital_signature=True, key_cert_sign=is_ca, crl_sign=is_ca, content_commitment=False, key_encipherment=False,
        data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    issuer_identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key())
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + VALIDITY)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(identifier, critical=False)
        .add_extension(issuer_identifier, critical=False)
    )


def _add_local_names(extra_names: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(("localhost", "127.0.0.1", "::1", *extra_names)))


def build_san(name: str) -> x509.GeneralName:
    """Convert a host name or IP address to a SAN entry."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _write_private_file(path: Path, data: bytes) -> None:
    """Write a file that only its owner can read."""
    path.unlink(missing_ok=True)
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(data)
