"""The OCSP responder (RFC 6960), which runs on any node and requires no token.

An unknown serial number is reported as `good`, because not every certificate is stored.
"""

import asyncio
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX, RevocationSigner, find_revocation_signer
from strongroom_node.engines.pki.engine import LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.ocsp_response import encode_response_data, encode_successful_response
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.errors import RequestError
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
"""Maximum nonce size (RFC 9654, section 2.1). The CA key signs the nonce, and a longer one would leave room for a
chosen-prefix collision."""
CACHE_ENTRIES_MAX: Final = 5_000
"""Maximum number of cached responses (2 MB). The cache is cleared when it is full."""

EXTERNAL_WAITERS_MAX: Final = 256
"""Maximum number of a mount's requests that wait to sign with an external key. Further ones get `tryLater`."""
SIGNING_QUEUE_TIMEOUT_SECONDS: Final = 5.0
"""Maximum time that a request waits for its turn to sign. OCSP clients give up after 10 to 15 s."""

_SHA1: Final = hashes.SHA1()  # noqa: S303  -- RFC 6960 prescribes it for the responder ID
_HTTP_STATUS_BY_OCSP_STATUS: Final = {
    ocsp.OCSPResponseStatus.MALFORMED_REQUEST: 400,
    ocsp.OCSPResponseStatus.UNAUTHORIZED: 401,
    ocsp.OCSPResponseStatus.TRY_LATER: 503,
}


class CachedOCSPResponse(NamedTuple):
    """A cached response that is reused while its issuer, revocation record and `ocsp_expiry` are unchanged.

    After `refresh_at`, it is served only while an external key cannot sign, and at most until `next_update`.
    Before `this_update`, as after a wrong clock was corrected, clients would reject it.
    """

    refresh_at: int
    issuer: LoadedIssuer
    revocation: RevocationRecord | None
    expiry: str
    der: bytes
    this_update: int
    next_update: int


def _build_error_response(status: ocsp.OCSPResponseStatus) -> Response:
    response_der = ocsp.OCSPResponseBuilder.build_unsuccessful(status).public_bytes(Encoding.DER)
    return Response(raw=EncodedResponse(_HTTP_STATUS_BY_OCSP_STATUS[status], response_der, RESPONSE_CONTENT_TYPE))


async def handle_post(engine: PKIEngine, request: Request) -> Response | None:
    """Handle an OCSP request in a POST body."""
    return await _handle_request(engine, request.body)


async def handle_get(engine: PKIEngine, request: Request) -> Response | None:
    """Handle a base64 OCSP request in the URL."""
    try:
        return await _handle_request(engine, decode_base64(request.fields["req"]))
    except Base64Invalid:
        return _build_error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)


async def _handle_request(engine: PKIEngine, request_der: bytes) -> Response:
    if engine.get_crl_config().ocsp_disable:
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
    try:
        ocsp_request = ocsp.load_der_ocsp_request(request_der if len(request_der) <= REQUEST_BYTES_MAX else b"")
        nonce = _read_nonce(ocsp_request)
        issuer = _find_issuer(engine, ocsp_request)
    except (*PARSE_ERRORS, NotImplementedError):
        return _build_error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)
    if issuer is None or ocsp_request.serial_number < 0:  # the library cannot encode a negative serial number
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)  # RFC 5019, section 2.2.3: not authoritative
    return await _build_status_response(engine, request_der, ocsp_request, nonce, issuer)


async def _build_status_response(
    engine: PKIEngine,
    request_der: bytes,
    ocsp_request: ocsp.OCSPRequest,
    nonce: x509.OCSPNonce | None,
    issuer: LoadedIssuer,
) -> Response:
    config = engine.get_crl_config()
    now = engine.now()
    revocation = engine.view.get_cached(
        REVOKED_PREFIX + format_serial_key(ocsp_request.serial_number), records.decode_revocation
    )
    if revocation is not None and revocation.ca_id != issuer.ca_id:
        revocation = None
    cached = engine.ocsp_cache.get(request_der)
    if cached is not None and (cached[1:4] != (issuer, revocation, config.ocsp_expiry) or now < cached.this_update):
        cached = None
    if cached is not None and now <= cached.refresh_at:
        return _build_response(cached.der)
    validity_seconds = int(parse_duration(config.ocsp_expiry))
    revocation_signer = find_revocation_signer(engine, issuer.ca_id, "ocsp-signing")
    if revocation_signer is None:
        return _build_error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
    times = now, now + validity_seconds if validity_seconds else None
    body = encode_response_data(ocsp_request, nonce, revocation, issuer.compute_ocsp_hashes(_SHA1)[1], times)
    response_der = await _sign_response(engine, revocation_signer, body)
    if response_der is None:
        if cached is not None and engine.now() < cached.next_update:
            return _build_response(cached.der)
        return _build_error_response(ocsp.OCSPResponseStatus.TRY_LATER)
    if nonce is None:
        if len(engine.ocsp_cache) >= CACHE_ENTRIES_MAX:
            engine.ocsp_cache.clear()
        engine.ocsp_cache[request_der] = CachedOCSPResponse(
            now + validity_seconds // 2,
            issuer,
            revocation,
            config.ocsp_expiry,
            response_der,
            now,
            now + validity_seconds,
        )
    return _build_response(response_der)


def _build_response(response_der: bytes) -> Response:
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
    for issuer_id in engine.get_issuer_directory().names:
        issuer = engine.get_issuer(issuer_id)
        if issuer.compute_ocsp_hashes(ocsp_request.hash_algorithm) == (
            ocsp_request.issuer_name_hash,
            ocsp_request.issuer_key_hash,
        ):
            return issuer
    return None


async def _sign_response(engine: PKIEngine, revocation_signer: RevocationSigner, body: bytes) -> bytes | None:
    """Sign a response. Return None if an external key cannot sign now; the reason is hidden from anonymous clients."""
    signer, options = revocation_signer
    if not signer.is_external:
        # Go's OCSP clients cannot verify PSS. So only external keys, which may support nothing else, sign with PSS.
        steps = signer.sign_structure(body, RSASignatureOptions(options.hash_bits))
        return encode_successful_response(await engine.run_steps(signer.key, steps))
    if engine.ocsp_waiter_count >= EXTERNAL_WAITERS_MAX:
        return None
    engine.ocsp_waiter_count += 1
    try:
        async with asyncio.timeout(SIGNING_QUEUE_TIMEOUT_SECONDS):
            await engine.ocsp_signing_semaphore.acquire()
    except TimeoutError:
        return None
    finally:
        engine.ocsp_waiter_count -= 1
    try:
        return encode_successful_response(await engine.run_steps(signer.key, signer.sign_structure(body, options)))
    except RequestError:
        return None
    finally:
        engine.ocsp_signing_semaphore.release()


PATHS = (
    *(
        Path(
            pattern,
            update=handle_post,
            unauthenticated=True,
            raw_content_types=frozenset({REQUEST_CONTENT_TYPE}),
            where=Where.ANY_NODE,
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
            allows_empty_segments=True,
            help="Respond to an OCSP request in the URL.",
        )
        for pattern in ("ocsp/{req+}", "unified-ocsp/{req+}")
    ),
)
