"""Let operators list, inspect and revoke ACME accounts (`acme/mgmt/account/keyid`)."""

import asyncio
from typing import Any, Final

import msgspec

from strongroom_node.engines.pki.acme.orders import compute_status
from strongroom_node.engines.pki.acme.records import ACCOUNTS, ORDERS, ACMEAccount, Order, is_valid_id
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.revocation import find_stored_certificate
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

ORDERS_LISTED_MAX: Final = 1000
"""Maximum orders in one response. A busy account has tens of thousands, because they are stored for a week."""
_STATUSES: Final = ("valid", "revoked")


async def list_accounts(engine: PKIEngine, request: Request) -> Response | None:
    """List the ids of accounts."""
    return listing(ACCOUNTS.names(engine.view, *request.page))


async def read_account(engine: PKIEngine, request: Request) -> Response | None:
    """Return an account with its orders."""
    key_id = request.fields["keyid"]
    data = _describe_account(key_id, _load_account(engine.view, key_id))
    order_ids = engine.view.list_page(f"{ORDERS.prefix}{key_id}/", limit=ORDERS_LISTED_MAX + 1)
    orders = []
    for order_id in order_ids[:ORDERS_LISTED_MAX]:
        if (order := ORDERS.get(engine.view, f"{key_id}/{order_id}")) is not None:
            orders.append(_describe_order(engine, order_id, order))
        await asyncio.sleep(0)  # an order has up to 100 authorizations to read
    response = Response(data={**data, "orders": orders})
    if len(order_ids) > ORDERS_LISTED_MAX:
        response.warn(f"The account has more than {ORDERS_LISTED_MAX} orders; the list is truncated.")
    return response


async def set_account_status(engine: PKIEngine, request: Request) -> Response | None:
    """Revoke an account, or make it valid again. Its certificates are not affected."""
    key_id, status = request.fields["keyid"], request.get("status", "")
    if status not in _STATUSES:
        raise BadRequest(f'invalid status "{status[:32]}"; use valid or revoked')
    with engine.view.transaction() as tx:
        before = _load_account(tx, key_id)
        if before.status not in _STATUSES:
            raise BadRequest("the client has deactivated this account, which is final (RFC 8555, section 7.3.6)")
        revoked_at = (before.revoked_at or engine.now()) if status == "revoked" else 0
        account = msgspec.structs.replace(before, status=status, revoked_at=revoked_at)
        ACCOUNTS.put(tx, key_id, before, account)
    await tx.commit()
    return Response(data=_describe_account(key_id, account))


def _load_account(store: StorageView | Transaction, key_id: str) -> ACMEAccount:
    account = ACCOUNTS.get(store, key_id) if is_valid_id(key_id) else None
    if account is None:
        raise NotFound(f"ACME key id {key_id[:64]} did not exist")
    return account


def _describe_account(key_id: str, account: ACMEAccount) -> dict[str, Any]:
    directory = f"{account.directory}/"
    return {
        "key_id": key_id,
        "status": account.status,
        "contacts": list(account.contact),
        "directory": directory,
        "created_time": format_timestamp(account.created),
        "revoked_time": format_timestamp(account.revoked_at) if account.revoked_at else "",
        "eab": {"eab_id": account.eab_id, "directory": directory, "key_type": "hs"} if account.eab_id else {},
    }


def _describe_order(engine: PKIEngine, order_id: str, order: Order) -> dict[str, Any]:
    stored = find_stored_certificate(engine, int(order.serial, 16)) if order.serial else None
    return {
        "order_id": order_id,
        "status": compute_status(engine, order),
        "identifiers": [identifier.value for identifier in order.identifiers],
        "order_expiry": format_timestamp(order.expires),
        "cert_serial_number": format_serial(int(order.serial, 16)) if order.serial else "",
        "cert_expiry": "" if stored is None else format_timestamp(int(stored[0].not_valid_after_utc.timestamp())),
    }


PATHS = (
    Path("acme/mgmt/account/keyid", fields=PAGE_FIELDS, list=list_accounts, help="List ACME accounts."),
    Path(
        "acme/mgmt/account/keyid/{keyid}",
        fields={
            "keyid": Text("ID of the account."),
            "status": Text("New status of the account: valid or revoked.", required=True, choices=_STATUSES),
        },
        read=read_account,
        update=set_account_status,
        help="Read or revoke an ACME account.",
        title="ACME account",
    ),
)
