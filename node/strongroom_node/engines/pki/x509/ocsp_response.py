"""Encode OCSP responses (RFC 6960, section 4.2.1). The functions do no I/O.

The response builder of `cryptography` is not used, because it signs synchronously and needs a parsed issuer.
"""

from time import gmtime, strftime
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.x509 import der

_ENUMERATED: Final = 0x0A
_SUCCESSFUL: Final = der.encode_element(_ENUMERATED, b"\x00")
_BASIC_RESPONSE: Final = x509.ObjectIdentifier("1.3.6.1.5.5.7.48.1.1")
_GOOD: Final = b"\x80\x00"
_REVOKED_TAG: Final = 0xA1
_CERTIFICATE_ID_DEPTH: Final = 4
"""Nesting depth of the CertID in an OCSPRequest.

The path is TBSRequest, requestList, Request, CertID. Each of these is the first member of its parent.
"""


def encode_response_data(
    request: ocsp.OCSPRequest,
    nonce: x509.OCSPNonce | None,
    revocation: RevocationRecord | None,
    key_hash: bytes,
    times: tuple[int, int | None],
) -> bytes:
    """Encode ResponseData. `key_hash` is the SHA-1 of the responder's key; `times` is (thisUpdate, nextUpdate)."""
    this_update = _encode_time(times[0])
    single_response = _encode_certificate_id(request) + _encode_status(revocation) + this_update
    if times[1] is not None:
        single_response += der.encode_explicit(0, _encode_time(times[1]))
    members = [
        der.encode_explicit(2, der.encode_element(der.OCTET_STRING, key_hash)),
        this_update,  # producedAt
        der.encode_element(der.SEQUENCE, der.encode_element(der.SEQUENCE, single_response)),
    ]
    if nonce is not None:
        members.append(der.encode_explicit(1, der.encode_element(der.SEQUENCE, der.encode_extension(nonce))))
    return der.encode_element(der.SEQUENCE, b"".join(members))


def encode_successful_response(basic_response: bytes) -> bytes:
    """Wrap a signed BasicOCSPResponse in an OCSPResponse."""
    response_bytes = der.encode_oid(_BASIC_RESPONSE) + der.encode_element(der.OCTET_STRING, basic_response)
    return der.encode_element(
        der.SEQUENCE, _SUCCESSFUL + der.encode_explicit(0, der.encode_element(der.SEQUENCE, response_bytes))
    )


def _encode_certificate_id(request: ocsp.OCSPRequest) -> bytes:
    """Re-encode the CertID from its parsed fields, so that a client cannot add other bytes to the signed response."""
    builder = ocsp.OCSPRequestBuilder().add_certificate_by_hash(
        request.issuer_name_hash, request.issuer_key_hash, request.serial_number, request.hash_algorithm
    )
    element = builder.build().public_bytes(Encoding.DER)
    for _ in range(_CERTIFICATE_ID_DEPTH):
        element = der.get_member(element, 0)
    return element


def _encode_status(revocation: RevocationRecord | None) -> bytes:
    if revocation is None:
        return _GOOD
    content = _encode_time(revocation.time)
    if revocation.reason:
        content += der.encode_explicit(0, der.encode_element(_ENUMERATED, bytes((revocation.reason,))))
    return der.encode_element(_REVOKED_TAG, content)


def _encode_time(seconds: int) -> bytes:
    return der.encode_element(der.GENERALIZED_TIME, strftime("%Y%m%d%H%M%SZ", gmtime(seconds)).encode())
