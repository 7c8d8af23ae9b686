"""Plaintext export of keys whose configuration allows it."""

import re
from collections.abc import Mapping
from typing import Final, cast

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.certificates import format_chain
from strongroom_node.engines.transit.crypto.asymmetric import (
    SEED_BYTES,
    encode_private_der,
    format_public_key,
    get_raw_secret,
    load_private_key,
)
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.key_types import KeyFamily
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Text
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_VERSION_PATTERN: Final = re.compile(r"v?(-?[0-9]{1,9})")
_PRIVATE_EXPORT_TYPES: Final = frozenset({"encryption-key", "signing-key", "hmac-key"})
_PUBLIC_EXPORT_TYPES: Final = frozenset({"public-key", "certificate-chain"})
_PKIX_FORMATS: Final = frozenset({"der", "pem"})


def select_versions(key: TransitKey, text: str | None) -> list[int]:
    """Return the key versions that `text`, the version in the request path, selects. Raises BadRequest.

    `text` is a version number, `latest`, or None for all available versions from `min_decryption_version` on.
    """
    if text is None:
        return list(range(max(key.first_version, key.min_decryption_version), key.latest_version + 1))
    if text == "latest":
        return [key.latest_version]
    if (match := _VERSION_PATTERN.fullmatch(text)) is None:
        raise BadRequest("invalid key version")
    version_number = int(match[1])
    if version_number > key.latest_version:
        raise BadRequest("version does not exist or cannot be found")
    if not record.may_decrypt_or_verify(key, version_number):
        raise BadRequest("version for export is below minimum decryption version")
    return [version_number]


def _check_export_type(key: TransitKey, export_type: str) -> None:
    if export_type not in _PRIVATE_EXPORT_TYPES | _PUBLIC_EXPORT_TYPES:
        raise BadRequest(f"invalid export type: {export_type[:32]}")
    if export_type in _PRIVATE_EXPORT_TYPES and not key.exportable:
        raise BadRequest("private key material is not exportable")
    if key.key_type.is_external and export_type in {"encryption-key", "signing-key"}:
        raise BadRequest("an external key cannot be exported from its HSM or KMS")
    if export_type == "encryption-key" and not key.key_type.encrypts:
        raise BadRequest("encryption not supported for the key")
    if export_type == "signing-key" and not key.key_type.signs:
        raise BadRequest("signing not supported for the key")
    if export_type in _PUBLIC_EXPORT_TYPES and not key.key_type.signs:
        raise BadRequest(f"unknown key type {key.type} for export type {export_type}")


def _check_format(key: TransitKey, export_type: str, key_format: str) -> None:
    if key_format not in {"", "raw", *_PKIX_FORMATS}:
        raise BadRequest(f"invalid format: {key_format[:32]}; use raw, der or pem")
    if export_type == "certificate-chain":  # always PEM, as in OpenBao
        return
    is_symmetric = export_type == "hmac-key" or not key.key_type.signs
    if is_symmetric and key_format in _PKIX_FORMATS:
        raise BadRequest(f"a symmetric key has no {key_format} format: omit format, or set it to raw")
    if not is_symmetric and key_format == "raw" and key.key_type.family in {KeyFamily.RSA, KeyFamily.ECDSA}:
        raise BadRequest(f"a key of type {key.type} has no raw format: omit format, or set it to der or pem")


def _export_pkix(stored: VersionRecord, export_type: str, family: KeyFamily, key_format: str) -> str:
    """Format a public key as a SubjectPublicKeyInfo, or a private key as PKCS#8."""
    is_public = export_type == "public-key"
    der = stored.public if is_public else stored.secret
    if not der:
        return ""
    if family is KeyFamily.ED25519 and not is_public:
        der = encode_private_der(ed25519.Ed25519PrivateKey.from_private_bytes(der[:SEED_BYTES]))
    return encode_base64(der) if key_format == "der" else encode_pem("PUBLIC KEY" if is_public else "PRIVATE KEY", der)


def _export_version(stored: VersionRecord, export_type: str, family: KeyFamily, key_format: str) -> str:
    """Format one version for an export type. A missing private key gives an empty string."""
    if key_format in _PKIX_FORMATS and export_type != "certificate-chain":
        return _export_pkix(stored, export_type, family, key_format)
    if export_type == "hmac-key":
        return encode_base64(stored.hmac_key)
    if export_type == "public-key":
        return format_public_key(stored).rstrip("\n")
    if export_type == "certificate-chain":
        return format_chain(stored.chain)
    if family not in {KeyFamily.RSA, KeyFamily.ECDSA}:
        return encode_base64(get_raw_secret(stored))
    return _format_traditional_pem(stored.secret) if stored.secret else ""


def _format_traditional_pem(der: bytes) -> str:
    """Convert a private key to PKCS#1 or SEC 1 PEM, with the labels that OpenSSL and Go use."""
    return (
        load_private_key(der)
        .private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
        .decode()
        .rstrip("\n")
    )


def _export_versions(stored: list[VersionRecord], export_type: str, family: KeyFamily, key_format: str) -> list[str]:
    """Format all versions. Each takes up to 200 us, so do not call this on the event loop."""
    return [_export_version(version, export_type, family, key_format) for version in stored]


async def export(engine: TransitEngine, request: Request) -> Response | None:
    """Export one or all versions of a key."""
    name, export_type = request.fields["name"], request.fields["type"]
    key = engine.get_key(name)
    if key is None:
        return None
    _check_export_type(record.require_not_soft_deleted(key), export_type)
    key_format = request.get("format", "")
    _check_format(key, export_type, key_format)
    version_numbers = select_versions(key, cast("str | None", request.fields.get("version")))
    stored = [engine.read_version_record(key, version_number) for version_number in version_numbers]
    texts = await engine.system.run_blocking(_export_versions, stored, export_type, key.key_type.family, key_format)
    keys = {str(version_number): text for version_number, text in zip(version_numbers, texts, strict=True)}
    if export_type == "certificate-chain" and not any(keys.values()):
        raise BadRequest("selected key version does not have a certificate chain imported")
    return Response(data={"name": name, "type": key.type, "keys": keys})


def _classify_export(captures: Mapping[str, str]) -> Exposure:
    return Exposure.NOTHING if captures["type"] in {"public-key", "certificate-chain"} else Exposure.STATIC_SECRET


_FIELDS: Final[dict[str, Field]] = {
    "type": Text(
        "Type of key to export.",
        choices=("encryption-key", "signing-key", "hmac-key", "public-key", "certificate-chain"),
    ),
    "name": Text("Name of the key.", values_from="keys"),
    "format": Text(
        "Key format: raw, or der or pem for a SubjectPublicKeyInfo or PKCS#8. The default depends on the key type.",
        options=("raw", "der", "pem"),
        query=True,
    ),
}

PATHS = (
    Path(
        "export/{type}/{name}",
        fields=_FIELDS,
        read=export,
        response_fields=responses.EXPORT,
        read_exposure=_classify_export,
        help="Export all versions of a key.",
        title="Export",
        ui_shown_if=({"exportable": True, "soft_deleted": False},),
    ),
    Path(
        "export/{type}/{name}/{version}",
        fields={**_FIELDS, "version": Text("Version number, or `latest`.")},
        read=export,
        response_fields=responses.EXPORT,
        read_exposure=_classify_export,
        help="Export one version of a key.",
    ),
)
