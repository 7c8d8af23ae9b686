"""The transactions on orders and series, which also keep their indexes and tasks consistent."""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import timing
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, find_role
from strongroom_node.engines.pki_external_ca.records import (
    OPEN_INDEX,
    ORDERS,
    SERIAL_INDEX,
    SERIES,
    Certificate,
    Order,
    Role,
    Series,
    Status,
)
from strongroom_node.sdk.acme._keys import build_csr, encode_key, generate_key
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction

ORDER_TASK: Final = "acme-order"
"""The task of an order that is unfinished, or still has TXT records. A namespace's limit counts these."""
DELETION_TASK: Final = "acme-deletion"
RENEWAL_TASK: Final = "acme-renewal"

CACHED_CERTIFICATES_MAX: Final = 10
"""How many certificates of a series `cached` considers. An older one matters only if all newer ones are revoked."""


def generate_key_and_csr(role: Role, identifiers: Sequence[str]) -> tuple[bytes, bytes]:
    """Generate the private key and the CSR of an order. Takes seconds for RSA."""
    key = generate_key(role.csr_generate_key_type)
    return encode_key(key), build_csr(key, identifiers, has_common_name=role.csr_identifier_population == "cn_first")


def build_order(
    role_name: str, role: Role, identifiers: tuple[str, ...], entity_id: str, keys: tuple[bytes, bytes], now: float
) -> Order:
    """Build a new order. `keys` are its private key, which may be empty, and its CSR."""
    return Order(
        id=random_uuid(),
        role_name=role_name,
        role_id=role.id,
        entity_id=entity_id,
        identifiers=identifiers,
        private_key=keys[0],
        csr=keys[1],
        created=now,
        updated=now,
        expires=now + timing.ORDER_TTL_SECONDS,
        next_work=now,
    )


def build_serial_key(serial_number: str) -> str:
    """Return the index key of a serial number, in hexadecimal with any separators."""
    return SERIAL_INDEX + serial_number.lower().replace(":", "").replace("-", "").lstrip("0")


def find_due_time(order: Order) -> float:
    """Return when an order's task has work, or 0 for never."""
    if order.status.is_final:
        return order.next_work if order.txt_records else 0.0
    return min(order.next_work, order.expires)


def put_order(engine: ExternalCAEngine, tx: Transaction, order: Order) -> None:
    """Store an order, and schedule its next step, or else its deletion."""
    ORDERS.put(tx, order.id, None, order)
    open_key = f"{OPEN_INDEX}{order.role_id}/{order.id}"
    if order.status.is_final:
        tx.delete(open_key)
        has_role = find_role(tx, order.role_name, order.role_id) is not None
        engine.system.schedule(
            tx, DELETION_TASK, order.id, timing.compute_deletion_time(order) if has_role else order.updated
        )
    else:
        tx.put(open_key, b"")
    engine.system.schedule(tx, ORDER_TASK, order.id, find_due_time(order))


def delete_order(engine: ExternalCAEngine, tx: Transaction, order: Order) -> None:
    """Delete a finished order, with its key."""
    ORDERS.put(tx, order.id, order, None)
    engine.system.schedule(tx, ORDER_TASK, order.id, 0)
    if order.certificate is not None:
        tx.delete(build_serial_key(order.certificate.serial_number))


def put_series(engine: ExternalCAEngine, tx: Transaction, key: str, series: Series) -> None:
    """Store a series, and let its task decide at once what is due."""
    SERIES.put(tx, key, None, series)
    engine.system.schedule(tx, RENEWAL_TASK, key, engine.system.now())


def add_certificate(engine: ExternalCAEngine, tx: Transaction, order: Order, certificate: Certificate) -> None:
    """Index the certificate of a completed order. If we hold its key, it becomes the newest of its series."""
    tx.put(build_serial_key(certificate.serial_number), order.id.encode())
    if not order.private_key:
        return
    before = SERIES.get(tx, order.series_key)
    other_renewal_id = "" if before is None or before.renewal_order_id == order.id else before.renewal_order_id
    series = Series(
        role_name=order.role_name,
        role_id=order.role_id,
        entity_id=order.entity_id,
        identifiers=order.identifiers,
        order_ids=(order.id, *(before.order_ids if before else ()))[:CACHED_CERTIFICATES_MAX],
        serial_number=certificate.serial_number,
        not_before=certificate.not_before,
        not_after=certificate.not_after,
        renew_at=timing.compute_renewal_time(certificate, engine.system.now()),
        renewal_order_id=other_renewal_id,
        # A caller's new order resumes a stopped renewal, but a renewal that was in flight does not.
        is_stopped=before is not None and before.is_stopped and before.renewal_order_id == order.id,
    )
    put_series(engine, tx, order.series_key, series)


def add_failure(series: Series, reason: str, now: float, delay_seconds_min: float = 0.0) -> Series:
    """Return a series after a failed renewal."""
    failures = series.failures + 1
    delay_seconds = max(timing.RENEWAL_BACKOFF.compute_delay(failures), delay_seconds_min)
    renew_at = max(series.renew_at, now + delay_seconds)
    return replace(series, renewal_order_id="", failures=failures, last_error=reason, renew_at=renew_at)


def fail_renewal(engine: ExternalCAEngine, tx: Transaction, order: Order, delay_seconds_min: float) -> None:
    """Postpone the next renewal of a series, if a failed order was its renewal."""
    series = SERIES.get(tx, order.series_key)
    if series is not None and series.renewal_order_id == order.id:
        failed_series = add_failure(series, order.last_error, engine.system.now(), delay_seconds_min)
        put_series(engine, tx, order.series_key, failed_series)


def mark_revoked(engine: ExternalCAEngine, tx: Transaction, order: Order, *, stops_renewal: bool) -> Order:
    """Mark an order's certificate as revoked. The newest of a series is replaced at once, unless `stops_renewal`."""
    now = engine.system.now()
    revoked_order = replace(order, status=Status.REVOKED, revoked=now, updated=now)
    put_order(engine, tx, revoked_order)
    series = SERIES.get(tx, order.series_key)
    if series is not None and series.order_ids[0] == order.id:
        renew_at = series.renew_at if series.failures else now  # a failing renewal keeps its backoff
        series = replace(series, is_revoked=True, renew_at=renew_at, is_stopped=series.is_stopped or stops_renewal)
        put_series(engine, tx, order.series_key, series)
    return revoked_order


def wake_role_tasks(engine: ExternalCAEngine, tx: Transaction, role: Role) -> None:
    """Make the tasks of a role's series and unfinished orders check the role again. No stored backoff is shortened."""
    now = engine.system.now()
    for name in tx.list_page(f"{SERIES.prefix}{role.id}/"):
        engine.system.schedule(tx, RENEWAL_TASK, f"{role.id}/{name}", now)
    for order_id in tx.list_page(f"{OPEN_INDEX}{role.id}/"):
        engine.system.schedule(tx, ORDER_TASK, order_id, now)
