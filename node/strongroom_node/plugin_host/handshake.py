"""The handshake of HashiCorp's go-plugin protocol: the plugin's environment, its handshake line, and mutual TLS."""

import base64
import ssl
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import PurePath
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.crypto.certificates import load_certificate
from strongroom_node.version import VAULT_VERSION

SERVER_NAME: Final = "localhost"

_BACKEND_COOKIE: Final = {"VAULT_BACKEND_PLUGIN": "6669da05-b1c8-4f49-97d9-c8e5bed98e20"}
_DATABASE_COOKIE: Final = {"VAULT_DATABASE_PLUGIN": "926a0820-aea2-be28-51d6-83cdf00e8edb"}

_INHERITED_VARIABLES: Final = frozenset(
    {"LANG", "LANGUAGE", "TZ", "SSL_CERT_FILE", "SSL_CERT_DIR", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"}
    | {"HOME", "PATH", "LD_LIBRARY_PATH", "OPENSSL_CONF", "OPENSSL_MODULES", "JAVA_HOME", "ZONEINFO", "KRB5_CONFIG"}
    | {"ORACLE_HOME", "TNS_ADMIN", "NLS_LANG", "ODBCINI", "ODBCSYSINI", "ODBCINSTINI", "IBM_DB_HOME", "DB2HOME"}
)
"""The environment variables that a plugin inherits, in upper or lower case, in addition to `LC_*`.

They set the locale and the proxy, or locate programs, libraries and client files. All others are withheld,
because they could contain a seal's key.
"""


class HandshakeInvalid(ValueError):
    """A plugin's first line of output is not a handshake that the node accepts. The message never quotes it."""


class Handshake(NamedTuple):
    """Where a plugin listens, and its certificate in DER."""

    address: str
    certificate: bytes


class Credentials(NamedTuple):
    """The node's self-signed certificate and key for one plugin process, in PEM."""

    certificate: str
    key: str


def generate_credentials() -> Credentials:
    """Generate a certificate that does not expire while the process runs."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, SERVER_NAME)])
    now = datetime.now(UTC)
    usages = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=30 * 365))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(SERVER_NAME)]), critical=False)
        .add_extension(usages, critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    encoded_key = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return Credentials(certificate.public_bytes(pem).decode(), encoded_key.decode())


def build_environment(
    binary: PluginBinary, node_environment: Mapping[str, str], directory: str, certificate: str
) -> dict[str, str]:
    """Return a plugin's complete environment. Its catalog entry cannot override the handshake variables."""
    inherited = {
        name: value
        for name, value in node_environment.items()
        if name.upper() in _INHERITED_VARIABLES or name.startswith("LC_")
    }
    return {
        **inherited,
        "TMPDIR": directory,  # older SDKs create their socket there
        **{name: value for name, _, value in (entry.partition("=") for entry in binary.env)},
        **(_DATABASE_COOKIE if binary.kind == "database" else _BACKEND_COOKIE),
        "PLUGIN_PROTOCOL_VERSIONS": ",".join(_list_protocol_versions(binary)),
        "PLUGIN_UNIX_SOCKET_DIR": directory,
        "PLUGIN_CLIENT_CERT": certificate,
        "VAULT_PLUGIN_AUTOMTLS_ENABLED": "true",
        "VAULT_VERSION": VAULT_VERSION,
    }


def _list_protocol_versions(binary: PluginBinary) -> tuple[str, ...]:
    return ("5", "6") if binary.kind == "database" else ("5",)


def parse_handshake(line: bytes, binary: PluginBinary, environment: Mapping[str, str]) -> Handshake:
    """Parse `1|VERSION|unix|SOCKET|grpc|CERTIFICATE`. Raises HandshakeInvalid."""
    fields = line.decode(errors="replace").strip().split("|")
    if len(fields) < 6 or fields[0] != "1":
        raise HandshakeInvalid("the first line of output is not a Vault plugin handshake")
    _, version, network, address, protocol, certificate = fields[:6]
    if version not in _list_protocol_versions(binary) or protocol != "grpc":
        raise HandshakeInvalid("unsupported protocol version; build the plugin with the SDK of Vault 1.12 or later")
    directories = {PurePath(environment[name]) for name in ("PLUGIN_UNIX_SOCKET_DIR", "TMPDIR")}
    if network != "unix" or PurePath(address).parent not in directories:
        raise HandshakeInvalid("the plugin does not listen on a Unix socket in its temporary directory")
    try:
        der = base64.b64decode(certificate + "==")
        x509.load_der_x509_certificate(der)
    except ValueError, x509.InvalidVersion:
        raise HandshakeInvalid("the handshake has no valid TLS certificate") from None
    return Handshake(address, der)


def create_tls_context(credentials: Credentials, peer_certificate: bytes, *, is_server: bool) -> ssl.SSLContext:
    """Create a context that trusts only the plugin's certificate."""
    context = (
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if is_server
        else create_client_context(Verification.FULL, has_own_cas=True)
    )
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(cadata=peer_certificate)
    context.set_alpn_protocols(["h2"])
    load_certificate(context, credentials.certificate, credentials.key)
    return context
