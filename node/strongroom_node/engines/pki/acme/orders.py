"""ACME orders, from the requested identifiers to the issued certificate."""

from typing import Any, Final

import msgspec
from cryptography.x509.oid import NameOID

from strongroom_node.engines.pki import records as pki_records
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.quotas import NEW_ACCOUNTS_QUOTA, QUOTAS, select_order_quota
from strongroom_node.engines.pki.acme.records import (
    ACCOUNTS,
    AUTHORIZATIONS,
    OPEN_ORDER_INDEX,
    ORDERS,
    UNUSED_ACCOUNT_TTL_SECONDS,
    Authorization,
    Identifier,
    Order,
    cancel_deletion,
    schedule_deletion,
    track_open_order,
    untrack_open_order,
)
from strongroom_node.engines.pki.acme.service import (
    ACMERequest,
    build_headers,
    build_json_response,
    resolve_directory_role,
)
from strongroom_node.engines.pki.cert_request import extract_csr_sans, load_csr
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX, PKIEngine
from strongroom_node.engines.pki.formats import format_chain
from strongroom_node.engines.pki.issuance import evaluate_against_role, resolve_signing_issuer, sign_certificate
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import CertificateRequest
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.keypair import ExternalKey, encode_public_der
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.engines.pki.x509.template import ApprovedRequest
from strongroom_node.engines.pki.x509.validity import (
    NOT_AFTER_BOUNDS,
    ValidityRequest,
    format_timestamp,
    parse_timestamp,
)
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.names.hosts import canonicalize_ip_address, is_hostname
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.crypto.entropy import random_base62, random_bytes
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

IDENTIFIERS_MAX: Final = 100
TIMESTAMP_CHARACTERS_MAX: Final = 64
"""An order stores its timestamps as sent, and their fractions may have any length. With nanoseconds, one has 35."""
OPEN_ORDERS_MAX: Final = 300
"""Maximum open orders per account."""
ORDER_TTL_SECONDS: Final = 24 * 3600
ORDER_RETENTION_SECONDS: Final = 7 * 24 * 3600
"""How long a finalized order is retained beyond its expiry."""
ID_CHARACTERS: Final = 20
REQUESTER_PREFIX: Final = "acme:"
"""Prefix of the account ID in the `requester` field of a stored certificate."""


async def new_order(acme_request: ACMERequest) -> Response:
    """Create an order. Identifiers that the role does not allow are rejected now, before any validation."""
    identifiers = _parse_identifiers(acme_request.payload)
    validity = [str(acme_request.payload.get(field) or "") for field in ("notBefore", "notAfter")]
    if max(map(len, validity)) > TIMESTAMP_CHARACTERS_MAX:
        raise ACMEProblem("malformed", f"a timestamp must have at most {TIMESTAMP_CHARACTERS_MAX} characters")
    await _evaluate_order(acme_request, identifiers, ValidityRequest(0, *validity), CertificateRequest())
    expires = acme_request.engine.now() + ORDER_TTL_SECONDS
    authorization_ids = [random_base62(ID_CHARACTERS) for _ in identifiers]
    quota = "" if acme_request.account is None else select_order_quota(acme_request.account)
    order = Order(
        identifiers=identifiers,
        authorizations=tuple(authorization_ids),
        expires=expires,
        not_before=validity[0],
        not_after=validity[1],
        quota_name=quota,
    )
    order_id = random_base62(ID_CHARACTERS)
    with acme_request.engine.view.transaction() as tx:
        if len(tx.list_page(f"{OPEN_ORDER_INDEX}{acme_request.account_id}/", limit=OPEN_ORDERS_MAX)) == OPEN_ORDERS_MAX:
            raise ACMEProblem(
                "rateLimited",
                f"the account already has {OPEN_ORDERS_MAX} open orders; finalize them or wait until they expire",
            )
        if quota:
            QUOTAS[quota].acquire(tx, len(authorization_ids), expires, acme_request.engine.now())
        ORDERS.put(tx, f"{acme_request.account_id}/{order_id}", None, order)
        schedule_deletion(tx, f"order/{acme_request.account_id}/{order_id}", expires)
        track_open_order(tx, f"{acme_request.account_id}/{order_id}", expires)
        for authorization_id, identifier in zip(authorization_ids, identifiers, strict=True):
            authorization = Authorization(
                account=acme_request.account_id,
                identifier=Identifier(identifier.type, identifier.value.removeprefix("*.")),
                token=encode_base64url(random_bytes(32)),
                expires=expires,
                is_wildcard=identifier.value.startswith("*."),
            )
            AUTHORIZATIONS.put(tx, authorization_id, None, authorization)
            schedule_deletion(tx, f"authorization/{authorization_id}", expires)
    await tx.commit()
    return build_json_response(
        acme_request, _describe_order(acme_request, order_id, order), 201, f"{acme_request.base_url}/order/{order_id}"
    )


def _parse_identifiers(data: dict[str, Any]) -> tuple[Identifier, ...]:
    raw_identifiers = data.get("identifiers")
    if not isinstance(raw_identifiers, list) or not 0 < len(raw_identifiers) <= IDENTIFIERS_MAX:
        raise ACMEProblem("malformed", f"an order must have 1 to {IDENTIFIERS_MAX} identifiers")
    parsed = []
    for raw_identifier in raw_identifiers:
        kind, value = (
            (raw_identifier.get("type"), raw_identifier.get("value"))
            if isinstance(raw_identifier, dict)
            else (None, None)
        )
        if not isinstance(kind, str) or kind not in {"dns", "ip"}:
            raise ACMEProblem("unsupportedIdentifier", "identifiers must be of type dns or ip")
        address = canonicalize_ip_address(value) if isinstance(value, str) else ""
        if not isinstance(value, str) or not (address if kind == "ip" else is_hostname(value) and not address):
            raise ACMEProblem(
                "rejectedIdentifier", f"an identifier is not a valid {'address' if kind == 'ip' else 'host name'}"
            )
        parsed.append(Identifier(str(kind), address if kind == "ip" else value.lower()))
    return tuple(dict.fromkeys(parsed))


async def _evaluate_order(
    acme_request: ACMERequest,
    identifiers: tuple[Identifier, ...],
    validity: ValidityRequest,
    cert_request: CertificateRequest,
    problem_type: str = "rejectedIdentifier",
) -> ApprovedRequest:
    """Check an order against the ACME directory's role. Raises an ACMEProblem of the type `problem_type`."""
    _, role, issuer_ref = resolve_directory_role(acme_request.request, acme_request.engine, acme_request.config)
    names = tuple(identifier.value for identifier in identifiers if identifier.type == "dns")
    addresses = tuple(identifier.value for identifier in identifiers if identifier.type == "ip")
    cert_request = CertificateRequest(
        common_name=cert_request.common_name,
        key=cert_request.key,
        names=names,
        addresses=addresses,
        validity=validity,
        san_source="CSR",
    )
    limits = acme_request.engine.get_validity_limits(
        acme_request.engine.get_issuer(acme_request.engine.find_issuer(issuer_ref))
    )
    role = _restrict_role_validity(role, validity, limits.ttl_default, acme_request)
    if limits.leaf_not_after_behavior == "err":
        # ACME clients cannot request a shorter TTL.
        limits = msgspec.structs.replace(limits, leaf_not_after_behavior="truncate")
    decision = await evaluate_against_role(
        acme_request.engine, role, cert_request, "", limits, acme_request.engine.now()
    )
    if not isinstance(decision, ApprovedRequest):
        raise ACMEProblem(problem_type, f"{decision[0].text} ({decision[0].rule})")
    return decision


def _restrict_role_validity(role: Role, validity: ValidityRequest, default_ttl: int, acme_request: ACMERequest) -> Role:
    """Return a copy of the role that limits the validity period that an order can request.

    The order's `notAfter` can only shorten the validity. Its `notBefore` can backdate the certificate by up to a day.
    """
    changes: dict[str, Any] = {}
    now = acme_request.engine.now()
    if role.not_after:
        changes["not_after"] = _choose_earlier_time(role.not_after, now + acme_request.config.effective_max_ttl)
    elif validity.not_after and role.not_after_bound == "permit":
        changes["not_after_bound"] = "ttl-limited"
    elif validity.not_after and role.not_after_bound not in NOT_AFTER_BOUNDS:
        changes["not_after_bound"] = _choose_earlier_time(
            role.not_after_bound, now + min(role.ttl or default_ttl, role.max_ttl)
        )
    if validity.not_before and role.not_before_bound == "permit":
        changes |= {"not_before_bound": "duration", "not_before_duration": ORDER_TTL_SECONDS}
    return msgspec.structs.replace(role, **changes)


def _choose_earlier_time(timestamp: str, unix_time: int) -> str:
    """Return the earlier of a role's RFC 3339 timestamp and a Unix time, in RFC 3339."""
    return format_timestamp(min(parse_timestamp(timestamp, "not_after"), unix_time))


def _describe_order(acme_request: ACMERequest, order_id: str, order: Order) -> dict[str, Any]:
    document: dict[str, Any] = {
        "status": compute_status(acme_request.engine, order),
        "expires": format_timestamp(order.expires),
        "identifiers": [{"type": identifier.type, "value": identifier.value} for identifier in order.identifiers],
        "authorizations": [
            f"{acme_request.base_url}/authorization/{authorization_id}" for authorization_id in order.authorizations
        ],
        "finalize": f"{acme_request.base_url}/order/{order_id}/finalize",
    }
    times = {"notBefore": order.not_before, "notAfter": order.not_after}
    document |= {field: text for field, text in times.items() if text}
    if order.serial:
        document["certificate"] = f"{acme_request.base_url}/order/{order_id}/cert"
    return document


def compute_status(engine: PKIEngine, order: Order) -> str:
    """Derive the status of an order from its authorizations."""
    return _compute_status(engine.view, order, engine.now())


def _compute_status(store: StorageView | Transaction, order: Order, now: int) -> str:
    if order.serial:
        return "valid"
    authorizations = [AUTHORIZATIONS.get(store, authorization_id) for authorization_id in order.authorizations]
    statuses = {"invalid" if authorization is None else authorization.status for authorization in authorizations}
    if order.expires <= now or not statuses <= {"pending", "valid"}:
        return "invalid"
    return "ready" if statuses == {"valid"} else "pending"


def _load_order(acme_request: ACMERequest) -> tuple[str, Order]:
    order_id = acme_request.request.fields["order_id"]
    order = (
        ORDERS.get(acme_request.engine.view, f"{acme_request.account_id}/{order_id}")
        if order_id.isalnum() and order_id.isascii()
        else None
    )
    if order is None:
        raise ACMEProblem("notFound", "the account has no such order")
    return order_id, order


async def read_order(acme_request: ACMERequest) -> Response:
    """Return an order with its current status."""
    return build_json_response(acme_request, _describe_order(acme_request, *_load_order(acme_request)))


async def list_orders(acme_request: ACMERequest) -> Response:
    """List the URLs of up to `OPEN_ORDERS_MAX` orders, open ones first: clients need those (RFC 8555, 7.1.2.1)."""
    view = acme_request.engine.view
    open_ids = view.list_page(f"{OPEN_ORDER_INDEX}{acme_request.account_id}/", limit=OPEN_ORDERS_MAX)
    stored_ids = view.list_page(f"{ORDERS.prefix}{acme_request.account_id}/", limit=OPEN_ORDERS_MAX)
    order_ids = list(dict.fromkeys([*open_ids, *stored_ids]))[:OPEN_ORDERS_MAX]
    return build_json_response(
        acme_request, {"orders": [f"{acme_request.base_url}/order/{order_id}" for order_id in order_ids]}
    )


async def finalize_order(acme_request: ACMERequest) -> Response:
    """Issue the certificate for an order whose authorizations are all valid."""
    order_id, order = _load_order(acme_request)
    if compute_status(acme_request.engine, order) != "ready":
        raise ACMEProblem("orderNotReady", f"the order is {compute_status(acme_request.engine, order)}, not ready")
    validity = ValidityRequest(0, order.not_before, order.not_after)
    # The role may have changed since the order was created. Any later rejection is due to the CSR.
    await _evaluate_order(acme_request, order.identifiers, validity, CertificateRequest())
    csr = await _parse_order_csr(acme_request, order)
    cert_request = CertificateRequest(common_name=csr.subject.get(NameOID.COMMON_NAME), key=csr.key_spec)
    approved = await _evaluate_order(acme_request, order.identifiers, validity, cert_request, "badCSR")
    role_name, role, issuer_ref = resolve_directory_role(acme_request.request, acme_request.engine, acme_request.config)
    signing_issuer = resolve_signing_issuer(acme_request.engine, issuer_ref)
    role_and_requester = role_name, f"{REQUESTER_PREFIX}{acme_request.account_id}"
    signing_key = signing_issuer.signer.key
    try:
        issued, store_certificate = await acme_request.engine.run_steps(
            signing_key, sign_certificate(signing_issuer, role, approved, csr.key, role_and_requester)
        )
    except RequestError as error:
        if not isinstance(signing_key, ExternalKey):
            raise
        # Anyone may have an account, so the HSM's own error is not disclosed. The order stays ready.
        raise ACMEProblem(
            "serverInternal", f"the external key {signing_key.reference} failed to sign the certificate"
        ) from error
    finalized_order = msgspec.structs.replace(order, serial=format_serial_key(issued.serial))
    order_key = f"{acme_request.account_id}/{order_id}"
    with acme_request.engine.view.transaction() as tx:
        account = ACCOUNTS.get(tx, acme_request.account_id)
        if ORDERS.get(tx, order_key) != order or account is None or store_certificate is None:
            raise ACMEProblem("orderNotReady", "the order was finalized by another request")
        if account.status != "valid":
            raise ACMEProblem("unauthorized", f"the account is {account.status}")
        if _compute_status(tx, order, acme_request.engine.now()) != "ready":
            raise ACMEProblem("orderNotReady", "the order expired, or an authorization was deactivated")
        store_certificate(tx)
        ORDERS.put(tx, order_key, order, finalized_order)
        untrack_open_order(tx, order_key, order.expires)
        cancel_deletion(tx, f"order/{order_key}", order.expires)
        schedule_deletion(tx, f"order/{order_key}", order.expires + ORDER_RETENTION_SECONDS)
        cancel_deletion(tx, f"account/{acme_request.account_id}", account.created + UNUSED_ACCOUNT_TTL_SECONDS)
        if order.quota_name:
            QUOTAS[order.quota_name].release(tx, len(order.authorizations), order.expires)
        if not account.eab_id and not account.last_not_after:
            QUOTAS[NEW_ACCOUNTS_QUOTA].release(tx, 1, account.created + UNUSED_ACCOUNT_TTL_SECONDS)
        last_not_after = max(account.last_not_after, issued.not_after)
        ACCOUNTS.put(
            tx, acme_request.account_id, account, msgspec.structs.replace(account, last_not_after=last_not_after)
        )
    await tx.commit()
    return build_json_response(
        acme_request,
        _describe_order(acme_request, order_id, finalized_order),
        location=f"{acme_request.base_url}/order/{order_id}",
    )


async def _parse_order_csr(acme_request: ACMERequest, order: Order) -> CSR:
    """Parse the CSR, which must contain exactly the order's identifiers. Raises ACMEProblem."""
    try:
        text = encode_pem("CERTIFICATE REQUEST", decode_base64url(str(acme_request.payload.get("csr", ""))))
    except Base64Invalid:
        raise ACMEProblem("badCSR", "csr is not valid base64url") from None
    try:
        csr = await load_csr(acme_request.engine, text)
        sans = extract_csr_sans(csr)
    except BadRequest as error:
        raise ACMEProblem("badCSR", "; ".join(error.messages)) from None
    common_names = csr.subject.get_all(NameOID.COMMON_NAME)
    csr_names = {
        canonicalize_ip_address(name) or name.lower() for name in (*sans.names, *sans.addresses, *common_names)
    }
    if (
        csr_names != {name.value for name in order.identifiers}
        or not all(name.isascii() for name in common_names)  # the lower case of the Kelvin sign is `k`
        or sans.uris
        or sans.other_sans
        or sans.unsupported_san_types
    ):
        raise ACMEProblem("badCSR", "the names in the CSR do not match the order")
    if acme_request.account is not None and csr.key == encode_public_der(_get_account_key(acme_request)):
        raise ACMEProblem("badCSR", "the CSR's public key must differ from the account key (RFC 8555, section 11.1)")
    return csr


def _get_account_key(acme_request: ACMERequest) -> Any:
    return acme_request.key.get_op_key("verify")


async def read_certificate(acme_request: ACMERequest) -> Response:
    """Return the certificate and its chain in PEM. The root is included, because certbot rejects an empty chain."""
    _, order = _load_order(acme_request)
    packed = acme_request.engine.view.get(CERTIFICATE_PREFIX + order.serial) if order.serial else None
    if packed is None:
        raise ACMEProblem("notFound", "the order has no certificate")
    stored = pki_records.decode_certificate(packed)
    issuer_names_by_id = acme_request.engine.get_issuer_directory().names
    has_issuer = stored.issuer in issuer_names_by_id
    chain = format_chain(acme_request.engine, acme_request.engine.get_issuer(stored.issuer)) if has_issuer else []
    text = "\n".join([encode_pem("CERTIFICATE", stored.certificate), *chain]) + "\n"
    return Response(
        raw=EncodedResponse(200, text.encode(), "application/pem-certificate-chain"),
        headers=build_headers(acme_request),
    )
