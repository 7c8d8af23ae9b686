"""ACME certificate revocation, and renewal information (ARI, RFC 9773)."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.pki import records as pki_records
from strongroom_node.engines.pki.acme.orders import REQUESTER_PREFIX
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.service import (
    ACMERequest,
    build_directory_url,
    build_json_response,
    build_problem_response,
    consume_nonce,
    get_directory_path,
)
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX, PKIEngine
from strongroom_node.engines.pki.revocation import find_stored_certificate, revoke_certificate
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.extensions import decode_authority_key_id
from strongroom_node.engines.pki.x509.keypair import encode_public_der
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response

ALLOWED_REVOCATION_REASONS: Final = frozenset({0, 1, 3, 4, 5})
"""The reason codes that a subscriber may give (RFC 5280, section 5.3.1). CA compromise is not one of them."""


async def revoke(acme_request: ACMERequest) -> Response:
    """Revoke a certificate for the account that ordered it, or for the holder of its private key."""
    reason = acme_request.payload.get("reason", 0)
    if not isinstance(reason, int) or isinstance(reason, bool) or reason not in ALLOWED_REVOCATION_REASONS:
        raise ACMEProblem("badRevocationReason", f"reason must be one of {sorted(ALLOWED_REVOCATION_REASONS)}")
    try:
        certificate = ParsedCertificate(decode_base64url(str(acme_request.payload.get("certificate", ""))))
    except (*PARSE_ERRORS, Base64Invalid):
        raise ACMEProblem("malformed", "certificate cannot be parsed") from None
    stored = find_stored_certificate(acme_request.engine, certificate.serial_number)
    if stored is None or stored[0].der != certificate.der:
        raise ACMEProblem("malformed", "the certificate was not issued by this server")
    if not _is_owner(acme_request, certificate):
        raise ACMEProblem(
            "unauthorized",
            "the request must be signed by the account that ordered the certificate, or with the certificate's key",
        )
    if _is_revoked(acme_request.engine, certificate):
        raise ACMEProblem("alreadyRevoked", "the certificate is already revoked")
    if acme_request.account is None:
        await consume_nonce(acme_request)
    await revoke_certificate(acme_request.engine, *stored, reason)
    return build_json_response(acme_request, {})


def _is_revoked(engine: PKIEngine, certificate: ParsedCertificate) -> bool:
    """Return whether a revocation record exists. `get_modify_index` returns 0 for a missing record."""
    return bool(engine.view.get_modify_index(REVOKED_PREFIX + format_serial_key(certificate.serial_number)))


def _is_owner(acme_request: ACMERequest, certificate: ParsedCertificate) -> bool:
    if acme_request.account is None:
        request_key: Any = acme_request.key.get_op_key("verify")
        certificate_key: Any = certificate.public_key()
        return encode_public_der(request_key) == encode_public_der(certificate_key)
    packed = acme_request.engine.view.get(CERTIFICATE_PREFIX + format_serial_key(certificate.serial_number)) or b""
    return pki_records.decode_certificate(packed).requester == f"{REQUESTER_PREFIX}{acme_request.account_id}"


async def read_renewal_info(engine: PKIEngine, request: Request) -> Response:
    """Suggest a renewal window: in the last third of the validity period, or immediately if revoked."""
    build_directory_url(engine, get_directory_path(request))  # raises NotFound if ACME is disabled
    encoded_key_id, _, serial = request.fields["certificate"].partition(".")
    try:
        stored = find_stored_certificate(engine, int.from_bytes(decode_base64url(serial)))
        authority_key_id = decode_base64url(encoded_key_id)
    except Base64Invalid, OverflowError:
        stored, authority_key_id = None, b""
    certificate = None if stored is None else stored[0]
    if certificate is None or decode_authority_key_id(certificate.extensions) != authority_key_id:
        return build_problem_response(engine, ACMEProblem("notFound", "certificate not found"))
    not_before, not_after = (
        int(time.timestamp()) for time in (certificate.not_valid_before_utc, certificate.not_valid_after_utc)
    )
    start, end = not_after - (not_after - not_before) // 3, not_after - (not_after - not_before) // 12
    if _is_revoked(engine, certificate):
        start, end = not_before, not_before + 1
    window = {"suggestedWindow": {"start": format_timestamp(start), "end": format_timestamp(end)}}
    return Response(raw=EncodedResponse(200, msgspec.json.encode(window)), headers={"Retry-After": "21600"})
