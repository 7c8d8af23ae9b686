"""Read and revoke certificates, and stop their renewal."""

import dataclasses
from typing import Any, Final

from cryptography.hazmat.primitives import serialization
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import fetches, names, order_store, renewal
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, get_entity_id
from strongroom_node.engines.pki_external_ca.paths.orders import (
    ORDER_FIELDS,
    ROLE_FIELDS,
    find_order,
    require_own_order,
)
from strongroom_node.engines.pki_external_ca.records import (
    FETCHES,
    ORDERS,
    SERIES,
    Certificate,
    Order,
    Role,
    Status,
    build_series_key,
)
from strongroom_node.sdk.acme.errors import ACMERejected
from strongroom_node.sdk.acme.keys import decode_key, get_key_type
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, StringList, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response

FORMATS: Final = ("pem", "pem_bundle", "der")
REASON_CODES: Final = {
    "unspecified": 0,
    "key_compromise": 1,
    "ca_compromise": 2,
    "affiliation_changed": 3,
    "superseded": 4,
    "cessation_of_operation": 5,
    "certificate_hold": 6,
    "remove_from_crl": 8,
    "privilege_withdrawn": 9,
    "aa_compromise": 10,
}
"""Vault's names of the CRL reason codes (RFC 5280, section 5.3.1). A CA accepts only some of them."""


def _read_format(request: Request) -> str:
    output_format: str = request.get("certificate_format") or "pem"
    if output_format not in FORMATS:
        raise BadRequest(f"certificate_format must be one of {', '.join(FORMATS)}")
    return output_format


def _build_response(order: Order, certificate: Certificate, output_format: str) -> Response:
    """Build the response for a certificate.

    It has no `expiration`: with that, an agent would read it again only shortly before it expires, and so would miss
    the replacement of a revoked one.
    """

    def encode(label: str, der: bytes) -> str:
        return encode_base64(der) if output_format == "der" else encode_pem(label, der)

    chain = [encode("CERTIFICATE", der) for der in certificate.chain]
    data: dict[str, Any] = {
        "order_id": order.id,
        "certificate": "\n".join(chain) if output_format == "pem_bundle" else chain[0],
        "issuing_ca": chain[1] if len(chain) > 1 else "",
        "ca_chain": chain[1:],
        "serial_number": certificate.serial_number,
    }
    if order.private_key:
        key = decode_key(order.private_key)
        key_type = data["private_key_type"] = get_key_type(key).partition("-")[0]
        traditional_format = serialization.PrivateFormat.TraditionalOpenSSL
        der = key.private_bytes(serialization.Encoding.DER, traditional_format, serialization.NoEncryption())
        data["private_key"] = encode(f"{key_type.upper()} PRIVATE KEY", der)
    return Response(data=data)


async def _fetch_certificate(engine: ExternalCAEngine, request: Request) -> Response:
    output_format = _read_format(request)
    order = require_own_order(engine, request)
    if order.certificate is None or order.status is Status.REVOKED:
        reason = f": {order.last_error}" if order.last_error else ""
        raise BadRequest(f"the order has no usable certificate in the status {order.status.value}{reason}")
    if not fetches.is_renewed(engine.require_role(request), SERIES.get(engine.view, order.series_key), order.id):
        await fetches.record_fetch(engine, order)
    return _build_response(order, order.certificate, output_format)


def _read_validity_min(request: Request) -> tuple[float, float]:
    """Return the seconds and the fraction of its lifetime that a certificate must have left."""
    seconds = request.get("min_validity_duration", 0)
    percentage = request.get("min_validity_percentage", 0)
    if seconds and percentage:
        raise BadRequest("provide either min_validity_duration or min_validity_percentage")
    if not 0 <= percentage <= 100:
        raise BadRequest("min_validity_percentage must be between 0 and 100")
    return seconds, percentage / 100


async def _record_cached_read(engine: ExternalCAEngine, role: Role, key: str) -> None:
    """Record the read even if it will find nothing, because the certificate is revoked or its series has expired."""
    if (series := SERIES.get(engine.view, key)) is not None:
        await renewal.resume_polls(engine, key, series)
        if not fetches.is_renewed(role, series, series.order_ids[0]):
            await fetches.record_fetch(engine, ORDERS.get(engine.view, series.order_ids[0]))
    elif (fetch := FETCHES.get(engine.view, key)) is not None:
        await fetches.record_fetch(engine, ORDERS.get(engine.view, fetch.order_id))


async def _read_cached(engine: ExternalCAEngine, request: Request) -> Response:
    role = engine.require_role(request)
    output_format = _read_format(request)
    seconds_min, fraction_min = _read_validity_min(request)
    identifiers = names.normalize_identifiers(request.get("identifiers", ()))
    if violation := engine.find_violation(role, identifiers, get_entity_id(request)):
        raise BadRequest(violation)
    key = build_series_key(role.id, identifiers)
    await _record_cached_read(engine, role, key)
    series = SERIES.get(engine.view, key)
    for order_id in series.order_ids if series else ():
        order = ORDERS.get(engine.view, order_id)
        if order is not None and order.status is Status.COMPLETED and (certificate := order.certificate) is not None:
            lifetime = certificate.not_after - certificate.not_before
            if certificate.not_after - engine.system.now() > max(seconds_min, fraction_min * lifetime):
                return _build_response(order, certificate, output_format)
    raise NotFound


async def _require_owner_or_administrator(
    engine: ExternalCAEngine, request: Request, role: Role, identifiers: tuple[str, ...]
) -> None:
    """Admit a caller who could order these names, or who could change the role so that it allows them."""
    is_owner = not engine.find_violation(role, identifiers, get_entity_id(request))
    if not is_owner and not await engine.system.is_allowed_at(request, f"role/{request.fields['name']}"):
        raise PermissionDenied("permission denied: the role does not allow you these identifiers")


async def _revoke(engine: ExternalCAEngine, request: Request) -> Response:
    role, order = find_order(engine, request)
    await _require_owner_or_administrator(engine, request, role, order.identifiers)
    reason = request.get("reason") or "unspecified"
    if reason not in REASON_CODES:
        raise BadRequest(f"reason must be one of {', '.join(REASON_CODES)}")
    if order.certificate is None:
        raise BadRequest(f"the order has no certificate in the status {order.status.value}")
    await engine.system.require_active()
    _, client = await engine.open_client(role.acme_account_name)
    try:
        await client.revoke(order.certificate.chain[0], REASON_CODES[reason])
    except ACMERejected as error:
        raise BadRequest(*error.messages) from error
    with engine.view.transaction() as tx:
        order = ORDERS.get(tx, order.id) or order
        if order.status is Status.COMPLETED:
            order = order_store.mark_revoked(engine, tx, order, stops_renewal=reason == "cessation_of_operation")
    await tx.commit()
    return Response(data={"order_id": order.id, "revoked": True, "revocation_time": format_rfc3339(order.revoked)})


async def _stop_renewal(engine: ExternalCAEngine, request: Request) -> None:
    role = engine.require_role(request)
    identifiers = names.normalize_identifiers(request.get("identifiers", ()))
    await _require_owner_or_administrator(engine, request, role, identifiers)
    key = build_series_key(role.id, identifiers)
    with engine.view.transaction() as tx:
        if (series := SERIES.get(tx, key)) is not None:
            order_store.put_series(engine, tx, key, replace(series, is_stopped=True))
        elif FETCHES.get(tx, key) is None:
            raise BadRequest("the role has no certificate for exactly these identifiers: see lookup/certs")
        FETCHES.put(tx, key, None, None)
    await tx.commit()


_ALL_NAMES: Final = dataclasses.replace(
    names.declare_identifiers("All names of the certificate, in any order."), required=True
)
_FORMAT: Final = Text(
    "pem, der, or pem_bundle to append the chain to the certificate.", default="pem", options=FORMATS, query=True
)
_CERTIFICATE_FIELDS: Final[dict[str, Field]] = {
    "order_id": Text("ID of the order."),
    "certificate": Text("The certificate."),
    "issuing_ca": Text("Certificate of its issuer."),
    "ca_chain": StringList("The chain to serve with it."),
    "private_key": Text("Its private key, unless the order had a CSR.", secret=True),
    "private_key_type": Text("ec or rsa."),
    "serial_number": Text("Its serial number."),
}

PATHS: Final = (
    Path(
        "role/{name}/order/{order_id}/fetch-cert",
        fields={**ORDER_FIELDS, "certificate_format": _FORMAT},
        read=_fetch_certificate,
        response_fields=_CERTIFICATE_FIELDS,
        read_exposure=Exposure.CERTIFICATE,
        help="Read the certificate and the private key of a completed order.",
        title="Certificate of an order",
    ),
    Path(
        "role/{name}/cached",
        fields={
            **ROLE_FIELDS,
            "identifiers": dataclasses.replace(_ALL_NAMES, query=True),
            "min_validity_duration": Duration("Time for which it must remain valid.", query=True),
            "min_validity_percentage": Int("Percentage of its lifetime that must remain.", query=True),
            "certificate_format": _FORMAT,
        },
        read=_read_cached,
        response_fields=_CERTIFICATE_FIELDS,
        read_exposure=Exposure.CERTIFICATE,
        help="Read the newest valid certificate for a set of names, with its private key. This orders nothing.",
        title="Read the current certificate",
    ),
    Path(
        "role/{name}/order/{order_id}/revoke",
        fields={
            **ORDER_FIELDS,
            "reason": Text(
                "Reason for the CA. With auto_renew, a replacement is ordered unless it is cessation_of_operation.",
                default="unspecified",
                options=tuple(REASON_CODES),
            ),
        },
        update=_revoke,
        response_fields={"revoked": Bool("Always true."), "revocation_time": Text("When it was revoked.")},
        write_exposure=Exposure.NOTHING,
        frees_storage=True,
        help="Revoke the certificate of an order.",
    ),
    Path(
        "role/{name}/stop-renewal",
        fields={**ROLE_FIELDS, "identifiers": _ALL_NAMES},
        update=_stop_renewal,
        reaches=(Equivalent(Operation.UPDATE, "role/{name}/new-order"),),
        write_exposure=Exposure.NOTHING,
        allowed_during_takeover_hold=True,
        help="Stop renewing a certificate, which stays valid. A new order resumes the renewal.",
        title="Stop renewing a certificate",
    ),
)
