"""The credential types other than passwords: RSA key pairs and client certificates. These functions block."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from strongroom_node.engines.database.usernames import TEMPLATE_VARIABLES
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, is_ca_certificate, parse_pem_blocks, read_certificates
from strongroom_node.sdk.crypto.keys import load_private_key, validate_private_key
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

BACKDATING_SECONDS: Final = 30
"""A certificate is valid from this long ago, in case the database's clock is behind."""

_RSA_BITS: Final = {"0": 2048, "2048": 2048, "3072": 3072, "4096": 4096}
_CURVES: Final[dict[str, type[ec.EllipticCurve]]] = {
    "0": ec.SECP256R1,
    "224": ec.SECP224R1,
    "256": ec.SECP256R1,
    "384": ec.SECP384R1,
    "521": ec.SECP521R1,
}
_HASHES: Final[dict[str, type[hashes.SHA256 | hashes.SHA384 | hashes.SHA512]]] = {
    "0": hashes.SHA256,
    "256": hashes.SHA256,
    "384": hashes.SHA384,
    "512": hashes.SHA512,
}
_SETTINGS: Final = {
    "rsa_private_key": {"format", "key_bits"},
    "client_certificate": {
        *("common_name_template", "ca_cert", "ca_private_key"),
        *("key_type", "key_bits", "signature_bits"),
    },
}


def validate_key_settings(credential_type: str, settings: Mapping[str, str]) -> None:
    """Raise BadRequest unless `settings` are a valid `credential_config` for the type."""
    if unknown := settings.keys() - _SETTINGS[credential_type]:
        raise BadRequest(f"credential_config for {credential_type} does not support {', '.join(sorted(unknown))}")
    key_type = settings.get("key_type", "") if credential_type == "client_certificate" else "rsa"
    if key_type not in {"rsa", "ec", "ed25519"}:
        raise BadRequest("invalid key_type: use rsa, ec or ed25519")
    if key_type != "ed25519" and (settings.get("key_bits") or "0") not in (_CURVES if key_type == "ec" else _RSA_BITS):
        raise BadRequest("invalid key_bits")
    if settings.get("format", "").lower() not in {"", "pkcs8"}:
        raise BadRequest("invalid format: use pkcs8")
    if credential_type == "client_certificate":
        if (settings.get("signature_bits") or "0") not in _HASHES:
            raise BadRequest("invalid signature_bits")
        for name in ("common_name_template", "ca_cert", "ca_private_key"):
            if not settings.get(name):
                raise BadRequest(f"missing required {name}")
        _build_subject(settings, "display", "role", 0.0)
        _load_ca(settings)


def generate_private_key(settings: Mapping[str, str]) -> str:
    """Generate the private key that a `credential_config` describes, in PKCS #8 and PEM."""
    return _encode_private_key(_generate_key(settings), serialization.PrivateFormat.PKCS8)


def derive_public_key(private_key: str) -> str:
    """Return the public key of a generated private key, in PEM."""
    public_key = load_private_key(parse_pem_blocks(private_key)[0].der).public_key()
    return public_key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def issue_client_certificate(
    settings: Mapping[str, str], display_name: str, role: str, now: float, not_after: float
) -> tuple[str, dict[str, str]]:
    """Return the subject of a new client certificate, and the response's fields with the certificate and its key."""
    ca_certificate, ca_key = _load_ca(settings)
    subject = _build_subject(settings, display_name, role, now)
    key = _generate_key(settings)
    usage = x509.KeyUsage(True, *[False] * 8)  # only digital_signature
    builder = (
        x509.CertificateBuilder(
            issuer_name=ca_certificate.subject,
            subject_name=subject,
            public_key=key.public_key(),
            serial_number=x509.random_serial_number(),
            not_valid_before=datetime.fromtimestamp(now - BACKDATING_SECONDS, UTC),
            not_valid_after=datetime.fromtimestamp(not_after, UTC),
        )
        .add_extension(usage, critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
    )
    for extension in ca_certificate.extensions:
        if isinstance(extension.value, x509.SubjectKeyIdentifier):
            key_id = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value)
            builder = builder.add_extension(key_id, critical=False)
    digest = None if isinstance(ca_key, ed25519.Ed25519PrivateKey) else _HASHES[settings.get("signature_bits") or "0"]()
    is_pkcs8 = isinstance(key, ed25519.Ed25519PrivateKey)
    key_format = serialization.PrivateFormat.PKCS8 if is_pkcs8 else serialization.PrivateFormat.TraditionalOpenSSL
    return subject.rfc4514_string(), {
        "client_certificate": builder.sign(ca_key, digest).public_bytes(serialization.Encoding.PEM).decode().strip(),
        "private_key": _encode_private_key(key, key_format).strip(),
        "private_key_type": settings["key_type"],
    }


def _generate_key(settings: Mapping[str, str]) -> PrivateKey:
    bits = settings.get("key_bits") or "0"
    match settings.get("key_type"):
        case "ec":
            return ec.generate_private_key(_CURVES[bits]())
        case "ed25519":
            return ed25519.Ed25519PrivateKey.generate()
        case _:
            return rsa.generate_private_key(65537, _RSA_BITS[bits])


def _encode_private_key(key: PrivateKey, key_format: serialization.PrivateFormat) -> str:
    return key.private_bytes(serialization.Encoding.PEM, key_format, serialization.NoEncryption()).decode()


def _build_subject(settings: Mapping[str, str], display_name: str, role: str, now: float) -> x509.Name:
    try:
        template = UsernameTemplate(settings["common_name_template"], TEMPLATE_VARIABLES)
        common_name = template.fill(dict(zip(TEMPLATE_VARIABLES, (display_name, role), strict=True)), now)
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    except (TemplateInvalid, ValueError) as error:
        raise BadRequest(f"invalid common_name_template: {error}") from None


def _load_ca(settings: Mapping[str, str]) -> tuple[x509.Certificate, PrivateKey]:
    try:
        certificate = read_certificates(settings["ca_cert"])[0]
        blocks = [block for block in parse_pem_blocks(settings["ca_private_key"]) if "PRIVATE KEY" in block.label]
        key = load_private_key(blocks[0].der)
        validate_private_key(key)
        is_pair = key.public_key() == certificate.public_key()
    except (*PARSE_ERRORS, IndexError):
        raise BadRequest("ca_cert and ca_private_key must be a certificate and its key, in PEM") from None
    if not (is_pair and isinstance(key, PrivateKey)):
        raise BadRequest("ca_private_key must be the RSA, EC or Ed25519 key of ca_cert")
    if not is_ca_certificate(certificate):
        raise BadRequest("the given certificate is not marked for CA use")
    return certificate, key
