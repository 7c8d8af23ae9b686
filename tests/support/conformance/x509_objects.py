"""Describe certificates, CSRs, CRLs and keys by the properties that do not depend on their random parts."""

import base64
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

PEM_BLOCK = re.compile(rb"(-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \2-----)", re.DOTALL)
KEY_USAGES = (
    "digital_signature",
    "content_commitment",
    "key_encipherment",
    "data_encipherment",
    "key_agreement",
    "key_cert_sign",
    "crl_sign",
)
NAME_TYPES = {
    x509.DNSName: "dns",
    x509.IPAddress: "ip",
    x509.UniformResourceIdentifier: "uri",
    x509.RFC822Name: "email",
}

Description = dict[str, Any]


def describe_x509(value: Any) -> Description | list[Any]:
    """Describe PEM, DER, DER in base64, or a list of these. Several PEM blocks also result in a list."""
    if isinstance(value, list):
        return [describe_x509(item) for item in value]
    try:
        if isinstance(value, str):
            value = value.encode() if "-----BEGIN" in value else base64.b64decode(value)
        blocks = [_describe_pem(block, label.decode()) for block, label in PEM_BLOCK.findall(value)]
        return blocks[0] if len(blocks) == 1 else blocks or _describe_der(value)
    except (ValueError, TypeError) as error:
        return {"kind": "unreadable", "why": type(error).__name__}


def _describe_pem(block: bytes, label: str) -> Description:
    if label == "CERTIFICATE":
        return _describe_certificate(x509.load_pem_x509_certificate(block))
    if label == "CERTIFICATE REQUEST":
        csr = x509.load_pem_x509_csr(block)
        return {"kind": "request", "valid": csr.is_signature_valid, **_describe_common_fields(csr)}
    if label == "X509 CRL":
        return _describe_crl(x509.load_pem_x509_crl(block))
    if label.endswith("PRIVATE KEY"):
        return {"kind": label, "key": _format_key(serialization.load_pem_private_key(block, None).public_key())}
    return {"kind": label, "key": _format_key(serialization.load_pem_public_key(block))}


def _describe_der(der: bytes) -> Description:
    with suppress(ValueError):
        return _describe_certificate(x509.load_der_x509_certificate(der))
    with suppress(ValueError):
        return _describe_crl(x509.load_der_x509_crl(der))
    return {"kind": "DER PRIVATE KEY", "key": _format_key(serialization.load_der_private_key(der, None).public_key())}


def _describe_certificate(certificate: x509.Certificate) -> Description:
    return {
        "kind": "certificate",
        "issuer": _format_name(certificate.issuer),
        "self_signed": _is_self_signed(certificate),
        "lifetime": round((certificate.not_valid_after_utc - certificate.not_valid_before_utc).total_seconds(), -1),
        **_describe_common_fields(certificate),
    }


def _is_self_signed(certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(certificate)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _describe_crl(crl: x509.CertificateRevocationList) -> Description:
    extension_types = {type(extension.value) for extension in crl.extensions}
    return {
        "kind": "crl",
        "issuer": _format_name(crl.issuer),
        "entries": len(crl),
        "delta": x509.DeltaCRLIndicator in extension_types,
        "numbered": x509.CRLNumber in extension_types,
        "signature": _format_signature_algorithm(crl),
        "lifetime": round((crl.next_update_utc - crl.last_update_utc).total_seconds(), -1),
    }


def _describe_common_fields(signed: x509.Certificate | x509.CertificateSigningRequest) -> Description:
    fields = {
        "subject": _format_name(signed.subject),
        "key": _format_key(signed.public_key()),
        "signature": _format_signature_algorithm(signed),
    }
    for extension in signed.extensions:
        fields |= _describe_extension(extension.value)
    return fields


def _describe_extension(value: x509.ExtensionType) -> Description:
    match value:
        case x509.BasicConstraints():
            return {"ca": value.ca, "path_length": value.path_length}
        case x509.KeyUsage():
            return {"key_usage": [usage for usage in KEY_USAGES if getattr(value, usage)]}
        case x509.ExtendedKeyUsage():
            return {"extended_key_usage": sorted(map(_format_oid, value))}
        case x509.SubjectAlternativeName():
            return {"san": _format_general_names(value)}
        case x509.CRLDistributionPoints():
            return {"crl_urls": [name.value for point in value for name in point.full_name or ()]}
        case x509.AuthorityInformationAccess():
            return {
                "access": sorted(f"{_format_oid(item.access_method)}={item.access_location.value}" for item in value)
            }
        case x509.CertificatePolicies():
            return {"policies": sorted(policy.policy_identifier.dotted_string for policy in value)}
        case x509.NameConstraints():
            return {
                "permitted": _format_general_names(value.permitted_subtrees or ()),
                "excluded": _format_general_names(value.excluded_subtrees or ()),
            }
        case x509.SubjectKeyIdentifier():
            return {"subject_key_id": True}
        case x509.AuthorityKeyIdentifier():
            return {"authority_key_id": True}
    return {}


def _format_key(key: Any) -> str:
    if isinstance(key, rsa.RSAPublicKey):
        return f"rsa-{key.key_size}"
    if isinstance(key, ec.EllipticCurvePublicKey):
        return f"ec-{key.key_size}"
    return "ed25519" if isinstance(key, ed25519.Ed25519PublicKey) else type(key).__name__


def _format_signature_algorithm(signed: Any) -> str:
    if signed.signature_algorithm_oid == x509.SignatureAlgorithmOID.RSASSA_PSS:
        return f"pss-{signed.signature_hash_algorithm.name}"
    return _format_oid(signed.signature_algorithm_oid)


def _format_name(name: x509.Name) -> list[str]:
    return sorted(f"{_format_oid(attribute.oid)}={attribute.value}" for attribute in name)


def _format_general_names(names: Iterable[x509.GeneralName]) -> list[str]:
    return sorted(
        f"other:{name.type_id.dotted_string}:{name.value.hex()}"
        if isinstance(name, x509.OtherName)
        else f"{NAME_TYPES.get(type(name), type(name).__name__)}:{name.value}"
        for name in names
    )


def _format_oid(oid: x509.ObjectIdentifier) -> str:
    return oid.dotted_string if oid._name == "Unknown OID" else oid._name
