"""Create orders, and follow and fulfill their challenges: `role/<name>/new-order` and `role/<name>/order`."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import challenges, names, order_store, renewal
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, get_entity_id
from strongroom_node.engines.pki_external_ca.records import (
    CHALLENGE_TYPES,
    DNS_01,
    OPEN_INDEX,
    ORDERS,
    ROLES,
    SERIES,
    Authorization,
    Order,
    Role,
    Status,
    build_series_key,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, TooManyRequests
from strongroom_node.sdk.fields import Bool, Field, Map, StringList, Text
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction

OPEN_ORDERS_PER_ROLE_MAX: Final = 100
OPEN_ORDERS_PER_NAMESPACE_MAX: Final = 300
"""As many as Let's Encrypt accepts from an account in three hours. Renewals count, but are never rejected."""
SERIES_PER_ROLE_MAX: Final = 1000
"""Maximum sets of names with a current certificate. A change of `auto_renew` schedules all in one transaction."""
STORED_ORDERS_MAX: Final = 10_000
"""Maximum orders of a mount, of 5 KiB each, or 74 KiB with 100 names."""


def find_order(engine: ExternalCAEngine, request: Request) -> tuple[Role, Order]:
    """Return the role and the order that a request names, without checking the caller. Raises NotFound."""
    role = ROLES.find(engine, request)
    order = ORDERS.find(engine, request)
    if role is None or order is None or order.role_id != role.id:
        raise NotFound
    return role, order


def require_own_order(engine: ExternalCAEngine, request: Request) -> Order:
    """Return the order that a request names, if the caller could order its names now. Raises RequestError."""
    role, order = find_order(engine, request)
    if engine.find_violation(role, order.identifiers, get_entity_id(request)):
        raise PermissionDenied("permission denied: the role does not allow you the identifiers of this order")
    return order


def describe_order(order: Order) -> dict[str, Any]:
    """Return an order's status, without keys or the responses to its challenges."""
    challenges_by_name = {
        authorization.identifier: [
            {
                "challenge_type": challenge.type,
                "challenge_status": authorization.status,
                "expires": format_rfc3339(authorization.expires or order.expires),
                "requires_manual_fulfillment": "false" if authorization.provider else "true",
            }
            for challenge in authorization.challenges
            if challenges.get_chosen_type(order, authorization) in {"", challenge.type}
        ]
        for authorization in order.authorizations
    }
    return {
        "order_id": order.id,
        "order_status": order.status.value,
        "role_name": order.role_name,
        "identifiers": order.identifiers,
        "challenges": challenges_by_name,
        "last_error": order.last_error,
        "serial_number": order.certificate.serial_number if order.certificate else "",
        "creation_date": format_rfc3339(order.created),
        "last_update": format_rfc3339(order.updated),
        "next_work_date": "" if order.status.is_final else format_rfc3339(order_store.find_due_time(order)),
        "expires": format_rfc3339(order.expires),
    }


def _check_limits(engine: ExternalCAEngine, tx: Transaction, role: Role, series_key: str) -> None:
    if len(tx.list_page(f"{OPEN_INDEX}{role.id}/")) >= OPEN_ORDERS_PER_ROLE_MAX:
        raise TooManyRequests(f"the role has {OPEN_ORDERS_PER_ROLE_MAX} active orders: wait for them to finish")
    if engine.system._count_namespace_tasks(tx, order_store.ORDER_TASK) >= OPEN_ORDERS_PER_NAMESPACE_MAX:  # noqa: SLF001
        raise TooManyRequests(f"the namespace has {OPEN_ORDERS_PER_NAMESPACE_MAX} active orders: wait for them")
    if engine.view.count(ORDERS.prefix) >= STORED_ORDERS_MAX:
        raise BadRequest(f"the limit of {STORED_ORDERS_MAX} orders per mount has been reached: use another mount")
    if SERIES.get(tx, series_key) is None and engine.view.count(f"{SERIES.prefix}{role.id}/") >= SERIES_PER_ROLE_MAX:
        raise BadRequest(f"the role has certificates for {SERIES_PER_ROLE_MAX} sets of names: use another role")


async def _create_order(engine: ExternalCAEngine, request: Request) -> Response:
    role = engine.require_role(request)
    private_key = csr = b""
    if bool(request.get("identifiers")) == bool(request.get("csr")):
        raise BadRequest("provide either identifiers or csr")
    if request.get("csr"):
        csr, identifiers = await engine.system.run_blocking(names.parse_csr, request.get("csr"))
    else:
        identifiers = names.normalize_identifiers(request.get("identifiers"))
    entity_id = get_entity_id(request)
    if violation := engine.find_violation(role, identifiers, entity_id):
        raise BadRequest(violation)
    if DNS_01 not in role.allowed_challenge_types and any(name.startswith("*.") for name in identifiers):
        raise BadRequest("a wildcard needs dns-01 in the role's allowed_challenge_types")
    if not csr:
        with engine.view.transaction() as tx:  # before the key, which is expensive
            _check_limits(engine, tx, role, build_series_key(role.id, identifiers))
        private_key, csr = await engine.system.run_long(order_store.generate_key_and_csr, role, identifiers)
    now = engine.system.now()
    order = order_store.build_order(ROLES.key(request), role, identifiers, entity_id, private_key, csr, now)
    with engine.view.transaction() as tx:
        _check_limits(engine, tx, role, order.series_key)
        order_store.put_order(engine, tx, order)
    await tx.commit()
    response = Response(data=describe_order(order))
    if role.auto_renew:
        obstacle = "it has your key"
        if private_key:
            obstacle = await renewal.find_obstacle(engine, role, identifiers, entity_id)
        response.warnings = [f"this certificate cannot be renewed automatically: {obstacle}"] if obstacle else []
    return response


async def _read_status(engine: ExternalCAEngine, request: Request) -> Response:
    return Response(data=describe_order(require_own_order(engine, request)))


def _find_authorization(order: Order, request: Request) -> Authorization:
    """Return the authorization that a request names. Unless it is valid, it must have that challenge."""
    identifier = names.normalize_name(request.get("identifier", ""))
    if identifier not in order.identifiers:
        raise BadRequest(f"the order does not have the identifier {identifier}")
    authorization = next((each for each in order.authorizations if each.identifier == identifier), None)
    if authorization is None:
        raise BadRequest(f"the order has no challenges for {identifier} in the status {order.status.value}")
    challenge_type = request.get("challenge_type", "")
    is_valid = authorization.status == "valid"
    allowed_types = CHALLENGE_TYPES if is_valid else [challenge.type for challenge in authorization.challenges]
    if challenge_type not in allowed_types:
        raise BadRequest(f"challenge_type must be one of {', '.join(allowed_types)} for {identifier}")
    return authorization


async def _read_challenge(engine: ExternalCAEngine, request: Request) -> Response:
    """Return a challenge. A CA that reuses a valid authorization may no longer list it, and needs no response."""
    order = require_own_order(engine, request)
    authorization = _find_authorization(order, request)
    challenge = authorization.find_challenge(request.get("challenge_type"))
    data = {
        "challenge_token": challenge.token if challenge else "",
        "challenge_auth": challenge.response if challenge else "",
        "challenge_status": authorization.status,
        "expires": format_rfc3339(authorization.expires or order.expires),
    }
    return Response(data=data)


async def _mark_fulfilled(engine: ExternalCAEngine, request: Request) -> Response:
    order = require_own_order(engine, request)
    challenge_type = request.get("challenge_type", "")
    with engine.view.transaction() as tx:
        order = ORDERS.get(tx, order.id) or order
        if order.status in {Status.ERROR, Status.EXPIRED}:
            raise BadRequest("the order has failed: see last_error in its status")
        authorization = _find_authorization(order, request)
        if authorization.identifier in challenges.list_unfulfilled(order):
            order = replace(order, fulfilled_types={**order.fulfilled_types, authorization.identifier: challenge_type})
            if order.status is Status.AWAITING_CALLER:
                order = replace(order, next_work=engine.system.now())
            order_store.put_order(engine, tx, order)
        elif authorization.status != "valid" and challenges.get_chosen_type(order, authorization) != challenge_type:
            chosen_type = challenges.get_chosen_type(order, authorization)
            raise BadRequest(f"{authorization.identifier} is already being fulfilled with {chosen_type}")
    await tx.commit()
    data = {"order_id": order.id, "identifier": authorization.identifier, "challenge_type": challenge_type}
    return Response(data={**data, "marked_ready": True})


async def _list_active_orders(engine: ExternalCAEngine, request: Request) -> Response | None:
    role = engine.require_role(request)
    order_ids = [
        order.id
        async for order_id in iter_time_sliced(engine.view.list_page(f"{OPEN_INDEX}{role.id}/"), cost=10)
        if (order := ORDERS.get(engine.view, order_id)) is not None
        and not engine.find_violation(role, order.identifiers, get_entity_id(request))
    ]
    return listing(order_ids)


ROLE_FIELDS: Final[dict[str, Field]] = {"name": Text("Name of the role.")}
ORDER_FIELDS: Final[dict[str, Field]] = {**ROLE_FIELDS, "order_id": Text("ID of the order.")}
STATUS_FIELDS: Final[dict[str, Field]] = {
    "order_id": Text("ID of the order."),
    "order_status": Text("Status of the order. The final ones are completed, error, expired and revoked."),
    "role_name": Text("Name of the role."),
    "identifiers": StringList("Names of the certificate."),
    "challenges": Map("Type and status of the challenges, by name."),
    "last_error": Text("Why the order has failed, or what it waits for."),
    "serial_number": Text("Serial number of the certificate."),
    "creation_date": Text("When the order was created."),
    "last_update": Text("When the order last changed."),
    "next_work_date": Text("When its next step is due."),
    "expires": Text("When the order fails unless it has completed."),
}


def _declare_challenge_fields(*, query: bool) -> dict[str, Field]:
    return {
        **ORDER_FIELDS,
        "identifier": Text("One name of the order.", max_length=1024, required=True, query=query),
        "challenge_type": Text("Type of the challenge.", options=CHALLENGE_TYPES, required=True, query=query),
    }


PATHS: Final = (
    Path(
        "role/{name}/new-order",
        fields={
            **ROLE_FIELDS,
            "identifiers": names.declare_identifiers("DNS names of the certificate. Its key is generated and stored."),
            "csr": Text(
                "A CSR in PEM, instead of identifiers. The key stays yours.", max_length=64 << 10, syntax="file"
            ),
        },
        update=_create_order,
        response_fields=STATUS_FIELDS,
        write_exposure=Exposure.CERTIFICATE,
        help="Order a certificate.",
    ),
    Path(
        "role/{name}/order/{order_id}/status",
        fields=ORDER_FIELDS,
        read=_read_status,
        response_fields=STATUS_FIELDS,
        help="Read the status of an order.",
        title="Order status",
    ),
    Path(
        "role/{name}/order/{order_id}/challenge",
        fields=_declare_challenge_fields(query=True),
        read=_read_challenge,
        response_fields={
            "challenge_token": Text("Token of the challenge."),
            "challenge_auth": Text("The response to publish: the TXT value for dns-01, or else the key authorization."),
            "challenge_status": Text("pending, or valid if nothing remains to be done."),
            "expires": Text("When the challenge expires."),
        },
        read_exposure=Exposure.TRANSIENT,
        help="Read a challenge that you must fulfill.",
    ),
    Path(
        "role/{name}/order/{order_id}/fulfilled-challenge",
        fields=_declare_challenge_fields(query=False),
        update=_mark_fulfilled,
        response_fields={"marked_ready": Bool("Always true.")},
        write_exposure=Exposure.NOTHING,
        help="Report a challenge as fulfilled. The CA validates the order once all are.",
        title="Report a challenge as fulfilled",
    ),
    Path("role/{name}/active-orders", fields=ROLE_FIELDS, list=_list_active_orders, help="List the unfinished orders."),
)
