"""Look up the orders and certificates of all roles: `lookup`. No response has a key."""

import re
from typing import Any, Final

from strongroom_node.engines.pki_external_ca import order_store, timing
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.inventory import CurrentCertificate, iter_current_certificates
from strongroom_node.engines.pki_external_ca.paths.orders import STATUS_FIELDS, describe_order
from strongroom_node.engines.pki_external_ca.records import ORDERS, Order
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing

_SERIAL: Final = re.compile(r"[0-9A-Fa-f:-]{1,128}")


def _build_response(order: Order | None) -> Response | None:
    if order is None:
        return None
    data = describe_order(order)
    if (certificate := order.certificate) is not None:
        data |= {
            "not_before": format_rfc3339(certificate.not_before),
            "not_after": format_rfc3339(certificate.not_after),
        }
    return Response(data=data)


async def _read_order(engine: ExternalCAEngine, request: Request) -> Response | None:
    return _build_response(ORDERS.find(engine, request))


async def _read_certificate(engine: ExternalCAEngine, request: Request) -> Response | None:
    serial = request.fields["serial"]
    order_id = engine.view.get(order_store.build_serial_key(serial)) if _SERIAL.fullmatch(serial) else None
    return None if order_id is None else _build_response(ORDERS.get(engine.view, order_id.decode()))


def _describe_current(current: CurrentCertificate) -> dict[str, Any]:
    series = current.series
    return {
        "order_id": series.order_ids[0],
        "role_name": series.role_name,
        "identifiers": series.identifiers,
        "not_before": format_rfc3339(series.not_before),
        "not_after": format_rfc3339(series.not_after),
        "revoked": series.is_revoked,
        "auto_renew": current.is_renewed,
        "next_renewal_date": format_rfc3339(timing.compute_renewal_time(series)) if current.is_renewed else "",
        "last_error": current.last_error,
    }


async def _list_certificates(engine: ExternalCAEngine, request: Request) -> Response | None:
    after, limit = request.page
    certificates = {each.series.serial_number: each async for each in iter_current_certificates(engine.view)}
    serials = sorted(serial for serial in certificates if serial > after)[: limit if limit > 0 else None]
    return listing(
        serials, {serial: _describe_current(certificates[serial]) async for serial in iter_time_sliced(serials)}
    )


_LOOKUP_FIELDS: Final[dict[str, Field]] = {
    **STATUS_FIELDS,
    "not_before": Text("Start of the certificate's validity."),
    "not_after": Text("When the certificate expires."),
}

PATHS: Final = (
    Path("lookup/orders", fields=PAGE_FIELDS, list=ORDERS.list, help="List the orders of all roles.", title="Orders"),
    Path(
        "lookup/order/{order_id}",
        fields={"order_id": Text("ID of the order.")},
        read=_read_order,
        response_fields=_LOOKUP_FIELDS,
        help="Read the status of any role's order.",
    ),
    Path(
        "lookup/certs",
        fields=PAGE_FIELDS,
        list=_list_certificates,
        reaches=(Equivalent(Operation.LIST, "lookup/orders/"),),
        help="List the newest certificate of each set of names, with the state of its renewal.",
        title="Certificates",
    ),
    Path(
        "lookup/cert/{serial}",
        fields={"serial": Text("Serial number, with or without colons or hyphens.")},
        read=_read_certificate,
        response_fields=_LOOKUP_FIELDS,
        help="Find the order of a certificate.",
    ),
)
