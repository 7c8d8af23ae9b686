"""CRLs (RFC 5280, section 5), either uploaded or fetched from a URL and refreshed."""

import math
from typing import Any, Final

import msgspec
import structlog
from cryptography import x509

from strongroom_node.auth.cert.engine import CertEngine
from strongroom_node.auth.cert.records import CRLS, StoredCRL, encode_serial, normalize_distinguished_name
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Name, Text
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.web import WebRequestFailed, send_request

CRL_BYTES_MAX: Final = 4 << 20
"""Maximum size of a CRL, about 100,000 entries. Its stored form must fit into one storage value of 1 MiB."""

REFRESH_INTERVAL_SECONDS_MAX: Final = 3600.0
"""Maximum interval between fetches of a CRL. CAs publish a new CRL long before the previous one expires."""

_CRL_EXTENSIONS: Final = (x509.AuthorityKeyIdentifier, x509.IssuerAlternativeName, x509.CRLNumber, x509.FreshestCRL)
_ENTRY_EXTENSIONS: Final = (x509.CRLReason, x509.InvalidityDate)

_PEM_PREFIX: Final = b"-----BEGIN"
_UNVERIFIED_CRL_WARNING: Final = "the CRL's signature was not verified: no role has the certificate of its issuer"
_log = structlog.get_logger("cert")


async def read(engine: CertEngine, request: Request) -> Response | None:
    """Return the serial numbers in a CRL."""
    crl = CRLS.find(engine, request)
    if crl is None:
        raise BadRequest(f"no such CRL {CRLS.key(request)[:64]}")
    data: dict[str, Any] = {"serials": {str(int.from_bytes(serial)): {} for serial in sorted(crl.serials)}}
    if crl.url:
        data["cdp"] = {"url": crl.url, "valid_until": format_rfc3339(crl.next_update)}
    return Response(data=data)


async def write(engine: CertEngine, request: Request) -> Response | None:
    """Store a CRL from the request, or fetch it from a URL that is then polled periodically."""
    text, url = str(request.get("crl", "")), str(request.get("url", ""))
    if not text and not url:
        raise BadRequest("one of 'crl' or 'url' must be provided")
    crl = (
        await _parse_and_verify_crl(engine, text.encode("utf-8", "replace"), "")
        if text
        else await _fetch_crl(engine, url)
    )
    await CRLS.update_from_request(engine, request, lambda _stored_crl, _request: crl)
    return build_warning_response(_UNVERIFIED_CRL_WARNING) if crl.url and crl.is_unverified else None


async def refresh_crls(engine: CertEngine) -> float:
    """Fetch the CRLs that are due. If a fetch fails, keep the stored CRL and retry in a minute.

    Return the time at which the next fetch is due.
    """
    now = engine.system.now()
    for name, stored_crl in (await engine.load_crls()).items():
        if not stored_crl.url or now < engine.crl_refresh_times.get(name, 0.0):
            continue
        try:
            fetched_crl = await _fetch_crl(engine, stored_crl.url)
            crl = _select_replacement(fetched_crl, stored_crl)
        except BadRequest as error:
            _log.warning("CRL fetch failed", mount=engine.mount.path, crl=name, reason=error.messages[0])
            continue
        if crl != stored_crl:
            with engine.view.transaction() as tx:
                if CRLS.get(tx, name) == stored_crl:  # otherwise it was deleted or rewritten in the meantime
                    CRLS.put(tx, name, stored_crl, crl)
            await tx.commit()
        engine.crl_refresh_times[name] = min(max(fetched_crl.next_update, now), now + REFRESH_INTERVAL_SECONDS_MAX)
    return min(
        (engine.crl_refresh_times.get(name, now) for name, crl in (await engine.load_crls()).items() if crl.url),
        default=math.inf,
    )


def _select_replacement(crl: StoredCRL, stored_crl: StoredCRL) -> StoredCRL:
    """Return the CRL to store after a fetch. Raise BadRequest if the fetched CRL could undo revocations.

    A CRL migrated from Vault has no issuer to compare with. Only a verified CRL replaces it, and if the stored CRL is
    not empty, both CRLs must have a serial number in common, which shows that they are from the same CA. Any other
    fetched CRL only adds its serial numbers to the stored CRL.
    """
    if stored_crl.issuer:
        _reject_older_or_different_issuer(crl, stored_crl)
    elif crl.is_unverified or (stored_crl.serials and stored_crl.serials.isdisjoint(crl.serials)):
        return msgspec.structs.replace(stored_crl, serials=stored_crl.serials | crl.serials)
    elif 0 < crl.next_update < stored_crl.next_update and not stored_crl.serials <= crl.serials:
        raise BadRequest("the CRL is older than the stored one")
    return crl


def _reject_older_or_different_issuer(crl: StoredCRL, stored_crl: StoredCRL) -> None:
    """Raise BadRequest if a fetched CRL has a different issuer than the stored one, or is older.

    A man in the middle could undo revocations with an older CRL, or with one from an issuer whose signature cannot be
    checked. A verified CRL always replaces an unverified one; otherwise a forged CRL could block all updates.
    """
    if stored_crl.is_unverified and not crl.is_unverified:
        return
    if stored_crl.issuer != crl.issuer and stored_crl.normalized_issuer != crl.normalized_issuer:
        raise BadRequest("the CRL has a different issuer than the stored one")
    if crl.this_update < stored_crl.this_update:
        raise BadRequest("the CRL is older than the stored one")


async def _fetch_crl(engine: CertEngine, url: str) -> StoredCRL:
    try:
        response = await send_request("GET", url, bytes_max=CRL_BYTES_MAX)
    except WebRequestFailed as error:
        raise BadRequest(f"failed to fetch CRL: {error}") from None
    if response.status != 200:
        raise BadRequest(f"failed to fetch CRL: the server returned status {response.status}")
    return await _parse_and_verify_crl(engine, response.body, url)


async def _parse_and_verify_crl(engine: CertEngine, data: bytes, url: str) -> StoredCRL:
    roles = await engine.load_roles()
    ca_certificates = [certificate for loaded_role in roles.values() for certificate in loaded_role.certificates]
    return await engine.system.run_blocking(parse_crl, data, url, ca_certificates)


def parse_crl(data: bytes, url: str, ca_certificates: list[x509.Certificate]) -> StoredCRL:
    """Parse a CRL in PEM or DER, which takes up to a second. Raise BadRequest if it is invalid.

    If any of `ca_certificates` has the CRL's issuer as its subject, the CRL must be signed by such a CA. Without this
    check, a man in the middle could undo revocations.
    """
    if len(data) > CRL_BYTES_MAX:
        raise BadRequest(f"a CRL must have at most {CRL_BYTES_MAX} bytes")
    try:
        crl = (x509.load_pem_x509_crl if _PEM_PREFIX in data else x509.load_der_x509_crl)(data)
        normalized_issuer = normalize_distinguished_name(crl.issuer)
        issuers = [
            certificate
            for certificate in ca_certificates
            if normalize_distinguished_name(certificate.subject) == normalized_issuer
        ]
        if issuers and not any(crl.is_signature_valid(certificate.public_key()) for certificate in issuers):  # type: ignore[arg-type]
            raise BadRequest("the CRL is not signed by its issuer")
        _reject_partial_crl(crl)
        next_update = crl.next_update_utc
        serials = frozenset(encode_serial(certificate.serial_number) for certificate in crl)
        return StoredCRL(
            issuer=crl.issuer.public_bytes(),
            serials=serials,
            url=url,
            next_update=0.0 if next_update is None else next_update.timestamp(),
            normalized_issuer=normalized_issuer,
            this_update=crl.last_update_utc.timestamp(),
            is_unverified=not issuers,
        )
    except PARSE_ERRORS as error:
        raise BadRequest(f"failed to parse CRL: {str(error)[:200]}") from None


def _reject_partial_crl(crl: x509.CertificateRevocationList) -> None:
    """Raise BadRequest for a CRL that may not list all revoked certificates of its issuer.

    Used in place of a complete CRL, it would let revoked certificates log in (RFC 5280, 5.2 and 5.3).
    """
    for extension in crl.extensions:
        match extension.value:
            case x509.DeltaCRLIndicator():
                raise BadRequest("delta CRLs are not supported: provide the complete CRL")
            case x509.IssuingDistributionPoint() as point:
                if point.indirect_crl or point.only_some_reasons:
                    raise BadRequest("indirect CRLs and onlySomeReasons are not supported: provide the complete CRL")
            case _:
                _reject_unknown_critical(extension, _CRL_EXTENSIONS)
    for entry in crl:
        for extension in entry.extensions:
            _reject_unknown_critical(extension, _ENTRY_EXTENSIONS)


def _reject_unknown_critical(
    extension: x509.Extension[x509.ExtensionType], supported: tuple[type[x509.ExtensionType], ...]
) -> None:
    if extension.critical and not isinstance(extension.value, supported):
        raise BadRequest(f"the CRL has a critical extension that is not supported: {extension.oid.dotted_string}")


PATHS = CRLS.paths(
    "crls/{name}",
    fields={
        "name": Name("Name of the CRL."),
        "crl": Text("The CRL, in PEM.", max_length=CRL_BYTES_MAX, syntax="file"),
        "url": Text("URL from which the CRL is fetched, now and periodically."),
    },
    read=read,
    write=write,
    help="Manage the CRLs that logins are checked against.",
    list_help="List CRLs.",
    title="CRL",
)
