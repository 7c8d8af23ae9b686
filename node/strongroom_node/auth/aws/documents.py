"""EC2 instance identity documents, and the certificates that verify them.

Source: https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/instance-identity-documents.html
"""

import re
from dataclasses import replace
from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from strongroom_node.auth.aws.engine import AWSAuthEngine
from strongroom_node.auth.aws.pkcs7 import is_signed_by, verify_signed_data
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.crypto.keys import load_subject_key
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.memo import memoize
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_storage.transaction import Transaction

CERTIFICATES_MAX: Final = 128
"""The limit on registered certificates, all of which a login may try. AWS has one of each type per region."""
INPUT_CHARACTERS_MAX: Final = 1 << 15

PKCS7: Final = "pkcs7"
DETACHED_SIGNATURE: Final = "identity"
"""The format of a document with a detached signature."""

COMMERCIAL_REGIONS_CERTIFICATE: Final = """-----BEGIN CERTIFICATE-----
MIIC7TCCAq0CCQCWukjZ5V4aZzAJBgcqhkjOOAQDMFwxCzAJBgNVBAYTAlVTMRkw
FwYDVQQIExBXYXNoaW5ndG9uIFN0YXRlMRAwDgYDVQQHEwdTZWF0dGxlMSAwHgYD
VQQKExdBbWF6b24gV2ViIFNlcnZpY2VzIExMQzAeFw0xMjAxMDUxMjU2MTJaFw0z
ODAxMDUxMjU2MTJaMFwxCzAJBgNVBAYTAlVTMRkwFwYDVQQIExBXYXNoaW5ndG9u
IFN0YXRlMRAwDgYDVQQHEwdTZWF0dGxlMSAwHgYDVQQKExdBbWF6b24gV2ViIFNl
cnZpY2VzIExMQzCCAbcwggEsBgcqhkjOOAQBMIIBHwKBgQCjkvcS2bb1VQ4yt/5e
ih5OO6kK/n1Lzllr7D8ZwtQP8fOEpp5E2ng+D6Ud1Z1gYipr58Kj3nssSNpI6bX3
VyIQzK7wLclnd/YozqNNmgIyZecN7EglK9ITHJLP+x8FtUpt3QbyYXJdmVMegN6P
hviYt5JH/nYl4hh3Pa1HJdskgQIVALVJ3ER11+Ko4tP6nwvHwh6+ERYRAoGBAI1j
k+tkqMVHuAFcvAGKocTgsjJem6/5qomzJuKDmbJNu9Qxw3rAotXau8Qe+MBcJl/U
hhy1KHVpCGl9fueQ2s6IL0CaO/buycU1CiYQk40KNHCcHfNiZbdlx1E9rpUp7bnF
lRa2v1ntMX3caRVDdbtPEWmdxSCYsYFDk4mZrOLBA4GEAAKBgEbmeve5f8LIE/Gf
MNmP9CM5eovQOGx5ho8WqD+aTebs+k2tn92BBPqeZqpWRa5P/+jrdKml1qx4llHW
MXrs3IgIb6+hUIB+S8dz8/mmO0bpr76RoZVCXYab2CZedFut7qc3WUH9+EUAH5mw
vSeDCOUMYQR7R9LINYwouHIziqQYMAkGByqGSM44BAMDLwAwLAIUWXBlk40xTwSw
7HX32MxXYruse9ACFBNGmdX2ZBrVNGrN9N2f6ROk0k9K
-----END CERTIFICATE-----
"""
"""AWS's DSA certificate for its older commercial regions, valid until 2038. Operators register any others."""


class AWSCertificate(msgspec.Struct, frozen=True, kw_only=True):
    """An AWS certificate, and which of the two document formats it verifies."""

    pem: str
    type: str


def _check_certificate_count(
    tx: Transaction, _name: str, before: AWSCertificate | None, _after: AWSCertificate | None
) -> None:
    if before is None and len(CERTIFICATES.names(tx)) >= CERTIFICATES_MAX:
        raise BadRequest(f"at most {CERTIFICATES_MAX} certificates can be registered")


CERTIFICATES: Final = Records("certificate/", AWSCertificate, field="cert_name", on_change=_check_certificate_count)


class IdentityDocument(msgspec.Struct, frozen=True, rename="camel"):
    """The contents of an instance identity document."""

    instance_id: str
    image_id: str
    account_id: str
    region: str
    pending_time: str
    """The instance's last start time, in a fixed UTC format so that the strings sort chronologically."""

    def __post_init__(self) -> None:
        """Validate the values. AWS signs only valid ones, but they are used in URLs and paths."""
        is_valid = re.fullmatch(r"i-[0-9a-f]{8,32}", self.instance_id) and re.fullmatch(r"[a-z0-9-]{1,32}", self.region)
        if not is_valid or re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", self.pending_time) is None:
            raise ValueError("invalid instance identity document")


def verify_identity_document(engine: AWSAuthEngine, fields: dict[str, Any]) -> IdentityDocument:
    """Return the login's identity document after verifying its signature. Raise BadRequest or PermissionDenied."""
    try:
        decoded_fields = {
            name: decode_base64(fields.get(name, "")[:INPUT_CHARACTERS_MAX])
            for name in (PKCS7, DETACHED_SIGNATURE, "signature")
        }
    except Base64Invalid as error:
        raise BadRequest("failed to base64 decode the instance identity document or its signature") from error
    if bool(decoded_fields[PKCS7]) == bool(decoded_fields[DETACHED_SIGNATURE] and decoded_fields["signature"]):
        raise BadRequest("provide either pkcs7, or both identity and signature")
    try:
        if decoded_fields[PKCS7]:
            return msgspec.json.decode(
                verify_signed_data(decoded_fields[PKCS7], _load_trusted_certificates(engine, PKCS7)),
                type=IdentityDocument,
            )
        signature, content = decoded_fields["signature"], decoded_fields[DETACHED_SIGNATURE]
        if any(
            is_signed_by(certificate, signature, content, hashes.SHA256())
            for certificate in _load_trusted_certificates(engine, DETACHED_SIGNATURE)
        ):
            return msgspec.json.decode(content, type=IdentityDocument)
    except (*JSON_ERRORS, ValueError, IndexError) as error:
        raise PermissionDenied("failed to verify the signature of the instance identity document") from error
    raise PermissionDenied("failed to verify the signature of the instance identity document")


def _load_trusted_certificates(engine: AWSAuthEngine, kind: str) -> list[x509.Certificate]:
    pems = [certificate.pem for certificate in CERTIFICATES.all(engine.view).values() if certificate.type == kind]
    return [load_certificate(pem) for pem in [*pems, *([COMMERCIAL_REGIONS_CERTIFICATE] if kind == PKCS7 else [])]]


@memoize
def load_certificate(pem: str) -> x509.Certificate:
    """Parse a PEM certificate. Raise one of `PARSE_ERRORS` if it is invalid."""
    return x509.load_pem_x509_certificate(pem.encode())


def build_certificate(before: AWSCertificate | None, request: Request) -> AWSCertificate:
    """Build a trusted certificate record from the request. Raise BadRequest if it is invalid."""
    kind = request.fields.get("type", PKCS7 if before is None else before.type)
    if kind not in {PKCS7, DETACHED_SIGNATURE}:
        raise BadRequest(f"type must be {PKCS7} or {DETACHED_SIGNATURE}")
    try:
        text = request.get("aws_public_cert", "")
        pem = text if "-----BEGIN " in text else decode_base64(text).decode()
        load_subject_key(load_certificate(pem))
    except PARSE_ERRORS as error:
        raise BadRequest("aws_public_cert must be a PEM certificate, optionally base64-encoded") from error
    return AWSCertificate(pem=pem, type=kind)


_LIST_PATH, _ITEM_PATH = CERTIFICATES.paths(
    "config/certificate/{cert_name}",
    fields={
        "cert_name": Text("Name of the certificate."),
        "aws_public_cert": Text("AWS certificate in PEM, optionally base64-encoded.", required=True, syntax="file"),
        "type": Text(
            "pkcs7 for PKCS #7 documents, or identity for documents with a separate signature.", default=PKCS7
        ),
    },
    describe=lambda certificate: {"aws_public_cert": certificate.pem, "type": certificate.type},
    build_record=build_certificate,
    has_create=True,
    help="Manage the certificates that verify identity documents.",
    list_help="List the configured certificates.",
)
PATHS = (replace(_LIST_PATH, pattern="config/certificates"), _ITEM_PATH)
