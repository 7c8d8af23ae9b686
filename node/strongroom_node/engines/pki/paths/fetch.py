"""Unauthenticated endpoints for CA certificates, their chains, and certificates by serial number."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from strongroom_node.engines.pki import records, responses
from strongroom_node.engines.pki.conditional import build_conditional_response
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import (
    CERTIFICATE_PREFIX,
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    LoadedIssuer,
    PKIEngine,
)
from strongroom_node.engines.pki.formats import format_chain
from strongroom_node.engines.pki.revocation import describe_revocation
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.extensions import decode_authority_key_id
from strongroom_node.engines.pki.x509.serials import format_serial_key, parse_serial
from strongroom_node.sdk.crypto.certificates import encode_pem, parse_pem_blocks
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response

DER_CONTENT_TYPE: Final = "application/pkix-cert"
PEM_CONTENT_TYPE: Final = "application/pem-certificate-chain"


def _find_default_issuer(engine: PKIEngine) -> LoadedIssuer | None:
    issuer_id = engine.get_issuer_directory().default
    return engine.get_issuer(issuer_id) if issuer_id else None


def _get_default_issuer_pem(engine: PKIEngine) -> str:
    issuer = _find_default_issuer(engine)
    return "" if issuer is None else issuer.pem


def _build_raw_response(pem: str | None, content_type: str) -> EncodedResponse:
    """Build a raw response. Empty content gives 204, which scripts that wait for a CA expect."""
    if not pem:
        return EncodedResponse(204, content_type=content_type)
    return EncodedResponse(
        200, parse_pem_blocks(pem)[0].der if content_type == DER_CONTENT_TYPE else pem.encode(), content_type
    )


async def read_ca_der(engine: PKIEngine, request: Request) -> Response | None:
    """Return the default issuer's certificate in DER."""
    pem = _get_default_issuer_pem(engine)
    return build_conditional_response(engine, request, pem, lambda: _build_raw_response(pem, DER_CONTENT_TYPE))


async def read_ca_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return the default issuer's certificate in PEM."""
    pem = _get_default_issuer_pem(engine)
    return build_conditional_response(engine, request, pem, lambda: _build_raw_response(pem, PEM_CONTENT_TYPE))


async def read_ca_chain_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return the default issuer's chain in PEM."""
    issuer = _find_default_issuer(engine)
    pem = "" if issuer is None else "\n".join(format_chain(engine, issuer))
    return build_conditional_response(
        engine, request, pem, lambda: EncodedResponse(200 if pem else 204, pem.encode(), DER_CONTENT_TYPE)
    )


def _build_json_response(certificate: str, **extra_fields: Any) -> Response:
    return Response(
        data={"certificate": certificate, "revocation_time": 0, "revocation_time_rfc3339": "", **extra_fields}
    )


def _describe_authority_key_id(certificate: ParsedCertificate) -> dict[str, str]:
    key_id = decode_authority_key_id(certificate.extensions)
    return {"authority_key_id": key_id.hex(":")} if key_id else {}


async def read_ca_json(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the default issuer's certificate in a JSON response."""
    issuer = _require_default_issuer(engine)
    return _build_json_response(issuer.pem, **_describe_authority_key_id(issuer.certificate))


async def read_ca_chain_json(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the default issuer's chain in a JSON response."""
    issuer = _require_default_issuer(engine)
    pem = "\n".join(format_chain(engine, issuer))
    return _build_json_response(pem, ca_chain=pem, **_describe_authority_key_id(issuer.certificate))


def _require_default_issuer(engine: PKIEngine) -> LoadedIssuer:
    return engine.get_issuer(engine.find_issuer("default"))


def _find_certificate_pem(engine: PKIEngine, request: Request) -> str | None:
    """Return the stored certificate with the request's serial number in PEM, or None."""
    serial = parse_serial(request.fields["serial"])
    packed = None if serial is None else engine.view.get(CERTIFICATE_PREFIX + format_serial_key(serial))
    return None if packed is None else encode_pem("CERTIFICATE", records.decode_certificate(packed).certificate)


async def read_certificate(engine: PKIEngine, request: Request) -> Response | None:
    """Return a certificate and its revocation status by serial number."""
    pem = _find_certificate_pem(engine, request)
    if pem is None:
        return None
    certificate = ParsedCertificate(parse_pem_blocks(pem)[0].der)
    details: dict[str, Any] = _describe_authority_key_id(certificate)
    serial = format_serial_key(parse_serial(request.fields["serial"]) or 0)
    if (revocation := engine.view.get_cached(REVOKED_PREFIX + serial, records.decode_revocation)) is not None:
        details |= {**describe_revocation(revocation), "issuer_id": revocation.issuer}
    return _build_json_response(pem, **details)


async def read_certificate_der(engine: PKIEngine, request: Request) -> Response | None:
    """Return a certificate by serial number, in DER."""
    return Response(raw=_build_raw_response(_find_certificate_pem(engine, request), DER_CONTENT_TYPE))


async def read_certificate_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return a certificate by serial number, in PEM."""
    return Response(raw=_build_raw_response(_find_certificate_pem(engine, request), PEM_CONTENT_TYPE))


async def read_issuer_json(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer's certificate and chain in a JSON response."""
    issuer_id = engine.find_issuer_or_raise_500(request.fields["issuer_ref"])
    issuer = engine.get_issuer(issuer_id)
    chain = [pem + "\n" for pem in format_chain(engine, issuer)]
    return Response(
        data={
            "certificate": issuer.pem + "\n",
            "ca_chain": chain,
            "issuer_id": issuer_id,
            "issuer_name": engine.get_issuer_directory().names.get(issuer_id, ""),
        }
    )


async def read_issuer_der(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer's certificate in DER."""
    pem = engine.get_issuer(engine.find_issuer_or_raise_500(request.fields["issuer_ref"])).pem
    return build_conditional_response(engine, request, pem, lambda: _build_raw_response(pem, DER_CONTENT_TYPE))


async def read_issuer_pem(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer's certificate in PEM."""
    pem = engine.get_issuer(engine.find_issuer_or_raise_500(request.fields["issuer_ref"])).pem
    return build_conditional_response(engine, request, pem, lambda: _build_raw_response(pem, PEM_CONTENT_TYPE))


def _list_watched_storage_keys(engine: PKIEngine, _captures: Mapping[str, str]) -> tuple[str, ...]:
    """Return the storage keys whose changes notify a client that watches a CA endpoint.

    The keys of all issuers are included, because any issuer can become the default or part of a chain.
    """
    return (ISSUER_DIRECTORY, *(ISSUER_PREFIX + issuer_id for issuer_id in engine.get_issuer_directory().names))


def _build_paths() -> Iterable[Path]:
    issuer_fields = {
        "issuer_ref": Text("`default`, or the issuer's id or name.", values_from="issuers", label="Issuer")
    }
    serial_fields = {"serial": Text("Serial number in hexadecimal, optionally with colons or dashes.")}
    for pattern, handler, fields, help_text in (
        ("ca", read_ca_der, {}, "Fetch the default issuer's certificate in DER."),
        ("ca/pem", read_ca_pem, {}, "Fetch the default issuer's certificate in PEM."),
        ("ca_chain", read_ca_chain_pem, {}, "Fetch the default issuer's chain in PEM."),
        ("cert/ca", read_ca_json, {}, "Read the default issuer's certificate."),
        ("cert/ca/raw", read_ca_der, {}, "Fetch the default issuer's certificate in DER."),
        ("cert/ca/raw/pem", read_ca_pem, {}, "Fetch the default issuer's certificate in PEM."),
        ("cert/ca_chain", read_ca_chain_json, {}, "Read the default issuer's chain."),
        ("cert/{serial}", read_certificate, serial_fields, "Read a certificate."),
        ("cert/{serial}/raw", read_certificate_der, serial_fields, "Fetch a certificate in DER."),
        ("cert/{serial}/raw/pem", read_certificate_pem, serial_fields, "Fetch a certificate in PEM."),
        ("issuer/{issuer_ref}/json", read_issuer_json, issuer_fields, "Read an issuer's certificate and chain."),
        ("issuer/{issuer_ref}/der", read_issuer_der, issuer_fields, "Fetch an issuer's certificate in DER."),
        ("issuer/{issuer_ref}/pem", read_issuer_pem, issuer_fields, "Fetch an issuer's certificate in PEM."),
    ):
        watched_keys = None if fields is serial_fields else _list_watched_storage_keys
        yield Path(
            pattern,
            fields=fields,
            read=handler,
            unauthenticated=True,
            locate_record=watched_keys,
            response_fields=responses.STORED_CERTIFICATE,
            help=help_text,
        )


PATHS = tuple(_build_paths())
