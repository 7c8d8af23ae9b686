"""The broker's CA, and the certificates that it presents for the listed hosts.

Only the CA's key is stored. Its certificate is issued anew at each start, with the same subject and key identifier, so
a client that has an earlier one still trusts the hosts that were listed then.
"""

import secrets
import ssl
import tempfile
from collections.abc import Collection
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_client.common.files import write_atomically
from strongroom_client.common.paths import path_exists
from strongroom_node.broker.dialer import describe_error
from strongroom_node.broker.errors import BrokerFailed

CA_TTL: Final = timedelta(days=3650)
HOST_TTL: Final = timedelta(days=30)
REISSUE_INTERVAL: Final = timedelta(days=1)
BACKDATING: Final = timedelta(days=1)
"""Allows for a client whose clock is behind."""

_PEM: Final = serialization.Encoding.PEM
_PKCS8: Final = serialization.PrivateFormat.PKCS8


class CertificateAuthority:
    """A CA that can vouch only for `names` and their subdomains. Without `key_file`, it has a new key."""

    def __init__(self, names: Collection[str], key_file: str = "") -> None:
        """Read or create the key, and issue the CA's certificate. Raises BrokerFailed."""
        self._key = _load_or_create_key(Path(key_file)) if key_file else _generate_key()
        key_id = x509.SubjectKeyIdentifier.from_public_key(self._key.public_key()).digest
        self._subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"Strongroom broker {key_id[:8].hex()}")])
        self._contexts: dict[str, tuple[ssl.SSLContext, datetime]] = {}
        constraints = x509.NameConstraints(
            permitted_subtrees=[x509.DNSName(name) for name in sorted(names)],
            excluded_subtrees=[x509.IPAddress(ip_network(network)) for network in ("0.0.0.0/0", "::/0")],
        )
        builder = (
            self._start_certificate(self._subject, self._key, CA_TTL)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_build_key_usage(is_ca=True), critical=True)
            .add_extension(constraints, critical=True)
        )
        self.pem = builder.sign(self._key, hashes.SHA256()).public_bytes(_PEM).decode()

    def load_server_context(self, name: str) -> ssl.SSLContext:
        """Return a TLS context with a current certificate for one of the CA's names."""
        now = datetime.now(UTC)
        if name not in self._contexts or abs(now - self._contexts[name][1]) >= REISSUE_INTERVAL:
            self._contexts[name] = (self._issue_server_context(name), now)
        return self._contexts[name][0]

    def _issue_server_context(self, name: str) -> ssl.SSLContext:
        key = _generate_key()
        subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Strongroom broker")])
        certificate = (
            self._start_certificate(subject, key, HOST_TTL)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_build_key_usage(is_ca=False), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.set_alpn_protocols(["http/1.1"])
        # `ssl` loads keys only from files. The password never leaves memory, so the file is useless even after a crash.
        password = secrets.token_hex().encode()
        encrypted_key = key.private_bytes(_PEM, _PKCS8, serialization.BestAvailableEncryption(password))
        try:
            with tempfile.TemporaryDirectory() as directory:
                path = Path(directory, "host.pem")
                path.write_bytes(certificate.public_bytes(_PEM) + encrypted_key)
                context.load_cert_chain(path, password=password)
        except OSError as error:
            raise BrokerFailed(f"the broker cannot write a temporary file: {describe_error(error)}") from error
        return context

    def _start_certificate(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, ttl: timedelta
    ) -> x509.CertificateBuilder:
        """Return a builder with the key identifiers, which Python 3.13 requires, for TLS servers only."""
        now = datetime.now(UTC)
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - BACKDATING)
            .not_valid_after(now + ttl)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        )


def _generate_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def _load_or_create_key(path: Path) -> ec.EllipticCurvePrivateKey:
    try:
        if not path_exists(path):
            content = _generate_key().private_bytes(_PEM, _PKCS8, serialization.NoEncryption())
            write_atomically(str(path), content, 0o600)
        key = serialization.load_pem_private_key(path.read_bytes(), password=None)
    except OSError as error:
        raise BrokerFailed(f"cannot read or create the broker's ca_key_file: {describe_error(error)}") from error
    except ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise BrokerFailed("the broker's ca_key_file must hold an unencrypted EC key in PEM, or not exist yet")
    return key


def _build_key_usage(*, is_ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        encipher_only=False,
        decipher_only=False,
    )
