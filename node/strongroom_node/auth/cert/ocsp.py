"""Query a CA's OCSP responder for the revocation status of a certificate (RFC 6960)."""

import asyncio
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID

from strongroom_node.auth.cert.records import Role
from strongroom_node.auth.cert.trust import has_issued
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.web import WebClient, WebRequestFailed

SERVERS_MAX: Final = 4
SERVER_TIMEOUT_SECONDS: Final = 5.0
"""Timeout per server. A login queries the servers sequentially."""

CACHE_SIZE_DEFAULT: Final = 100
CACHE_TTL_SECONDS_MAX: Final = 3600.0
"""Maximum time to cache a response. CAs issue responses that are valid for days, but may revoke sooner."""

_RETRY_DELAY_SECONDS: Final = 0.05
_CLOCK_SKEW: Final = timedelta(minutes=5)
_DELEGATES_MAX: Final = 4
"""Maximum number of certificates in a response that are considered as delegated responders."""

_IS_GOOD_BY_STATUS: Final = {ocsp.OCSPCertStatus.GOOD: True, ocsp.OCSPCertStatus.REVOKED: False}


class OCSPQuery(NamedTuple):
    """An OCSP query: a certificate, its issuer, and additional trusted responders."""

    leaf: x509.Certificate
    issuer: x509.Certificate
    responders: Sequence[x509.Certificate]
    max_age: float = 0.0
    """How old a response's thisUpdate may be, in seconds; 0 for any age."""


CacheKey = tuple[bytes, tuple[str, ...], str, bool, float]
"""Cache key: a certificate and the role's OCSP settings. A response may be valid for only some roles."""


def _build_cache_key(role: Role, leaf: x509.Certificate) -> CacheKey:
    fingerprint = leaf.fingerprint(hashes.SHA256())
    servers, signers = role.ocsp_servers_override, role.ocsp_ca_certificates
    return fingerprint, servers, signers, role.ocsp_query_all_servers, role.ocsp_this_update_max_age


class OCSPStatusUnknown(Exception):
    """No responder has given a usable status. The message says why, without an address."""


class OCSPCache:
    """A bounded cache of the latest OCSP results."""

    def __init__(self) -> None:
        """Start with an empty cache."""
        self._statuses: OrderedDict[CacheKey, tuple[bool, float]] = OrderedDict()

    def find(self, cache_key: CacheKey, now: float) -> bool | None:
        """Return whether the certificate's cached status is good, or None if there is no unexpired result."""
        is_good, expires_at = self._statuses.get(cache_key, (None, 0.0))
        return is_good if now < expires_at else None

    def evict_expired(self, now: float) -> None:
        """Evict the results that `find` no longer returns."""
        self._statuses = OrderedDict(item for item in self._statuses.items() if now < item[1][1])

    def put(self, key: CacheKey, is_good: bool, expires_at: float, size_max: int) -> None:
        """Cache a result, and evict the oldest entries beyond `size_max`."""
        self._statuses[key] = is_good, expires_at
        self._statuses.move_to_end(key)
        while len(self._statuses) > size_max:
            self._statuses.popitem(last=False)


async def passes_ocsp_check(
    client: WebClient, role: Role, query: OCSPQuery, cache: OCSPCache, now: float, cache_size_max: int
) -> bool:
    """Return whether a certificate passes the role's OCSP check.

    The first response with the status good or revoked decides, unless the role requires all servers to agree. If the
    status cannot be determined, a role with `ocsp_fail_open` passes, and any other raises OCSPStatusUnknown.
    """
    cache_key = _build_cache_key(role, query.leaf)
    cached = cache.find(cache_key, now)
    if cached is not None:
        return cached
    servers = (role.ocsp_servers_override or _read_responder_urls(query.leaf))[:SERVERS_MAX]
    results: list[tuple[bool, float]] = []
    failure = "neither the certificate nor the role names a responder"
    for url in servers:
        try:
            result = await _query_responder(client, url, query, now, retries=role.ocsp_max_retries)
        except OCSPStatusUnknown as error:
            failure = str(error)
            continue
        results.append(result)
        if not result[0] or not role.ocsp_query_all_servers:
            break
    is_valid = all(is_status_good for is_status_good, _ in results)
    if not results or (is_valid and role.ocsp_query_all_servers and len(results) < len(servers)):
        if not role.ocsp_fail_open:
            raise OCSPStatusUnknown(failure)
        return True
    cache.put(cache_key, is_valid, min(expires_at for _, expires_at in results), cache_size_max or CACHE_SIZE_DEFAULT)
    return is_valid


async def _query_responder(
    client: WebClient, url: str, query: OCSPQuery, now: float, *, retries: int
) -> tuple[bool, float]:
    """Return one server's result and its expiry. Retry 5xx and network errors. Raises OCSPStatusUnknown."""
    # SHA-1 only identifies the issuer here, and many responders support no other hash.
    request = ocsp.OCSPRequestBuilder().add_certificate(query.leaf, query.issuer, hashes.SHA1()).build()  # noqa: S303
    headers = {"Content-Type": "application/ocsp-request", "Accept": "application/ocsp-response"}
    body = request.public_bytes(Encoding.DER)
    failure = f"no response within {SERVER_TIMEOUT_SECONDS:.0f} seconds"
    with suppress(TimeoutError):
        async with asyncio.timeout(SERVER_TIMEOUT_SECONDS):
            for attempt in range(1 + retries):
                await asyncio.sleep(_RETRY_DELAY_SECONDS if attempt else 0)
                try:
                    response = await client.send_request("POST", url, headers=headers, body=body, is_idempotent=True)
                except WebRequestFailed as error:
                    failure = str(error)
                    continue
                if response.status == 200:
                    if (result := parse_ocsp_response(response.body, request, query, now)) is not None:
                        return result
                    raise OCSPStatusUnknown("the response has no authentic and current status of this certificate")
                failure = f"the responder returned status {response.status}"
                if response.status < 500:
                    break
    raise OCSPStatusUnknown(failure)


def parse_ocsp_response(
    body: bytes, request: ocsp.OCSPRequest, query: OCSPQuery, now: float
) -> tuple[bool, float] | None:
    """Return whether the certificate is good and when that result expires, or None for an invalid response."""
    try:
        response = ocsp.load_der_ocsp_response(body)
        if response.response_status is not ocsp.OCSPResponseStatus.SUCCESSFUL or not _is_authentic(
            response, query, datetime.fromtimestamp(now, UTC)
        ):
            return None
        return _extract_status(response.responses, request, now, query.max_age)
    except PARSE_ERRORS:
        return None


def _extract_status(
    responses: Iterable[ocsp.OCSPSingleResponse], request: ocsp.OCSPRequest, now: float, max_age: float
) -> tuple[bool, float] | None:
    current_time = datetime.fromtimestamp(now, UTC)
    for single_response in responses:
        cert_id = (single_response.serial_number, single_response.issuer_key_hash, single_response.issuer_name_hash)
        if cert_id != (request.serial_number, request.issuer_key_hash, request.issuer_name_hash):
            continue
        next_update = single_response.next_update_utc
        if single_response.this_update_utc > current_time + _CLOCK_SKEW or (
            next_update is not None and next_update < current_time - _CLOCK_SKEW
        ):
            return None
        is_good = _IS_GOOD_BY_STATUS.get(single_response.certificate_status)
        expires_at = now if next_update is None else min(next_update.timestamp(), now + CACHE_TTL_SECONDS_MAX)
        if max_age and is_good:  # an old response still proves a revocation
            expires_at = min(expires_at, stale_at := single_response.this_update_utc.timestamp() + max_age)
            if stale_at < now:
                return None
        return None if is_good is None else (is_good, expires_at)
    return None


def _is_authentic(response: ocsp.OCSPResponse, query: OCSPQuery, now: datetime) -> bool:
    """Return whether the signer is the issuer, a responder that the role trusts, or a delegated responder of either."""
    trusted = [query.issuer, *query.responders]
    delegates = [
        certificate for certificate in response.certificates[:_DELEGATES_MAX] if _is_delegate(certificate, trusted, now)
    ]
    return any(_has_signed_response(certificate, response) for certificate in (*trusted, *delegates))


def _is_delegate(certificate: x509.Certificate, trusted: Sequence[x509.Certificate], now: datetime) -> bool:
    try:
        usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return False
    is_within_validity = certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc
    return (
        is_within_validity
        and ExtendedKeyUsageOID.OCSP_SIGNING in usages
        and any(has_issued(issuer, certificate) for issuer in trusted)
    )


def _has_signed_response(certificate: x509.Certificate, response: ocsp.OCSPResponse) -> bool:
    key, algorithm = certificate.public_key(), response.signature_hash_algorithm
    try:
        if isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(response.signature, response.tbs_response_bytes)
        elif algorithm is None or algorithm.digest_size < hashes.SHA256.digest_size:
            return False
        elif isinstance(key, rsa.RSAPublicKey):
            key.verify(response.signature, response.tbs_response_bytes, padding.PKCS1v15(), algorithm)
        elif isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(response.signature, response.tbs_response_bytes, ec.ECDSA(algorithm))
        else:
            return False
    except InvalidSignature:
        return False
    return True


def _read_responder_urls(leaf: x509.Certificate) -> tuple[str, ...]:
    """Return the OCSP URLs from the certificate's Authority Information Access extension."""
    try:
        access_descriptions = leaf.extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    except x509.ExtensionNotFound:
        return ()
    return tuple(
        access_description.access_location.value
        for access_description in access_descriptions
        if access_description.access_method == AuthorityInformationAccessOID.OCSP
        and isinstance(access_description.access_location, x509.UniformResourceIdentifier)
    )
