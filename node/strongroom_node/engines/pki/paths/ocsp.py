"""The OCSP responder (RFC 6960), which runs on any node and requires no token."""

from typing import Any, Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import REVOKED, RevocationSigner, find_revocation_signer
from strongroom_node.engines.pki.engine import LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.signer import build_signing_options, to_datetime
from strongroom_node.sdk.crypto.certificates import UNREADABLE
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.parsing.durations import parse_duration
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response

RESPONSE_CONTENT_TYPE: Final = "application/ocsp-response"
REQUEST_CONTENT_TYPE: Final = "application/ocsp-request"
REQUEST_BYTES_MAX: Final = 2 << 10
"""Maximum request size. A request for one certificate is 80 bytes, or 120 with a nonce."""
NONCE_BYTES_MAX: Final = 128
"""RFC 9654, section 2.1. The CA key signs the nonce, and chosen-prefix collisions need room for chosen bytes."""
CACHE_ENTRIES_MAX: Final = 5_000
"""Maximum number of cached responses (2 MB). The cache is cleared when it is full."""

_REASONS: Final = {
    1: x509.ReasonFlags.key_compromise,
    2: x509.ReasonFlags.ca_compromise,
    3: x509.ReasonFlags.affiliation_changed,
    4: x509.ReasonFlags.superseded,
    5: x509.ReasonFlags.cessation_of_operation,
    6: x509.ReasonFlags.certificate_hold,
    9: x509.ReasonFlags.privilege_withdrawn,
    10: x509.ReasonFlags.aa_compromise,
}
_STATUS: Final = {
    ocsp.OCSPResponseStatus.MALFORMED_REQUEST: 400,
    ocsp.OCSPResponseStatus.UNAUTHORIZED: 401,
}


class CachedOCSPResponse(NamedTuple):
    """A cached response with its inputs. It is reused up to `valid_until`, as long as the inputs are unchanged."""

    valid_until: int
    issuer: LoadedIssuer
    revocation: RevocationRecord | None
    expiry: str
    der: bytes


def _build_error_response(status: ocsp.OCSPResponseStatus) -> Response:
    response_der = ocsp.OCSPResponseBuilder.build_unsuccessful(status).public_bytes(Encoding.DER)
    return Response(raw=EncodedResponse(_STATUS[status], response_der, RESPONSE_CONTENT_TYPE))


async def handle_post(engine: PKIEngine, request: Request) -> Response | None:
    """Handle an OCSP request in a POST body."""
    return await _handle_request(engine, request.body)


async def handle_get(engine: PKIEngine, request: Request) -> Response | None:
    """Handle a base64 OCSP request in the URL."""
    try:
        return await _handle_request(engine, decode_base64(request.fields["req"]))
    except Base64Invalid:
        return _build_error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)


async def _handle_request(engine: PKIEngine, raw: bytes) -> Response:
    config, now = engine.get_crl_config(), engine.now()
    if config.ocsp_disable:
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
    try:
        ocsp_request = ocsp.load_der_ocsp_request(raw if len(raw) <= REQUEST_BYTES_MAX else b"")
        nonce = _read_nonce(ocsp_request)
        issuer = _find_issuer(engine, ocsp_request)
    except (*UNREADABLE, NotImplementedError):
        return _build_error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)
    if issuer is None or ocsp_request.serial_number < 0:  # the library cannot encode a negative serial number
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)  # RFC 5019, section 2.2.3: not authoritative
    revocation = engine.view.get_checked(
        REVOKED + format_serial_key(ocsp_request.serial_number), records.decode_revoked
    )
    if revocation is not None and revocation.ca_id != issuer.ca_id:
        revocation = None
    cached = engine.ocsp_cache.get(raw)
    if cached is not None and cached[1:4] == (issuer, revocation, config.ocsp_expiry) and now <= cached.valid_until:
        return Response(raw=EncodedResponse(200, cached.der, RESPONSE_CONTENT_TYPE))
    expiry = int(parse_duration(config.ocsp_expiry))
    revocation_signer = find_revocation_signer(engine, issuer.ca_id, "ocsp-signing")
    if revocation_signer is None:
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
    response_der = await engine.run(
        revocation_signer.signer.private,
        _sign_response,
        ocsp_request,
        nonce,
        revocation,
        revocation_signer,
        issuer,
        now,
        expiry,
    )
    if nonce is None:
        if len(engine.ocsp_cache) >= CACHE_ENTRIES_MAX:
            engine.ocsp_cache.clear()
        engine.ocsp_cache[raw] = CachedOCSPResponse(
            now + expiry // 2, issuer, revocation, config.ocsp_expiry, response_der
        )
    return Response(raw=EncodedResponse(200, response_der, RESPONSE_CONTENT_TYPE))


def _read_nonce(request: ocsp.OCSPRequest) -> x509.OCSPNonce | None:
    """Return the request's nonce, if any. Raises ValueError if it is empty or too long."""
    nonce = next(
        (extension.value for extension in request.extensions if isinstance(extension.value, x509.OCSPNonce)), None
    )
    if nonce is not None and not 0 < len(nonce.nonce) <= NONCE_BYTES_MAX:
        raise ValueError(f"a nonce must have 1 to {NONCE_BYTES_MAX} bytes")
    return nonce


def _find_issuer(engine: PKIEngine, ocsp_request: ocsp.OCSPRequest) -> LoadedIssuer | None:
    """Find the issuer that matches the request's issuer name hash and issuer key hash."""
    for name in engine.get_issuer_directory().names:
        issuer = engine.get_issuer(name)
        if issuer.compute_ocsp_hashes(ocsp_request.hash_algorithm) == (
            ocsp_request.issuer_name_hash,
            ocsp_request.issuer_key_hash,
        ):
            return issuer
    return None


def _sign_response(
    ocsp_request: ocsp.OCSPRequest,
    nonce: x509.OCSPNonce | None,
    revocation: RevocationRecord | None,
    revocation_signer: RevocationSigner,
    issuer: LoadedIssuer,
    now: int,
    expiry: int,
) -> bytes:
    """Build and sign a response. An unknown serial number is `good`, because not every certificate is stored."""
    builder = ocsp.OCSPResponseBuilder().add_response_by_hash(
        issuer_name_hash=ocsp_request.issuer_name_hash,
        issuer_key_hash=ocsp_request.issuer_key_hash,
        serial_number=ocsp_request.serial_number,
        algorithm=ocsp_request.hash_algorithm,
        cert_status=ocsp.OCSPCertStatus.GOOD if revocation is None else ocsp.OCSPCertStatus.REVOKED,
        this_update=to_datetime(now),
        next_update=to_datetime(now + expiry) if expiry else None,
        revocation_time=None if revocation is None else to_datetime(revocation.time),
        revocation_reason=None if revocation is None else _REASONS.get(revocation.reason),
    )
    builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, issuer.responder)
    if nonce is not None:
        builder = builder.add_extension(nonce, critical=False)
    private: Any = revocation_signer.signer.private
    return builder.sign(
        private, build_signing_options(private, revocation_signer.signature_options)["algorithm"]
    ).public_bytes(Encoding.DER)


PATHS = (
    *(
        Path(
            pattern,
            update=handle_post,
            unauthenticated=True,
            bodies=frozenset({REQUEST_CONTENT_TYPE}),
            where=Where.ANY,
            help="Respond to an OCSP request.",
        )
        for pattern in ("ocsp", "unified-ocsp")
    ),
    *(
        Path(
            pattern,
            fields={"req": Text("The request in base64.")},
            read=handle_get,
            unauthenticated=True,
            verbatim=True,
            help="Respond to an OCSP request in the URL.",
        )
        for pattern in ("ocsp/{req+}", "unified-ocsp/{req+}")
    ),
)
